/** The status of a ProtectedVM: all conditions, and the figures of its primary. */
import {
  type Condition,
  GUEST_CONDITION_TYPES,
  type ProtectedVmConditionType,
  type ProtectedVmReason,
  type ReadyReason,
  type StalledReason,
} from "../../api/conditions.ts";
import { type FaultStatus } from "../../api/fault.ts";
import { type HardwareFault } from "../../api/hardware-fault.ts";
import { type ProtectedVmSpec, type ProtectedVmStatus, type RecoveryStatus } from "../../api/protected-vm.ts";
import { hasLeft } from "../../api/recovery-return.ts";
import { isSameJson, readText } from "../../lib/json-merge.ts";
import { type PairReport } from "../../cluster/core/objects/cluster-objects.ts";
import { judgeComponents, listFaultEvents } from "./fault-report.ts";
import { addHardwareVerdict, listHardwareEvents } from "../../monitoring/hardware/core/hardware-report.ts";
import { listLiveEvents, reportMoved } from "../../live-protection/core/plan/live-status.ts";
import { viewMigration } from "../../live-protection/core/plan/migration-view.ts";
import { reportMonitoring } from "../../monitoring/core/monitoring-report.ts";
import { encodeGroup, viewGroup } from "../../cluster/core/pair/guest-group.ts";
import { judgePlacement } from "../../cluster/core/pair/misplacement.ts";
import {
  isCold,
  isHandingOver,
  listSideHardware,
  type PairView,
  peerOf,
  type PairSide,
} from "../../cluster/core/guest/pair-view.ts";
import { type EventReason, type Observed, type PlannedEvent } from "../../cluster/core/guest/plan-types.ts";
import { keepRecovery } from "../../recovery/core/plan/plan-recovery.ts";
import { recordTurn } from "./turn-history.ts";
import { findRoundTrip, isTooFar } from "./split-sites.ts";
import { PLANNED } from "../../cluster/core/faults/takeover-track.ts";
import { encodeConditions, type Verdict } from "../../cluster/core/guest/verdicts.ts";
import { type RecoveryReport } from "../../recovery/core/plan/recovery-report.ts";
import { isFromFuture } from "../../lib/elapsed.ts";
import { explainStaleReport } from "../../cluster/core/guest/stale-report.ts";
import { decideRunning } from "./running-condition.ts";

/** What the plan has found out. */
export type Findings = {
  readonly guest: string;
  readonly view: PairView | undefined;
  readonly faults: readonly FaultStatus[];
  readonly stalled?: { readonly reason: StalledReason; readonly message: string } | undefined;
  /** What the operator waits for while something is made. */
  readonly waitsFor?: string | undefined;
  /** The waiting ends after this time, even if nothing else happens. */
  readonly settlesInMs?: number | undefined;
  /** How the guest is changing sides. */
  readonly moving?: string | undefined;
  /** Planned work on this guest that waits for its turn. */
  readonly work?: string | undefined;
  /** Work that cannot proceed now. The VM counts as settled, because the wait may have no end. */
  readonly deferred?: string | undefined;
  /** What will not follow the VM at a failover, with the fix. */
  readonly warning?: string | undefined;
  /** How the end is coming along. */
  readonly deleting?: string | undefined;
  /** Left out where nothing is being recovered. */
  readonly recovery?: RecoveryStatus | undefined;
  /** Left out where nothing new is known of a migration. */
  readonly liveProtection?: ProtectedVmStatus["liveProtection"];
  /** The condition Ready of a guest that is not meant to be protected. */
  readonly ready?: Verdict<ReadyReason> | undefined;
};

type Verdicts = {
  readonly [Type in Exclude<ProtectedVmConditionType, "RecoveryPointFresh" | "ObjectiveMet" | "Running">]: Verdict<
    ProtectedVmReason[Type]
  >;
};

