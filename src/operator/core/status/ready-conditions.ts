/** The conditions Ready, Reconciling and Stalled of a ProtectedVM, which tools that follow kstatus read. */
import { findComparisons } from "../../../replication/core/comparison-reason.ts";
import { type ProtectedVmReason, type ReadyReason, type StalledReason, isTrue } from "../../../api/conditions.ts";
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import { isPausedForFailback } from "../../../api/failback.ts";
import { isCold, isHandingOver, type PairView, peerOf, type PairSide } from "../../../cluster/core/guest/pair-view.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";
import type { RecoveryReport } from "../../../recovery/core/plan/recovery-report.ts";
import {
  findLostPort,
  findQuorumFailure,
  findUplinkFault,
  hasDispute,
  isDeadEnd,
} from "../../../cluster/core/objects/switchover-preconditions.ts";
import { decideRunning } from "./running-condition.ts";
import type { Findings } from "../../../cluster/core/operation.ts";
import { findRunningSide } from "../../../cluster/core/guest/power-view.ts";
import { describeEngineState, formatSyncMessage, readSyncCause } from "../../../replication/core/engine-states.ts";
import { addWebhookOutage } from "./webhook-outage.ts";

/** The VM has run before, but the operator has no GuestPair whose reports it can use. */
const WITHOUT_REPORTS: readonly (StalledReason | undefined)[] = [
  "PairLost",
  "RestoreIncomplete",
  "RestoreUnconfirmed",
  "IdentityConflict",
];

type StateContext = {
  readonly recovery: RecoveryReport | undefined;
  /** Why the primary's report cannot be trusted. */
  readonly stale: string | undefined;
  readonly mode: ProtectedVmSpec["mode"];
  readonly webhookOutage?: string | undefined;
};

export function decideState(
  findings: Findings,
  { recovery, stale, mode, webhookOutage }: StateContext,
): { readonly ready: Verdict<ReadyReason>; readonly running: Verdict } {
  const { view, stalled } = findings;
  const elsewhere = decideElsewhere(findings, recovery);
  const isElsewhere = elsewhere !== undefined || isPausedForFailback(findings.recovery?.return);
  const reported = elsewhere ?? decideReady(findings, mode);
  const ready = addWebhookOutage(isElsewhere ? reported : discardIfStale(reported, stale), webhookOutage, "True");
  const unreported =
    view === undefined && WITHOUT_REPORTS.includes(stalled?.reason)
      ? "no agent reports on the VM; see the condition Stalled"
      : stale;
  const { power, isBackingOff } = findings;
  return { ready, running: decideRunning({ view, ready, unreported, isElsewhere, power, isBackingOff }) };
}

const discardIfStale = (ready: Verdict<ReadyReason>, stale: string | undefined): Verdict<ReadyReason> =>
  stale === undefined || ready.reason === "Deleting" || ready.reason === "NotRunning"
    ? ready
    : { status: "Unknown", reason: "NotReported", message: stale };

/** Returns Ready for a VM that runs at another site. Its local sides keep attempting boots, which are refused. */
function decideElsewhere(
  { view, deleting }: Findings,
  recovery: RecoveryReport | undefined,
): Verdict<ReadyReason> | undefined {
  const isOff = view?.primary === undefined || isCold(view.primary) || stopsAlone(view);
  return recovery?.verdict.reason === "Superseded" && isOff && deleting === undefined
    ? { status: "False", reason: "NotRunning", message: recovery.verdict.message }
    : undefined;
}

/** True if the primary has stopped its superseded VM. It still reports itself as running alone. */
const stopsAlone = ({ pair, isInSync }: PairView): boolean =>
  !isInSync && pair.spec.recovery?.whenSuperseded === "Stop";

function decideReady(findings: Findings, mode: ProtectedVmSpec["mode"]): Verdict<ReadyReason> {
  const { view, deleting } = findings;
  if (findings.ready !== undefined) {
    return findings.ready;
  }
  if (deleting !== undefined) {
    return { status: "False", reason: "Deleting", message: deleting };
  }
  const message = explainStop(findings);
  if (message !== undefined) {
    return { status: "False", reason: "NotRunning", message };
  }
  return view?.primary === undefined
    ? decideUnready(findings)
    : addLostPort(decideReadyOf({ ...view, mode }, view.primary, findings), view.primary);
}

