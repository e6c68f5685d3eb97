/** `stop --all` and `start --all`: the shutdown of a site, and its early end. */
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { valueOr } from "../../../lib/known.ts";
import { isTolerableKubeError, tryLookup } from "../../../platform/kube/cluster-reader.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import type { WaitStep } from "../../core/requests.ts";
import { formatObjectName } from "../../core/server-volumes.ts";
import { offerShutdown, offerShutdownEnd, type SiteChange } from "../../core/shutdown-request.ts";
import { confirm } from "../shell/confirm.ts";
import { readWaitTimeoutMs, shouldWait, waitUntil } from "../shell/follow.ts";
import { kinds, listObjects, readScope, readVerifiedVms, readVms, type Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";

/** The time that the servers get to power off after the wait for their VMs. */
const POWER_OFF_MS = 300_000;
const LOOKUP_TIMEOUT_MS = 3_000;
const HOLD_MS_MAX = 30 * 86_400_000;

export async function runShutdown(session: Session): Promise<number> {
  const { numbers, switches } = session.invocation;
  const forMs = numbers.get("for") ?? Math.min(HOLD_MS_MAX, readWaitTimeoutMs(session) + POWER_OFF_MS);
  if (forMs < 60_000 || forMs > HOLD_MS_MAX) {
    throw usageError("--for must be between 1m and 30d");
  }
  const namespace = await readScope(session);
  const [vms, nodes, vmis] = await Promise.all([
    readVerifiedVms(session, namespace),
    listObjects<Node>(session, kinds.node),
    listInstances(session, namespace),
  ]);
  const timeoutMs = shouldWait(session) ? readWaitTimeoutMs(session) : numbers.get("timeout");
  const offer = () =>
    offerShutdown(vms, nodes, { nowMs: Date.now(), forMs, isForced: switches.has("force"), timeoutMs, vmis });
  const { warnings, confirmation } = offer();
  warnings.forEach((warning) => session.terminal.log(`Warning: ${warning}`));
  await confirm(session, confirmation);
  return submitSiteChange(session, namespace, offer()); // The time counts from the confirmation.
}

/** They serve only a warning, so neither a missing permission nor a slow response holds the shutdown up. */
async function listInstances(
  { cluster, call }: Session,
  namespace: string | undefined,
): Promise<readonly KubeObject[]> {
  const reader = { cluster, call: { ...call, timeoutMs: LOOKUP_TIMEOUT_MS } };
  return valueOr(await tryLookup(listObjects(reader, kinds.vmi, { namespace })), []);
}

export async function runShutdownEnd(session: Session): Promise<number> {
  const namespace = await readScope(session);
  return submitSiteChange(session, namespace, offerShutdownEnd(await readVms(session, namespace)));
}

/** The battery does not wait, so a request that fails delays neither the other requests nor the wait for them. */
async function submitSiteChange(session: Session, scope: string | undefined, change: SiteChange): Promise<number> {
  const { cluster, terminal, call } = session;
  const startedAtMs = performance.now();
  const failed: string[] = [];
  for (const { vm, patch } of change.patches) {
    const { namespace = "", name } = vm.metadata;
    await cluster
      .patch({ kind: kinds.protectedVm, namespace, name }, patch, { ...call, fieldManager: CLI_FIELD_MANAGER })
      .catch((error: unknown) => {
        if (!isTolerableKubeError(error)) {
          throw error;
        }
        terminal.log(`Warning: ${formatObjectName(vm)}: ${error.message}`);
        failed.push(formatObjectName(vm));
      });
  }
  const poll = async (): Promise<WaitStep> => {
    const vms = await tryLookup(readVms(session, scope));
    // The script powers the server off when the command ends, so an API server that stumbles must not end the wait.
    return vms.tag === "known"
      ? change.evaluate(vms.value.filter((vm) => !failed.includes(formatObjectName(vm))))
      : { tag: "waiting", message: vms.tag === "unknown" ? vms.why : "the API server does not list the VMs" };
  };
  const timeoutHint = "it continues in the background; check with: kubectl twinrun status -A";
  terminal.print([
    shouldWait(session) ? await waitUntil(session, { timeoutHint, poll, startedAtMs }) : `requested; ${timeoutHint}`,
  ]);
  if (failed.length > 0) {
    throw new CliFailure("Failed", `the request for ${failed.join(", ")} failed: repeat the command`);
  }
  return 0;
}