/** `recovery` is undefined for a guest without a DRPolicy, which has no word about recovery points. */
export function planStatus(observed: Observed, findings: Findings, recovery?: RecoveryReport): ProtectedVmStatus {
  const { view, guest, faults } = findings;
  const hardwareFaults = listHardware(view);
  const group = viewGroup(observed);
  const groupStatus = encodeGroup(group);
  const given = addRefusal(findings, observed);
  const stale = explainStaleReport(view, observed);
  const { ready, running } = decideState(given, { recovery, stale, mode: observed.protectedVm.spec.mode });
  const verdicts: Verdicts = {
    Ready: ready,
    Reconciling: decideReconciling(given, ready.reason),
    Stalled: decideStalled(given),
    ...listGuestVerdicts(stale === undefined ? view : undefined, observed),
    ComponentsHealthy: addHardwareVerdict(judgeComponents(faults, observed.protectedVm), hardwareFaults),
    PlacementMet: judgePlacement(observed, view, group),
  };
  const { generation } = observed.protectedVm.metadata;
  const { previous, nowMs } = observed;
  // Remembered when the pair is gone, until the record is, too.
  const quorum = observed.pair === undefined ? previous?.quorum : observed.pair.spec.quorum;
  const monitoring = reportMonitoring(observed);
  const status: ProtectedVmStatus = {
    ...(generation === undefined ? {} : { observedGeneration: generation }),
    conditions: encodeConditions(
      { previous: previous?.conditions, generation, nowMs },
      { ...verdicts, ...encodeRecoveryVerdict(recovery), ...monitoring.verdicts, Running: running },
    ),
    operatorNamespace: observed.settings.namespace,
    guest,
    ...(quorum === undefined ? {} : { quorum }),
    ...(view === undefined ? {} : { ...encodePairStatus(view, previous), originNode: findOriginNode(view) }),
    ...(groupStatus === undefined ? {} : { group: groupStatus }),
    ...encodeLiveProtection(observed, findings),
    ...encodeRecovery(observed, findings),
    ...encodeFaultLists(faults, hardwareFaults),
    ...encodeRecoveryStatus(recovery),
    ...monitoring.status,
  };
  return { ...status, ...encodeHistory(observed, view, status) };
}

const findOriginNode = ({ notes }: PairView): string => notes.origin ?? "";

/** Only the condition Stalled remembers these states, so an earlier refusal must not take its place. */
function addRefusal(findings: Findings, { refusal }: Observed): Findings {
  return refusal === undefined || ["PairLost", "LastCopy", "RestoreIncomplete"].includes(findings.stalled?.reason ?? "")
    ? findings
    : { ...findings, stalled: { reason: "Refused", message: refusal } };
}

function encodeHistory(
  { previous, protectedVm, nodes, nowMs }: Observed,
  view: PairView | undefined,
  status: ProtectedVmStatus,
): Pick<ProtectedVmStatus, "history"> {
  const [news] = listSideEvents(previous, status, protectedVm.spec.mode);
  const history = recordTurn(previous?.history, status, { view, nodes, news: news?.message, nowMs });
  return history.length === 0 ? {} : { history };
}

/** How a migration has ended stays in the status. The pair tells of it for the last time when its guest has arrived. */
function encodeLiveProtection(observed: Observed, findings: Findings): Pick<ProtectedVmStatus, "liveProtection"> {
  const arrived = findings.view && viewMigration(findings.view);
  const known = arrived === undefined ? observed.previous?.liveProtection : reportMoved(observed, arrived);
  const liveProtection = "liveProtection" in findings ? findings.liveProtection : known;
  return liveProtection === undefined ? {} : { liveProtection };
}

function encodeRecovery(observed: Observed, findings: Findings): Pick<ProtectedVmStatus, "recovery"> {
  const recovery = "recovery" in findings ? findings.recovery : keepRecovery(observed);
  return recovery === undefined ? {} : { recovery };
}

const encodeRecoveryVerdict = (recovery: RecoveryReport | undefined): Readonly<Record<string, Verdict>> =>
  recovery === undefined ? {} : { RecoveryPointFresh: recovery.verdict };

const encodeRecoveryStatus = (recovery: RecoveryReport | undefined): Pick<ProtectedVmStatus, "disasterRecovery"> =>
  recovery?.status === undefined ? {} : { disasterRecovery: recovery.status };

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
};

