/** `recovery list` and `recovery start --all`: the VMs in this site's vault, and their recovery in start order. */
import { API_VERSION } from "../../../api/custom-resource.ts";
import { RECOVERY_REQUESTER_ANNOTATION } from "../../../api/recover-from.ts";
import { formatAge } from "../../../lib/age.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { formatSize } from "../../../lib/size.ts";
import type { Column } from "../../../lib/table.ts";
import { KubeFailure } from "../../../platform/kube/kube-failure.ts";
import type { NewProtectedVm } from "../../core/new-protection.ts";
import { ANY_NODES, evaluateRecoveryStart } from "../../core/new-recovery.ts";
import type { WaitStep } from "../../core/requests.ts";
import {
  buildSiteRecoveryConfirmation,
  findRecoveredVm,
  planSiteRecovery,
  type SiteRecoveryRow,
} from "../../core/site-recovery.ts";
import { listVaultVms } from "../../doctor/vault-vms.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitUntil } from "../shell/follow.ts";
import { readScope, readVms, type Session, CLI_FIELD_MANAGER, readUsername } from "../shell/session.ts";
import { parsePlacement } from "./protect.ts";
import { printTable } from "../shell/output.ts";

const COLUMNS: readonly Column<SiteRecoveryRow>[] = [
  { header: "ORDER", cell: ({ vm }) => String(vm.start.order) },
  { header: "VM", cell: ({ vm }) => vm.guest },
  { header: "SITE", cell: ({ vm }) => vm.site },
  { header: "MODE", cell: ({ vm }) => vm.mode },
  { header: "SIZE", cell: ({ vm }) => formatSize(vm.bytes) },
  { header: "POINT", cell: ({ vm }) => String(vm.point?.number ?? "<none>") },
  {
    header: "AGE",
    cell: ({ vm }) => (vm.point === undefined ? "<none>" : formatAge(Date.now() - Date.parse(vm.point.at))),
  },
  { header: "GROUP", cell: ({ vm }) => vm.group ?? "<none>" },
  { header: "RECOVERY", cell: ({ skipped }) => skipped ?? "possible" },
];

export async function readSiteRecovery(session: Session): Promise<readonly SiteRecoveryRow[]> {
  const { texts, names } = session.invocation;
  if (names.length > 0 || (["at", "uid", "name", "mode"] as const).some((flag) => texts.has(flag))) {
    throw usageError("recovery list and start --all are for all VMs: omit names, --at, --uid, --name and --mode");
  }
  const [nodes, selector] = [texts.get("nodes"), texts.get("selector")];
  const placement = nodes === undefined && selector === undefined ? ANY_NODES : parsePlacement(nodes, selector);
  const namespace = await readScope(session);
  const vms = (await listVaultVms(session, namespace)).filter(({ site }) => site === (texts.get("site") ?? site));
  return planSiteRecovery(vms, await readVms(session, namespace), { reason: texts.get("reason") ?? "", placement });
}

export function printSiteRecovery(session: Session, rows: readonly SiteRecoveryRow[]): void {
  if (rows.length === 0) {
    session.terminal.log(
      "No VM of the vault matches. A namespace shows only the VMs that it may recover; -A shows all.",
    );
  } else {
    printTable(session, COLUMNS, rows);
  }
}

/** A VM that cannot be recovered does not hold up the others, but the exit status is then 1. */
export async function recoverSite(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  if (!invocation.texts.has("reason")) {
    throw usageError("recovery start needs --reason TEXT: the vault records who started the VMs here, and why");
  }
  const rows = await readSiteRecovery(session);
  const sites = [...new Set(rows.map(({ vm }) => vm.site))];
  if (sites.length > 1) {
    throw usageError(`the vault has VMs of ${sites.join(" and ")}: name the lost site with --site`);
  }
  printSiteRecovery(session, rows);
  const requested = await createAll(session, rows);
  if (requested.length === 0) {
    throw new CliFailure("Refused", "no VM can be recovered");
  }
  if (shouldWait(session) && !invocation.switches.has("dry-run")) {
    const timeoutHint = "it continues in the background; repeat the command to follow it";
    terminal.print([await waitUntil(session, { timeoutHint, poll: () => readProgress(session, requested) })]);
  }
  const left = rows.filter((row) => !requested.includes(row) && row.vm.isDormant !== true);
  if (left.length > 0) {
    throw new CliFailure("Failed", `not recovered: ${left.map(({ vm }) => vm.guest).join(", ")}`);
  }
  return 0;
}

/** Returns the rows that have a ProtectedVM afterwards. */
async function createAll(session: Session, rows: readonly SiteRecoveryRow[]): Promise<readonly SiteRecoveryRow[]> {
  if (rows.some(({ object }) => object !== undefined) && !session.invocation.switches.has("dry-run")) {
    await confirm(session, buildSiteRecoveryConfirmation(rows));
  }
  const user = await readUsername(session);
  const requested: SiteRecoveryRow[] = [];
  for (const row of rows) {
    if (row.object === undefined ? row.isPresent : await tryCreate(session, row.object, user)) {
      requested.push(row);
    }
  }
  return requested;
}

async function tryCreate(session: Session, { metadata, spec }: NewProtectedVm, user: string): Promise<boolean> {
  const { cluster, terminal, call, invocation, signal } = session;
  const dryRun = invocation.switches.has("dry-run");
  const annotations = { [RECOVERY_REQUESTER_ANNOTATION]: user };
  const object = { apiVersion: API_VERSION, kind: "ProtectedVM", metadata: { ...metadata, annotations }, spec };
  const label = `ProtectedVM ${metadata.namespace}/${metadata.name}`;
  try {
    await cluster.create(object, { ...call, fieldManager: CLI_FIELD_MANAGER, dryRun });
    terminal.log(`${label} created${dryRun ? " (dry run)" : ""}`);
    return true;
  } catch (error) {
    if (signal.aborted || !(error instanceof KubeFailure)) {
      throw error;
    }
    terminal.log(`${label} was not created: ${error.message}`);
    return false;
  }
}

async function readProgress(session: Session, rows: readonly SiteRecoveryRow[]): Promise<WaitStep> {
  const existing = await readVms(session, await readScope(session));
  const steps = rows.map(({ vm }) => ({ guest: vm.guest, ...evaluateRecoveryStart(findRecoveredVm(vm, existing)) }));
  const list = (tag: WaitStep["tag"]): readonly string[] =>
    steps.filter((step) => step.tag === tag).map(({ guest, message }) => `${guest}: ${message}`);
  const [[waiting], refused] = [list("waiting"), list("refused")];
  const summary = `${list("done").length} of ${rows.length} VMs run here`;
  return waiting === undefined
    ? { tag: refused.length === 0 ? "done" : "refused", message: [summary, ...refused].join("; ") }
    : { tag: "waiting", message: `${summary}; ${waiting}` };
}
