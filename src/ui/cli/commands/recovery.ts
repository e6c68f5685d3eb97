/** `recovery`: subcommand dispatch, and the `points` and `report` subcommands. */
import { type CsvRow, formatCsv } from "../../../lib/csv.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { readNamespace, readScope, readVm, readVerifiedVms, type Session, type Command } from "../shell/session.ts";
import { formatTable } from "../../../lib/table.ts";
import {
  encodePoint,
  encodeRpoReportRow,
  listPointColumns,
  listReportColumns,
  summarizeVms,
} from "../../core/recovery-table.ts";
import { hasPolicy } from "../../core/recovery-text.ts";
import { moveRecovery, startRecovery, testRecovery } from "./recovery-requests.ts";
import { runFailback } from "./recovery-failback.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { LISTED_POINTS_MAX } from "../../../api/recovery-schemas.ts";
import { verifyVmStatus } from "../../../cluster/informers/operator-health.ts";
import { printSiteRecovery, readSiteRecovery, recoverSite } from "./recovery-site.ts";
import { pickFlags, SHARED_FLAGS } from "../shell/command.ts";
import { printStructured } from "../shell/output.ts";

const RECOVERY_SUBCOMMANDS = ["points", "report", "list", "test", "start", "move", "failback"] as const;
type RecoverySubcommand = (typeof RECOVERY_SUBCOMMANDS)[number];

export const RECOVERY_COMMAND: Command = {
  summary: "show recovery points, test them, and start VMs from them after the loss of a site",
  usage: "points NAME | report [NAME...] | list | test GUEST | start GUEST | move GUEST | failback NAME",
  arguments: { min: 1, max: 100, first: RECOVERY_SUBCOMMANDS, completes: "protectedVm" },
  flags: {
    ...pickFlags("all-namespaces", "since", "output", "no-headers", "at", "uid", "reason", "nodes", "selector"),
    name: { ...SHARED_FLAGS.name, help: "the name of the new ProtectedVM" },
    ...pickFlags("mode", "site", "call-off", "dry-run", "yes", "all", "wait", "timeout"),
  },
  outputs: ["table", "csv", "json", "yaml"],
  waits: {
    isDefault: true,
    until: "the VM is running, or the failback or test is complete",
    timeoutMs: 120 * 60_000,
  },
  details: [
    "At the site that sends recovery points:",
    "points lists the latest recovery points of a protected VM, as reported by the vault in the last few minutes. The " +
      "vault may have more.",
    "report shows the share of time in which the DRPolicy's RPO was met, the number and duration of " +
      "violations, and the worst age. It covers what this cluster observed: NOT KNOWN is the time without " +
      "observations or in which the VM was not running. The latest 32 violations per VM are retained. LAST TEST is the latest test " +
      "of a listed point.",
    "In the cluster at the vault's site (on a host without Kubernetes use `twinrun vault`, which has the " +
      "same subcommands; `GUEST` is the VM's NAME or NAMESPACE/NAME at its source site):",
    "list shows the VMs in the vault in their start order, and start --all recovers them together. Both work only in a " +
      "cluster, on one namespace or with -A on all. If the vault serves several sites, select one with --site.",
    "test boots the VM from a recovery point in an isolated network, reports whether it came up, and removes " +
      "it. The exit status is 0 only if its readiness probe or guest agent responded. With --no-wait the " +
      "VM stays until you delete its ProtectedVM.",
    "start runs and protects the VM at this site. Data written after the recovery point is lost. " +
      "The source site is superseded, and the vault records your name and the reason.",
    "move does the same without data loss, for a VM that still runs at its source site: its disks are copied while it " +
      "runs, then it is stopped and the remaining changes are copied.",
    "failback sends a VM that was started or moved here back to its source site, with all its data. Only the " +
      "changes cross the WAN link, mostly while the VM runs. The local copy stays stopped, and nothing is deleted. The " +
      "failback continues in the background; repeat the command to follow it. --call-off cancels it, unless the " +
      "source site already has all data.",
  ],
  examples: [
    { line: "recovery points web", summary: "list the recovery points of web" },
    { line: "recovery report -A --since 90d -o csv", summary: "the last three months, for a spreadsheet" },
    { line: "recovery test web -n shop", summary: "would the newest recovery point boot?" },
    { line: 'recovery start shop/web --reason "hamburg burnt down"', summary: "asks you to type the name first" },
    { line: 'recovery start --all -A --reason "flood"', summary: "all VMs of the lost site" },
    { line: 'recovery move shop/web --reason "new switches"', summary: "before planned work at the other site" },
    { line: "recovery failback web -n shop", summary: "when that site is back" },
  ],
  run: runRecovery,
};