function decideState(
  findings: Findings,
  { recovery, stale, mode }: StateContext,
): { readonly ready: Verdict<ReadyReason>; readonly running: Verdict } {
  const { view, stalled } = findings;
  const elsewhere = decideElsewhere(findings, recovery);
  const isElsewhere = elsewhere !== undefined || hasLeft(findings.recovery?.return);
  const reported = elsewhere ?? decideReady(findings, mode);
  const ready = isElsewhere ? reported : discardIfStale(reported, stale);
  const unreported =
    view === undefined && WITHOUT_REPORTS.includes(stalled?.reason)
      ? "no agent reports on the VM; see the condition Stalled"
      : stale;
  return { ready, running: decideRunning({ view, ready, unreported, isElsewhere }) };
}

const discardIfStale = (ready: Verdict<ReadyReason>, stale: string | undefined): Verdict<ReadyReason> =>
  stale === undefined || ready.reason === "Deleting" || ready.reason === "NotRunning"
    ? ready
    : { status: "Unknown", reason: "NotReported", message: stale };

/** The sides of a guest that runs at another site try to boot it again and again, and are not allowed to. */
function decideElsewhere(
  { view, deleting }: Findings,
  recovery: RecoveryReport | undefined,
): Verdict<ReadyReason> | undefined {
  const isOff = view?.primary === undefined || isCold(view.primary) || stopsAlone(view);
  return recovery?.verdict.reason === "Superseded" && isOff && deleting === undefined
    ? { status: "False", reason: "NotRunning", message: recovery.verdict.message }
    : undefined;
}

/** A primary that has stopped its superseded VM still reports itself as running alone. */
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
  if (view?.hasEnded === true) {
    const message =
      "the guest shut itself down; to start it again annotate the ProtectedVM with twinrun.dev/start=true";
    return { status: "False", reason: "NotRunning", message };
  }
  return view?.primary === undefined
    ? decideUnready(findings)
    : decideReadyOf({ ...view, mode }, view.primary, findings);
}

/** No side says that it runs the guest. */
function decideUnready(findings: Findings): Verdict<ReadyReason> {
  const { view, stalled } = findings;
  if (stalled !== undefined) {
    return { status: "False", reason: "Stalled", message: stalled.message };
  }
  if (view?.isBetween === true) {
    return { status: "False", reason: "ChangingSides", message: `the engines are changing (${saySides(view)})` };
  }
  return view === undefined || view.isNew
    ? { status: "False", reason: "Creating", message: sayWaiting(findings) ?? "being made" }
    : { status: "False", reason: "NotRunning", message: sayNotRunning(view) };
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
    const message = `${sayWhere(primary)} ${how}: ${found.message}`;
    return { status: "False", reason: "NotConverging", message };
  }
  if (view.isInSync) {
    return decideReadyInSync(view, primary, findings);
  }
  if (found?.reason === "Synchronising") {
    // The message has no percentage, because an event would be sent with every change.
    const message = `${sayWhere(primary)}; its standby receives a whole copy`;
    return { status: "False", reason: "Synchronising", message };
  }
  return decideAlone(primary, findings, found?.message);
}

function decideReadyInSync(view: ModeView, primary: PairSide, { warning }: Findings): Verdict<ReadyReason> {
  if (isBeingRaised(view, primary)) {
    const message = `${sayWhere(primary)}; its standby has its disks and receives its memory as well`;
    return { status: "False", reason: "Synchronising", message };
  }
  const could = boots(view.mode) ? "boot it from its disks" : "go on";
  const message = `${sayWhere(primary)}, and ${peerOf(view, primary).node} could ${could} at any moment`;
  const caveat = warning === undefined ? "" : `; but ${warning}`;
  return { status: "True", reason: "Protected", message: `${message}${sayBlankDisks(view)}${caveat}` };
}

/** Whoever only applies a ProtectedVM sees no warning of doctor's, and would find out after a takeover. */
function sayBlankDisks({ notes: { blank = [] }, sides }: PairView): string {
  const nodes = sides.filter(({ isOrigin }) => !isOrigin).map(({ node }) => node);
  return blank.length === 0
    ? ""
    : `; but CDs and read-only disks are not copied: on ${nodes.join(" or ")} the guest reads zeros from ${blank.join(", ")}`;
}