/** Reports that the primary has lost its network port. No client reaches the VM until it has switched over. */
function addLostPort(ready: Verdict<ReadyReason>, { report }: PairSide): Verdict<ReadyReason> {
  const lost = findLostPort(report);
  if (lost === undefined) {
    return ready;
  }
  const outage = `${lost.message}, so clients cannot reach the VM until it switches over`;
  return ready.status === "True"
    ? { status: "False", reason: "Unprotected", message: outage }
    : { ...ready, message: `${outage}; ${ready.message}` };
}

/** Undefined while the guest runs, as it does during its shutdown. */
function explainStop({ view, power, waitsFor }: Findings): string | undefined {
  if (view === undefined || findRunningSide(view) !== undefined) {
    return undefined;
  }
  if (power !== undefined) {
    return waitsFor === undefined ? power.message : `${power.message}; waiting for ${waitsFor}`;
  }
  return view.hasShutDown ? "the VM has shut down; to start it: kubectl twinrun start" : undefined;
}

/** Decides Ready when no side reports being the primary. */
function decideUnready(findings: Findings): Verdict<ReadyReason> {
  const { view, stalled } = findings;
  if (stalled !== undefined) {
    return { status: "False", reason: "Stalled", message: stalled.message };
  }
  if (view?.isInTransition === true) {
    return {
      status: "False",
      reason: "ChangingSides",
      message: `waiting for a replica to report that it runs the VM (${formatSides(view)})`,
    };
  }
  return view === undefined || view.isNew
    ? { status: "False", reason: "Creating", message: formatWaiting(findings) ?? "being created" }
    : { status: "False", reason: "NotRunning", message: formatNotRunning(view, findings) };
}

/** The mode is that of the spec: the pair learns of it a moment later. */
type ModeView = PairView & { readonly mode: ProtectedVmSpec["mode"] };

function decideReadyOf(view: ModeView, primary: PairSide, findings: Findings): Verdict<ReadyReason> {
  if (isCold(primary)) {
    return decideReadyCold(view, primary, findings);
  }
  const found = primary.report?.conditions.find(({ type }) => type === "InSync");
  if (found?.reason === "NotConverging") {
    const how = view.isInSync ? "as in HighAvailability" : "alone";
    const message = `${formatLocation(primary)} ${how}: ${found.message}`;
    return { status: "False", reason: "NotConverging", message };
  }
  if (view.isInSync) {
    return decideReadyInSync(view, primary, findings);
  }
  if (found?.reason === "Synchronising") {
    // The message has no percentage, because an event would be sent with every change.
    const message = `${formatLocation(primary)}; ${formatResync(found.message)}`;
    return { status: "False", reason: "Synchronising", message };
  }
  return decideAlone(primary, findings, found?.message);
}

function formatResync(reported: string): string {
  const comparisons = findComparisons(reported);
  return `its standby is being resynced${comparisons === undefined ? "" : `: ${comparisons}`}`;
}

function decideReadyInSync(view: ModeView, primary: PairSide, { warning }: Findings): Verdict<ReadyReason> {
  const problem = findFailoverProblem(view, primary);
  if (problem !== undefined) {
    return problem;
  }
  if (isUpgradingMode(view, primary)) {
    const message = `${formatLocation(primary)}; its standby has its disks and receives its memory as well`;
    return { status: "False", reason: "Synchronising", message };
  }
  const failoverAction = rebootsOnFailover(view.mode) ? "boot it from its disks" : "take over";
  const message = `${formatLocation(primary)}, and ${peerOf(view, primary).node} could ${failoverAction} at any moment`;
  const caveat = warning === undefined ? "" : `; but ${warning}`;
  return { status: "True", reason: "Protected", message: `${message}${formatBlankDisks(view)}${caveat}` };
}

