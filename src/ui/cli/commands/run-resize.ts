/** `resize`: edits `spec.hardware` of a ProtectedVM, and waits for the result. */
import { readDefaultsRecord } from "../../../cluster/informers/defaults-record.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { parseDuration } from "../../../lib/duration.ts";
import { parseDateTime } from "../../../lib/past-time.ts";
import { offerResize, type ResizeRequest } from "../../core/resize-request.ts";
import type { Invocation } from "../shell/command-line.ts";
import type { FlagName } from "../shell/command-table.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm } from "../shell/follow.ts";
import { kinds, readNamespace, readVm, type Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { valueOr } from "../../../lib/known.ts";
import { listObjects, tryLookup } from "../../../platform/kube/cluster-reader.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import { isUsingClaim } from "../../../transfer/steps/import-plan.ts";

export async function runResize(session: Session): Promise<number> {
  const { cluster, terminal, call, invocation } = session;
  const request = parseResizeFlags(invocation, Date.now());
  const namespace = await readNamespace(session);
  const vm = await readVm(session, namespace, invocation.names[0] ?? "");
  const { name } = vm.metadata;
  const { refused, isDecrease, confirmation, patch, evaluate } = offerResize(
    vm,
    request,
    invocation.texts.get("restart") === "now",
  );
  if (refused !== undefined) {
    throw new CliFailure("Refused", `${name} cannot be resized: ${refused}`);
  }
  await assertClaimsUnused(session, vm, request);
  if (request.restartAt !== undefined || (isDecrease && (await confirmsDecrease(session, vm)))) {
    await confirm(session, confirmation);
  } else {
    terminal.log(confirmation.explains.join("\n"));
  }
  await cluster.patch({ kind: kinds.protectedVm, namespace, name }, patch, {
    ...call,
    fieldManager: CLI_FIELD_MANAGER,
  });
  const timeoutHint = `it continues in the background; check with: kubectl twinrun describe ${name}`;
  const deleted = { tag: "refused", message: `${name} was deleted` } as const;
  terminal.print([
    shouldWait(session)
      ? await waitForVm(session, {
          namespace,
          name,
          timeoutHint,
          decide: (now) => (now === undefined ? deleted : evaluate(now)),
        })
      : `a resize of ${name} was requested`,
  ]);
  return 0;
}

/** The operator does not see other workloads' volumes. Several VMs may read one CD. */
async function assertClaimsUnused(
  session: Session,
  { metadata }: ProtectedVmView,
  { attachDisks = {} }: ResizeRequest,
): Promise<void> {
  const claims = Object.values(attachDisks);
  if (claims.length === 0) {
    return;
  }
  const pods = valueOr(
    await tryLookup(listObjects<PodView>(session, kinds.pod, { namespace: metadata.namespace })),
    [],
  );
  for (const claim of claims) {
    const user = pods.find((pod) => isUsingClaim(pod, claim));
    if (user !== undefined) {
      const message = `pod ${user.metadata.name} uses claim ${claim}: stop its workload first, or attach a copy`;
      throw new CliFailure("Refused", `${metadata.name} cannot be resized: ${message}`);
    }
  }
}

/** Scripts that were written before a decrease needed `--yes` keep working after an upgrade. */
const confirmsDecrease = async (session: Session, vm: ProtectedVmView): Promise<boolean> =>
  session.terminal.isInteractive || (await readDefaultsRecord(session, [vm])).values["confirmDecreases"] !== false;

export function parseResizeFlags({ texts, switches }: Invocation, nowMs: number): ResizeRequest {
  const list = (flag: FlagName): readonly string[] | undefined => texts.get(flag)?.split(",");
  const pairs = (flag: FlagName, example: string): Readonly<Record<string, string>> | undefined => {
    const items = list(flag)?.map((item): [string, string] => {
      const [, name, value] = /^([^=]+)=(.+)$/.exec(item) ?? [];
      if (name === undefined || value === undefined) {
        throw usageError(`--${flag} needs a name and a value, such as ${example}, not ${item}`);
      }
      return [name, value];
    });
    if (items !== undefined && new Map(items).size < items.length) {
      throw usageError(`--${flag} has the same name twice: give each name once`);
    }
    return items && Object.fromEntries(items);
  };
  const restart = texts.get("restart");
  const request = {
    cpus: texts.get("cpus"),
    memory: texts.get("memory"),
    instancetype: texts.get("instancetype"),
    growDisks: pairs("disk", "root=20Gi"),
    addDisks: pairs("add-disk", "data=20Gi"),
    attachDisks: pairs("attach", "data=my-claim"),
    cds: pairs("cd", "tools=tools-iso"),
    removeDisks: list("remove-disk"),
    nics: pairs("nic", "backup=vlan20"),
    removeNics: list("remove-nic"),
    restartAt: restart === undefined ? undefined : parseRestartTime(restart, nowMs),
  };
  const cancel = switches.has("cancel");
  if (Object.values(request).some((value) => value !== undefined) === cancel) {
    throw usageError("resize needs either a change, such as --disk root=20Gi or --cpus 4, or --cancel");
  }
  return { ...request, cancel };
}

const YEAR_MS = 366 * 86_400_000;

/**
 * A time needs its zone, because the user's may not be the one in which the maintenance window was agreed. A number of seconds
 * must not begin with a zero, because 0200 looks like a time.
 */
function parseRestartTime(text: string, nowMs: number): string {
  const atMs = /(Z|[+-]\d\d:\d\d)$/i.test(text) ? parseDateTime(text) : undefined;
  const typedDelayMs = text === "now" ? 0 : parseDuration(text.replace(/^[+]/, ""));
  const delayMs = typedDelayMs ?? Math.floor((atMs ?? NaN) / 1_000) * 1_000 - nowMs;
  if (/^0\d+$/.test(text) || !(delayMs >= 0 && delayMs <= YEAR_MS)) {
    throw usageError(
      `--restart must be now, a delay with its unit such as 8h, or an existing time with its zone within the next year, ` +
        `such as 2027-01-31T02:00+01:00, not ${text}`,
    );
  }
  return new Date(nowMs + delayMs).toISOString();
}