/** Says where the guest runs and, if it stands still, how it can go on. */
function sayWhere({ node, vmiName, report }: PairSide): string {
  switch (report?.guestState) {
    case "Paused":
      return `the guest is paused on ${node} (virtctl unpause vmi ${vmiName.name} -n ${vmiName.namespace})`;
    case "Asleep":
      return `the guest sleeps on ${node}, until a key or its clock wakes it`;
    case undefined:
      return `the guest runs on ${node}`;
  }
}

/** The higher level is asked for, and output still passes as in the lower one. */
const isBeingRaised = ({ mode }: ModeView, { report }: PairSide): boolean =>
  !boots(mode) && report?.outputMode === "leased";

/** Whether the guest boots again after the loss of its side, or goes on with its memory. */
const boots = (mode: ProtectedVmSpec["mode"]): boolean => mode === "HighAvailability";

function decideAlone(primary: PairSide, findings: Findings, found: string | undefined): Verdict<ReadyReason> {
  const { node } = primary;
  if (isHandingOver(primary)) {
    return {
      status: "False",
      reason: "ChangingSides",
      message: `the guest is on its way from ${node} to its other side`,
    };
  }
  // The engine's message begins with its state, which this message already names.
  const why =
    findings.stalled?.message ?? sayWaiting(findings) ?? found?.replace(/^this side is alone(: |$)/, "") ?? "";
  const message = `${sayWhere(primary)} alone${why === "" ? "" : `: ${why}`}`;
  return { status: "False", reason: "Unprotected", message };
}

function decideReadyCold({ notes }: PairView, { node }: PairSide, findings: Findings): Verdict<ReadyReason> {
  if (notes.inSyncTerm === undefined) {
    return { status: "False", reason: "Creating", message: sayWaiting(findings) ?? `the guest starts on ${node}` };
  }
  const next =
    findings.stalled?.reason === "VolumeLost" ? findings.stalled.message : `${node} starts it anew from its disks`;
  const message = `no side has the guest's memory any more; ${next}`;
  return { status: "False", reason: "NotRunning", message };
}

const sayWaiting = ({ waitsFor }: Findings): string | undefined =>
  waitsFor === undefined ? undefined : `waiting for ${waitsFor}`;

const sayNotRunning = (view: PairView): string => `no side runs the guest (${saySides(view)})`;

function saySides({ sides }: PairView): string {
  const says = sides.map(({ node, isSilent, report, state }) => {
    const why = isSilent ? (state.obstacle ?? "away") : (report?.trouble ?? report?.state ?? "no report");
    return `${node}: ${why}`;
  });
  return says.join("; ");
}

function decideReconciling(findings: Findings, ready: ReadyReason): Verdict<ProtectedVmReason["Reconciling"]> {
  const { deleting, stalled, moving = findings.work } = findings;
  if (deleting !== undefined) {
    return { status: "True", reason: "Deleting", message: deleting };
  }
  if (stalled !== undefined) {
    return { status: "False", reason: "Settled", message: "a person has to act first; see condition Stalled" };
  }
  if (hasLeft(findings.recovery?.return)) {
    return { status: "False", reason: "Settled", message: "the guest is not to run here any more" };
  }
  if (moving !== undefined) {
    return { status: "True", reason: "ChangingSides", message: moving };
  }
  // Without Reconciling or Stalled, tools that follow kstatus would show the VM as settled.
  return ready === "NotReported"
    ? { status: "True", reason: ready, message: "waiting for the primary to report" }
    : decideProgress(findings, ready);
}

const describeSettled = ({ deferred }: Findings): string => deferred ?? "the cluster is as the spec wants it";

function decideProgress(findings: Findings, ready: ReadyReason): Verdict<ProtectedVmReason["Reconciling"]> {
  const waiting = sayWaiting(findings);
  if (ready === "Synchronising") {
    return { status: "True", reason: "Synchronising", message: "the standby receives a whole copy" };
  }
  if (ready === "NotConverging") {
    return { status: "True", reason: ready, message: "waiting for the guest to change less of its memory" };
  }
  if (waiting !== undefined || ready === "Creating") {
    return { status: "True", reason: "Creating", message: waiting ?? "being made" };
  }
  return (ready === "NotRunning" || ready === "ChangingSides") && findings.view?.hasEnded === false
    ? { status: "True", reason: "ChangingSides", message: "waiting for a side to run the guest" }
    : { status: "False", reason: "Settled", message: describeSettled(findings) };
}