/** Warns of disks that are empty on one side. A user who never runs doctor would otherwise find out after a failover. */
function formatBlankDisks({ notes: { blank = [] }, sides }: PairView): string {
  const nodes = sides.filter(({ isOrigin }) => !isOrigin).map(({ node }) => node);
  return blank.length === 0
    ? ""
    : `; but not all CDs and read-only disks were copied: on ${nodes.join(" or ")} the VM reads zeros from ${blank.join(", ")}`;
}

/** Formats where the guest runs and, if it is paused, how to resume it. */
function formatLocation({ node, report }: PairSide): string {
  switch (report?.guestState) {
    case "Paused":
      return `the VM is paused on ${node} (kubectl twinrun resume)`;
    case "Asleep":
      return `the VM is suspended on ${node}, until a key or its clock wakes it`;
    case undefined:
      return `the VM runs on ${node}`;
  }
}

/** FaultTolerant is requested, but output is still handled as in HighAvailability. */
const isUpgradingMode = ({ mode }: ModeView, { report }: PairSide): boolean =>
  !rebootsOnFailover(mode) && report?.outputMode === "leased";

/** Whether the guest boots again after the loss of its side, or resumes with its memory. */
export const rebootsOnFailover = (mode: ProtectedVmSpec["mode"]): boolean => mode === "HighAvailability";

function decideAlone(primary: PairSide, findings: Findings, found = ""): Verdict<ReadyReason> {
  const { node } = primary;
  if (isHandingOver(primary)) {
    return {
      status: "False",
      reason: "ChangingSides",
      message: `the VM is moving from ${node} to its other node`,
    };
  }
  // This message already says "alone", so only another state is worth naming.
  const reported = primary.report?.state === "alone" ? readSyncCause(found) : formatSyncMessage(found);
  const why = findings.stalled?.message ?? formatWaiting(findings) ?? reported;
  const message = `${formatLocation(primary)} alone${why === "" ? "" : `: ${why}`}`;
  return { status: "False", reason: "Unprotected", message };
}

function decideReadyCold({ notes }: PairView, { node }: PairSide, findings: Findings): Verdict<ReadyReason> {
  if (notes.inSyncTerm === undefined) {
    return { status: "False", reason: "Creating", message: formatWaiting(findings) ?? `the VM starts on ${node}` };
  }
  const next =
    findings.stalled?.reason === "VolumeLost" ? findings.stalled.message : `${node} restarts it from its disks`;
  const message = `no replica has the VM's memory any more; ${next}`;
  return { status: "False", reason: "NotRunning", message };
}

const formatWaiting = ({ waitsFor }: Findings): string | undefined =>
  waitsFor === undefined ? undefined : `waiting for ${waitsFor}`;

const formatNotRunning = (view: PairView, { remedy }: Findings): string =>
  `no replica runs the VM (${formatSides(view)})${remedy === undefined ? "" : `: ${remedy}`}`;

function formatSides({ sides }: PairView): string {
  const messages = sides.map(({ node, isUnresponsive, report, state }) => {
    const reported = report === undefined ? "no report" : (report.trouble ?? describeEngineState(report.state));
    const why = isUnresponsive ? (state.blocker ?? "unavailable") : reported;
    return `${node}: ${why}`;
  });
  return messages.join("; ");
}

export function decideReconciling(findings: Findings, ready: ReadyReason): Verdict<ProtectedVmReason["Reconciling"]> {
  const { deleting, stalled, moving = findings.work } = findings;
  if (deleting !== undefined) {
    return { status: "True", reason: "Deleting", message: deleting };
  }
  if (stalled !== undefined) {
    return { status: "False", reason: "Settled", message: "user action is required; see condition Stalled" };
  }
  if (isPausedForFailback(findings.recovery?.return)) {
    return { status: "False", reason: "Settled", message: "the VM is not to run here any more" };
  }
  if (findings.power !== undefined) {
    const { phase, message } = findings.power;
    return phase === "Stopped"
      ? { status: "False", reason: "Settled", message }
      : { status: "True", reason: phase, message };
  }
  return moving === undefined
    ? decideProgress(findings, ready)
    : { status: "True", reason: "ChangingSides", message: moving };
}