/** Each gets `invocation.names` without the subcommand. */
const SUBCOMMANDS: Readonly<Record<RecoverySubcommand, (session: Session) => Promise<number>>> = {
  points: showPoints,
  report: showReport,
  test: testRecovery,
  list: showVaultVms,
  start: (session) => (session.invocation.switches.has("all") ? recoverSite(session) : startRecovery(session)),
  move: moveRecovery,
  failback: runFailback,
};

export async function runRecovery(session: Session): Promise<number> {
  const [argument, ...names] = session.invocation.names;
  const subcommand = RECOVERY_SUBCOMMANDS.find((each) => each === argument);
  if (subcommand === undefined) {
    const choices = new Intl.ListFormat("en", { type: "disjunction" }).format(RECOVERY_SUBCOMMANDS);
    throw usageError(`recovery takes ${choices}, not ${argument ?? ""}`);
  }
  if (subcommand !== "failback" && session.invocation.switches.has("call-off")) {
    throw usageError(`recovery ${subcommand} takes no --call-off: only a failback can be cancelled`);
  }
  if (subcommand !== "start" && session.invocation.switches.has("all")) {
    throw usageError(`recovery ${subcommand} takes no --all: only start does`);
  }
  return SUBCOMMANDS[subcommand]({ ...session, invocation: { ...session.invocation, names } });
}

async function showVaultVms(session: Session): Promise<number> {
  const rows = await readSiteRecovery(session);
  const vms = rows.map(({ vm: { guest, uid, site, mode, start, bytes, point, group }, skipped }) => ({
    guest,
    uid,
    site,
    mode,
    order: start.order,
    bytes,
    point: point?.number,
    at: point?.at,
    group,
    skipped,
  }));
  if (!printForScripts(session, { vms }, vms)) {
    printSiteRecovery(session, rows);
  }
  return 0;
}

async function showPoints(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const vm = await verifyVmStatus(session, await readSingleVm(session));
  const { name } = vm.metadata;
  const { points = [], policy, objectiveSeconds } = vm.status?.disasterRecovery ?? {};
  const rows = points.map(encodePoint);
  if (printForScripts(session, { protectedVm: name, policy, objectiveSeconds, points: rows }, rows)) {
    return 0;
  }
  if (points.length === 0) {
    const why = findVmCondition(vm, "RecoveryPointFresh")?.message ?? "the operator has not reported yet";
    terminal.log(`No recovery point of ${name} is known: ${why}`);
    return 0;
  }
  const noHeaders = invocation.switches.has("no-headers");
  terminal.print(formatTable(listPointColumns(Date.now()), points, { palette: terminal.paint, noHeaders }));
  if (points.length >= LISTED_POINTS_MAX) {
    terminal.log("Some older points may be omitted. To list all, run `twinrun vault points` at the vault.");
  }
  return 0;
}

/** Reads the protected VM that the command names, which must have a DRPolicy. */
async function readSingleVm(session: Session): Promise<ProtectedVmView> {
  const { names, switches, numbers } = session.invocation;
  const [name, ...more] = names;
  if (name === undefined || more.length > 0) {
    throw usageError("recovery points needs one NAME, as in: kubectl twinrun recovery points web");
  }
  if (switches.has("all-namespaces") || numbers.has("since")) {
    throw usageError("recovery points is for one protected VM: omit --all-namespaces and --since");
  }
  const vm = await readVm(session, await readNamespace(session), name);
  if (!hasPolicy(vm)) {
    const remedy = "name a DRPolicy in spec.disasterRecovery.policyRef";
    throw new CliFailure("Failed", `${name} has no DRPolicy: ${remedy}`);
  }
  return vm;
}

async function showReport(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const namespace = await readScope(session);
  const nowMs = Date.now();
  const vms = (await readVerifiedVms(session, namespace)).filter(hasPolicy);
  const rows = summarizeVms(vms, { nowMs, sinceMs: invocation.numbers.get("since") });
  const encoded = rows.map(encodeRpoReportRow);
  if (printForScripts(session, { protectedVms: encoded }, encoded)) {
    return 0;
  }
  if (rows.length === 0) {
    const where = namespace === undefined ? "in any namespace" : `in namespace ${namespace}; -A shows all namespaces`;
    terminal.log(`No protected VM has a DRPolicy ${where}.`);
    return 0;
  }
  const noHeaders = invocation.switches.has("no-headers");
  const columns = listReportColumns({ withNamespace: namespace === undefined, nowMs });
  terminal.print(formatTable(columns, rows, { palette: terminal.paint, noHeaders }));
  return 0;
}

/** Returns false if the output format is a table. */
function printForScripts(session: Session, value: unknown, rows: readonly CsvRow[]): boolean {
  const { invocation, terminal } = session;
  const output = invocation.texts.get("output") ?? "table";
  if (!printStructured(session, value) && output === "csv") {
    const [header, ...lines] = formatCsv(rows);
    terminal.print(header === undefined ? [] : invocation.switches.has("no-headers") ? lines : [header, ...lines]);
  }
  return output !== "table";
}