function decideStalled({ stalled }: Findings): Verdict<StalledReason> {
  return stalled === undefined
    ? { status: "False", reason: "NotStalled", message: "nothing stands in the way" }
    : { status: "True", ...stalled };
}

type GuestVerdicts = Pick<Verdicts, (typeof GUEST_CONDITION_TYPES)[number]>;

function listGuestVerdicts(view: PairView | undefined, observed: Observed): GuestVerdicts {
  const report = view?.primary?.report;
  const entries = GUEST_CONDITION_TYPES.map((type) => {
    const found = report?.conditions.find((condition) => condition.type === type);
    const message = report === undefined ? "no side reports that it runs the guest" : "not reported";
    const verdict = found ?? { status: "Unknown", reason: "NotReported", message };
    return [type, { status: verdict.status, reason: verdict.reason, message: verdict.message }];
  });
  const verdicts = Object.fromEntries(entries) as GuestVerdicts;
  return {
    ...verdicts,
    DisksHealthy: judgePeerDisks(verdicts.DisksHealthy, view),
    LinksHealthy: judgeDistance(verdicts.LinksHealthy, report, observed),
  };
}

/** Disks of the standby count as disks of the guest, too. */
function judgePeerDisks(
  verdict: GuestVerdicts["DisksHealthy"],
  view: PairView | undefined,
): GuestVerdicts["DisksHealthy"] {
  const primary = view?.primary;
  if (verdict.status !== "True" || view === undefined || primary === undefined) {
    return verdict;
  }
  const peer = peerOf(view, primary);
  const found = peer.report?.conditions.find(({ type, status }) => type === "DisksHealthy" && status === "False");
  return found === undefined
    ? verdict
    : { status: "False", reason: found.reason as typeof verdict.reason, message: `on ${peer.node}: ${found.message}` };
}

/** Links that work may still be too long. Without the figure, which moves; the SplitSitePair's status has it. */
function judgeDistance(
  verdict: GuestVerdicts["LinksHealthy"],
  report: PairReport | undefined,
  { splitSitePair: sites, previous }: Observed,
): GuestVerdicts["LinksHealthy"] {
  const roundTripMs = findRoundTrip(report);
  if (verdict.status !== "True" || sites === undefined || roundTripMs === undefined) {
    return verdict;
  }
  const { maxRoundTripMs } = sites.spec;
  const message =
    `the round trip between the sites is longer than the ${maxRoundTripMs} ms that SplitSitePair ` +
    `${sites.metadata.name} allows: mend the link, or raise spec.maxRoundTripMs and accept the latency`;
  const wasTooFar = findIn(previous, "LinksHealthy")?.reason === "RoundTripExceeded";
  return isTooFar(roundTripMs, maxRoundTripMs, wasTooFar)
    ? { status: "False", reason: "RoundTripExceeded", message }
    : verdict;
}

type PairStatus = Omit<ProtectedVmStatus, "observedGeneration" | "conditions" | "guest">;

function encodePairStatus(view: PairView, previous: ProtectedVmStatus | undefined): PairStatus {
  const report = view.primary?.report;
  const lastFailover = encodeLastFailover(view) ?? previous?.lastFailover;
  return {
    ...encodeRoles(view),
    ...(report === undefined ? {} : encodeReport(report)),
    ...encodeVerification(report?.verification, previous?.verification, report?.reportedAt),
    ...(lastFailover === undefined ? {} : { lastFailover }),
  };
}

function encodeRoles({ primary, standby, term }: PairView): Pick<PairStatus, "term" | "primary" | "standby"> {
  const lagMs = primary?.report?.checkpoint === undefined ? undefined : primary.report.lagMs;
  return {
    ...(term === 0 ? {} : { term }),
    ...(primary === undefined ? {} : { primary: encodeSide(primary) }),
    ...(standby === undefined
      ? {}
      : { standby: { ...encodeSide(standby), ...(lagMs === undefined ? {} : { lagMs }) } }),
  };
}