function decideProgress(findings: Findings, ready: ReadyReason): Verdict<ProtectedVmReason["Reconciling"]> {
  const { pause, renewalBlocked, deferred, view } = findings;
  const waiting = formatWaiting(findings);
  if (ready === "NotReported") {
    // Without Reconciling or Stalled, tools that follow kstatus would show the VM as settled.
    return { status: "True", reason: ready, message: "waiting for the primary to report" };
  }
  if (ready === "Synchronising") {
    return { status: "True", reason: "Synchronising", message: "the standby is being resynced" };
  }
  if (ready === "NotConverging") {
    return { status: "True", reason: ready, message: "waiting for the VM to change less of its memory" };
  }
  if (waiting !== undefined || ready === "Creating") {
    return { status: "True", reason: "Creating", message: waiting ?? "being created" };
  }
  if ((ready === "NotRunning" || ready === "ChangingSides") && view?.hasShutDown === false) {
    return { status: "True", reason: "ChangingSides", message: "waiting for a replica to run the VM" };
  }
  if (pause !== undefined) {
    return { status: "False", reason: "PlannedWorkPaused", message: pause };
  }
  return renewalBlocked === undefined
    ? { status: "False", reason: "Settled", message: deferred ?? "the cluster matches the spec" }
    : { status: "False", reason: "RenewalBlocked", message: renewalBlocked };
}

export function decideStalled({ stalled }: Findings): Verdict<StalledReason> {
  return stalled === undefined
    ? { status: "False", reason: "NotStalled", message: "nothing is blocked" }
    : { status: "True", ...stalled };
}

/**
 * Returns the condition Ready if a failover would not work, although the primary reports its standby as in sync. The primary knows
 * neither what the standby can reach, nor what has happened since its own last report.
 */
function findFailoverProblem(view: PairView, primary: PairSide): Verdict<ReadyReason> | undefined {
  const standby = peerOf(view, primary);
  const loss = explainLoss(primary, standby);
  if (loss !== undefined) {
    return { status: "False", reason: "Unprotected", message: `the standby on ${standby.node} ${loss}` };
  }
  const blocker =
    explainQuorumFailure(primary) ??
    explainQuorumFailure(standby) ??
    explainUplinkFault(standby) ??
    explainDeadEnd(view, primary);
  return blocker === undefined
    ? undefined
    : { status: "False", reason: "FailoverBlocked", message: `the VM is in sync, but cannot fail over: ${blocker}` };
}

function explainLoss(primary: PairSide, { ending, report }: PairSide): string | undefined {
  if (ending !== undefined) {
    return ending;
  }
  if (report === undefined) {
    return "has not reported yet";
  }
  if (hasDispute(primary.report, report)) {
    return "differs from the primary, and either may be damaged; see the condition DisksHealthy";
  }
  const isNewer = Date.parse(report.reportedAt) > Date.parse(primary.report?.reportedAt ?? "");
  return isNewer && !isTrue(report.conditions, "InSync") ? "reports that it is not in sync" : undefined;
}

/** Both sides need the quorum: the standby to take over, and the primary to continue without the standby. */
const explainQuorumFailure = ({ node, report }: PairSide): string | undefined =>
  findQuorumFailure(report) && `${node} cannot use the quorum; see the condition QuorumReachable`;

function explainUplinkFault({ node, report }: PairSide): string | undefined {
  const fault = findUplinkFault(report);
  const remedy = fault === findLostPort(report) ? "that replica has to be replaced" : "repair that uplink";
  return fault && `clients could not reach it on ${node} (${fault.message}); ${remedy}`;
}

/**
 * The bridge plugin creates a missing bridge without any uplink. A routed network looks the same, so this counts only if the
 * primary's node has derived an uplink for each of the same networks.
 */
function explainDeadEnd(view: PairView, primary: PairSide): string | undefined {
  const { node, report } = peerOf(view, primary);
  const { problem = "" } = report?.clientNetwork ?? {};
  const own = primary.report?.clientNetwork;
  const isConfigured = view.pair.spec.sides.some(({ uplinks }) => uplinks !== undefined);
  return isDeadEnd(problem) && own !== undefined && own.problem === undefined && !isConfigured
    ? `clients could not reach it on ${node} (${problem}); connect that bridge as on ${primary.node}`
    : undefined;
}
