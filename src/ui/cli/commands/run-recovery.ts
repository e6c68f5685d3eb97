/** `recovery`: subcommand dispatch, and the `points` and `report` subcommands. */
import { RECOVERY_VERBS, type RecoveryVerb } from "../shell/command-table.ts";
import { type CsvRow, writeCsv } from "../../../lib/csv.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { findVmCondition, type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { readNamespace, readScope, readVm, readVerifiedVms, type Session } from "../shell/session.ts";
import { writeTable } from "../../../lib/table.ts";
import {
  encodePoint,
  encodeLatenessRow,
  listPointColumns,
  listReportColumns,
  summarizeVms,
} from "../../core/recovery-table.ts";
import { hasPolicy } from "../../core/recovery-text.ts";
import { printSiteCredentials } from "./recovery-credentials.ts";
import { moveRecovery, startRecovery, testRecovery } from "./recovery-requests.ts";
import { returnRecovery } from "./recovery-return.ts";
import { CliFailure, usageWrong } from "../../../lib/cli-failure.ts";
import { LISTED_POINTS_MAX } from "../../../api/recovery-schemas.ts";
import { verifyVmStatus } from "../../../cluster/informers/operator-health.ts";

/** Each gets `invocation.names` without the subcommand. */
const RUN: Readonly<Record<RecoveryVerb, (session: Session) => Promise<number>>> = {
  points: showPoints,
  report: showReport,
  test: testRecovery,
  start: startRecovery,
  move: moveRecovery,
  failback: returnRecovery,
  credentials: printSiteCredentials,
};

export async function runRecovery(session: Session): Promise<number> {
  const [word, ...names] = session.invocation.names;
  const verb = RECOVERY_VERBS.find((each) => each === (word === "return" ? "failback" : word));
  if (verb === undefined) {
    const verbs = new Intl.ListFormat("en", { type: "disjunction" }).format(RECOVERY_VERBS);
    throw usageWrong(`recovery takes ${verbs}, not ${word ?? ""}`);
  }
  if (verb !== "failback" && session.invocation.switches.has("call-off")) {
    throw usageWrong(`recovery ${verb} takes no --call-off: only a failback can be cancelled`);
  }
  return RUN[verb]({ ...session, invocation: { ...session.invocation, names } });
}

async function showPoints(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const vm = await verifyVmStatus(session, await readOnlyVm(session));
  const { name } = vm.metadata;
  const { points = [], policy, objectiveSeconds } = vm.status?.disasterRecovery ?? {};
  const rows = points.map(encodePoint);
  if (printForPrograms(session, { protectedVm: name, policy, objectiveSeconds, points: rows }, rows)) {
    return 0;
  }
  if (points.length === 0) {
    const why = findVmCondition(vm, "RecoveryPointFresh")?.message ?? "the operator has not reported yet";
    terminal.say(`No recovery point of ${name} is known: ${why}`);
    return 0;
  }
  const headless = invocation.switches.has("no-headers");
  terminal.print(writeTable(listPointColumns(Date.now()), points, { paint: terminal.paint, headless }));
  if (points.length >= LISTED_POINTS_MAX) {
    terminal.say("Some older points may be omitted. To list all, run `twinrun vault points` at the vault.");
  }
  return 0;
}

/** Reads the protected VM that the command names, which must have a DRPolicy. */
async function readOnlyVm(session: Session): Promise<ShownVm> {
  const { names, switches, numbers } = session.invocation;
  const [name, ...more] = names;
  if (name === undefined || more.length > 0) {
    throw usageWrong("recovery points needs one NAME, as in: kubectl twinrun recovery points web");
  }
  if (switches.has("all-namespaces") || numbers.has("since")) {
    throw usageWrong("recovery points is for one protected VM: omit --all-namespaces and --since");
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
  const encoded = rows.map(encodeLatenessRow);
  if (printForPrograms(session, { protectedVms: encoded }, encoded)) {
    return 0;
  }
  if (rows.length === 0) {
    const where = namespace === undefined ? "in any namespace" : `in namespace ${namespace}; -A shows all namespaces`;
    terminal.say(`No protected VM has a DRPolicy ${where}.`);
    return 0;
  }
  const headless = invocation.switches.has("no-headers");
  const columns = listReportColumns({ withNamespace: namespace === undefined, nowMs });
  terminal.print(writeTable(columns, rows, { paint: terminal.paint, headless }));
  return 0;
}

/** Returns false if the output format is a table. */
function printForPrograms({ invocation, terminal }: Session, value: unknown, rows: readonly CsvRow[]): boolean {
  const output = invocation.texts.get("output") ?? "table";
  if (output === "json" || output === "yaml") {
    terminal.print([encodeOutput(value, output)]);
  } else if (output === "csv") {
    const [heads, ...lines] = writeCsv(rows);
    terminal.print(heads === undefined ? [] : invocation.switches.has("no-headers") ? lines : [heads, ...lines]);
  }
  return output !== "table";
}