type Verification = ProtectedVmStatus["verification"];

/** After a change of sides the new primary may know of no verification, or only of an older one. The last known result is kept. */
export function encodeVerification(
  reported: Verification,
  previous: Verification,
  reportedAt = "",
): Pick<ProtectedVmStatus, "verification"> {
  const timeOf = (known: Verification): number => Date.parse(known?.last?.at ?? "") || 0;
  const isMisdated = timeOf(reported) > 0 && isFromFuture(timeOf(previous), Date.parse(reportedAt));
  const last = timeOf(reported) < timeOf(previous) && !isMisdated ? previous?.last : reported?.last;
  const verification = { ...reported, ...(last === undefined ? {} : { last }) };
  return Object.keys(verification).length === 0 ? {} : { verification };
}

function encodeReport(
  report: PairReport,
): Pick<ProtectedVmStatus, "guestState" | "checkpoint" | "disks" | "links" | "resync"> {
  const checkpoint = encodeFigures(report);
  const { resync, syncPercent, guestState } = report;
  const disks = report.disks.map(({ id, syncPercent }) => ({ name: nameDisk(id), syncPercent }));
  return {
    ...(guestState === undefined ? {} : { guestState }),
    ...(checkpoint === undefined ? {} : { checkpoint }),
    disks,
    links: encodeLinks(report),
    ...(resync === undefined ? {} : { resync: { percent: syncPercent, ...resync } }),
  };
}

/** Round trips move all the time. They must not be the only reason to write the status of a guest that takes no checkpoints. */
const encodeLinks = ({ links, checkpoint }: PairReport): NonNullable<ProtectedVmStatus["links"]> =>
  links.map(({ name, alive, carriesData, rttMs }) => ({
    name,
    alive,
    ...(carriesData === undefined ? {} : { carriesData }),
    ...(rttMs === undefined || checkpoint === undefined ? {} : { rttMs }),
  }));

const encodeSide = ({ node, vmiName }: PairSide): NonNullable<ProtectedVmStatus["primary"]> => ({ node, vmi: vmiName });

/** Agents may name a disk by QEMU's device. */
const nameDisk = (id: string): string => id.replace(/^ua-/, "");

function encodeFigures({ checkpoint, addedLatency, epoch }: PairReport): ProtectedVmStatus["checkpoint"] {
  if (checkpoint === undefined) {
    return undefined;
  }
  const { perSecond, pause, dirtyPagesP50 } = checkpoint;
  return {
    epoch,
    perSecond,
    pause: { p50Ms: pause.p50Ms, p99Ms: pause.p99Ms },
    // No packet was held back yet.
    addedLatency: { p50Ms: addedLatency?.p50Ms ?? 0, p99Ms: addedLatency?.p99Ms ?? 0 },
    dirtyPagesP50,
  };
}

function encodeLastFailover({ sides }: PairView): ProtectedVmStatus["lastFailover"] {
  const takeovers = sides.flatMap(({ report }) => (report?.lastTakeover === undefined ? [] : [report.lastTakeover]));
  const failovers = takeovers.filter(({ cause }) => cause !== PLANNED);
  const last = failovers.sort((one, other) => one.term - other.term).at(-1);
  if (last === undefined) {
    return undefined;
  }
  const { cause, at, durationMs, epoch } = last;
  return { cause, at, ...(durationMs === undefined ? {} : { durationMs }), epoch };
}

const READY_EVENTS: { readonly [Reason in ReadyReason]?: PlannedEvent["type"] } = {
  Protected: "Normal",
  Synchronising: "Normal",
  Unprotected: "Warning",
  NotConverging: "Warning",
  NotRunning: "Warning",
  NotReported: "Warning",
  TestPassed: "Normal",
  TestUnproven: "Warning",
  TestFailed: "Warning",
};

const listHardware = (view: PairView | undefined): readonly HardwareFault[] =>
  view?.sides.flatMap(listSideHardware) ?? [];

