/** `recovery`: subcommand dispatch, and the `points` and `report` subcommands. */
import { RECOVERY_SUBCOMMANDS, type RecoverySubcommand } from "../shell/command-table.ts";
import { type CsvRow, formatCsv } from "../../../lib/csv.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { readNamespace, readScope, readVm, readVerifiedVms, type Session } from "../shell/session.ts";
import { formatTable } from "../../../lib/table.ts";
import {
  encodePoint,
  encodeRpoReportRow,
  listPointColumns,
  listReportColumns,
  summarizeVms,
} from "../../core/recovery-table.ts";
import { hasPolicy } from "../../core/recovery-text.ts";
import { printSiteCredentials } from "./recovery-credentials.ts";
import { moveRecovery, startRecovery, testRecovery } from "./recovery-requests.ts";
import { runFailback } from "./recovery-failback.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { LISTED_POINTS_MAX } from "../../../api/recovery-schemas.ts";
import { verifyVmStatus } from "../../../cluster/informers/operator-health.ts";
import { printSiteRecovery, readSiteRecovery, recoverSite } from "./recovery-site.ts";

/** Each gets `invocation.names` without the subcommand. */
const SUBCOMMANDS: Readonly<Record<RecoverySubcommand, (session: Session) => Promise<number>>> = {
  points: showPoints,
  report: showReport,
  test: testRecovery,
  list: showVaultVms,
  start: (session) => (session.invocation.switches.has("all") ? recoverSite(session) : startRecovery(session)),
  move: moveRecovery,
  failback: runFailback,
  credentials: printSiteCredentials,
};

export async function runRecovery(session: Session): Promise<number> {
  const [argument, ...names] = session.invocation.names;
  const subcommand = RECOVERY_SUBCOMMANDS.find((each) => each === (argument === "return" ? "failback" : argument));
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
  if (!printStructured(session, { vms }, vms)) {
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
  if (printStructured(session, { protectedVm: name, policy, objectiveSeconds, points: rows }, rows)) {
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
  if (printStructured(session, { protectedVms: encoded }, encoded)) {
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
function printStructured({ invocation, terminal }: Session, value: unknown, rows: readonly CsvRow[]): boolean {
  const output = invocation.texts.get("output") ?? "table";
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput(value, output)]);
  } else if (output === "csv") {
    const [header, ...lines] = formatCsv(rows);
    terminal.print(header === undefined ? [] : invocation.switches.has("no-headers") ? lines : [header, ...lines]);
  }
  return output !== "table";
}