const encodeFaultLists = (
  faults: readonly FaultStatus[],
  hardwareFaults: readonly HardwareFault[],
): Pick<ProtectedVmStatus, "faults" | "hardwareFaults"> => ({
  ...(faults.length === 0 ? {} : { faults: [...faults] }),
  ...(hardwareFaults.length === 0 ? {} : { hardwareFaults: [...hardwareFaults] }),
});

/** Events for changes of the status that people want to know about. */
export function planStatusEvents(
  { previous, protectedVm }: Pick<Observed, "previous" | "protectedVm">,
  status: ProtectedVmStatus,
): readonly PlannedEvent[] {
  return [
    ...listFaultEvents(previous?.faults ?? [], status.faults ?? []),
    ...listHardwareEvents(previous?.hardwareFaults, status.hardwareFaults),
    ...listLiveEvents(previous?.liveProtection, status.liveProtection),
    ...listSideEvents(previous, status, protectedVm.spec.mode),
    ...listReadyEvents(findIn(previous, "Ready"), findIn(status, "Ready")),
    ...listStalledEvents(findIn(previous, "Stalled"), findIn(status, "Stalled")),
    ...listRecoveryEvents(findIn(previous, "RecoveryPointFresh"), findIn(status, "RecoveryPointFresh")),
  ];
}

const findIn = (status: ProtectedVmStatus | undefined, type: string): Condition | undefined =>
  status?.conditions?.find((condition) => condition.type === type);

function listReadyEvents(before: Condition | undefined, now: Condition | undefined): readonly PlannedEvent[] {
  const reason = now?.reason as ReadyReason | undefined;
  const type = reason === undefined ? undefined : READY_EVENTS[reason];
  const reasonBefore = before?.reason ?? "Creating";
  // A guest that is being made runs alone for a moment.
  const isNews = reasonBefore !== reason && !(reasonBefore === "Creating" && reason === "Unprotected");
  return now !== undefined && type !== undefined && isNews
    ? [{ type, reason: now.reason as EventReason, message: now.message }]
    : [];
}

function listStalledEvents(before: Condition | undefined, now: Condition | undefined): readonly PlannedEvent[] {
  const isNews = before?.reason !== now?.reason || before?.message !== now?.message;
  return now?.status === "True" && isNews
    ? [{ type: "Warning", reason: "Stalled", message: `${now.reason}: ${now.message}` }]
    : [];
}

function listRecoveryEvents(before: Condition | undefined, now: Condition | undefined): readonly PlannedEvent[] {
  if (now === undefined || now.reason === before?.reason) {
    return [];
  }
  const { status, reason, message } = now;
  if (reason === "Superseded") {
    return [{ type: "Warning", reason, message }];
  }
  if (status === "True") {
    return [{ type: "Normal", reason: "RecoveryPointFresh", message }];
  }
  const hasBecomeLate = status === "False" && before?.status === "True";
  return hasBecomeLate ? [{ type: "Warning", reason: "RecoveryPointLate", message: `${reason}: ${message}` }] : [];
}

function listSideEvents(
  previous: ProtectedVmStatus | undefined,
  { lastFailover, primary }: ProtectedVmStatus,
  mode: ProtectedVmSpec["mode"],
): readonly PlannedEvent[] {
  if (lastFailover !== undefined && !isSameJson(lastFailover, previous?.lastFailover)) {
    const message = sayFailover(lastFailover, primary?.node ?? "the standby", mode);
    return [{ type: "Warning", reason: "TookOver", message }];
  }
  const [before, now] = [readText(previous, "primary", "node"), primary?.node];
  const hasMoved = before !== undefined && now !== undefined && before !== now;
  return hasMoved ? [{ type: "Normal", reason: "ChangedSides", message: `the guest runs on ${now} now` }] : [];
}

function sayFailover(
  { durationMs, cause }: NonNullable<ProtectedVmStatus["lastFailover"]>,
  node: string,
  mode: ProtectedVmSpec["mode"],
): string {
  if (boots(mode)) {
    return `${node} boots the guest from its disks: ${cause}`;
  }
  const stood = durationMs === undefined ? "" : `, after the guest stood still for ${durationMs} ms`;
  return `${node} took over${stood}: ${cause}`;
}
