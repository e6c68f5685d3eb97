/** Combined view of a guest: its two sides, their objects, and the state derived from both agents' reports. */
import { isTrue } from "../../../api/conditions.ts";
import type { FaultStatus, ObservedFault } from "../../../api/fault.ts";
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { requestAnnotations } from "../../../api/requests.ts";
import { CREATED_BY_LABEL, OUTDATED_LABEL } from "../../../api/vmi-contract.ts";
import { present } from "../../../lib/assert.ts";
import { isFinal, isTerminating, type ObjectName, type PairReport, type Vmi } from "../objects/cluster-objects.ts";
import { mergeFaults } from "../faults/component-faults.ts";
import { parseNotes, readRecordedTerm, readHeldClaims } from "../objects/guest-notes.ts";
import { sideSuffix, parseSideSuffix } from "../../../api/guest-names.ts";
import { findUnmetSwitchoverCondition } from "../objects/switchover-preconditions.ts";
import { findMaintenance } from "../objects/maintenance.ts";
import {
  isNodeReady,
  isNodeShuttingDown,
  LOSS_GRACE_MS,
  type NodeState,
  readNodeState,
} from "../objects/node-eligibility.ts";
import { readReplicaNodeState, type ReplicaNodeState } from "../objects/drain-taint.ts";
import { listNodeFaults } from "../objects/node-problems.ts";
import type { Observed } from "./plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { listHashedDisks } from "./claim-names.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

export type SideSlot = "first" | "second";

export type PairSide = {
  readonly node: string;
  readonly slot: SideSlot;
  readonly suffix: string;
  /** The disks whose claims have a hash in their names. */
  readonly hashedNames?: GuestNotes["hashedDisks"];
  readonly vmiName: ObjectName;
  readonly vmi: Vmi | undefined;
  readonly report: PairReport | undefined;
  readonly state: ReplicaNodeState;
  /** The guest was first started from this side's volumes. */
  readonly isOrigin: boolean;
  /** The user's claims, by disk, that this side uses although it is not the origin; see claim-holder.ts. */
  readonly heldClaims?: ReadonlyMap<string, string> | undefined;
  /** This side is the adopted VirtualMachine's own instance. */
  readonly isVirtualMachine: boolean;
  /** The agent has stopped reporting, so its last report is stale. */
  readonly isUnresponsive: boolean;
  /** Why this side's QEMU is about to end, as a phrase that follows "the standby". */
  readonly ending?: string | undefined;
  /** A drain is evicting this side's VMI, or its node has KubeVirt's drain taint. */
  readonly isEvacuated: boolean;
  /** A drain marked the VMI for eviction and was then cancelled. */
  readonly isDrainCancelled: boolean;
  /** The instance runs in a launcher pod of an earlier version of KubeVirt. */
  readonly isOutdated: boolean;
};

export type PairView = {
  readonly pair: GuestPair;
  readonly notes: GuestNotes;
  /** The side whose `slot` is `first` comes first. */
  readonly sides: readonly [PairSide, PairSide];
  /** The term of the quorum's record, as last reported; 0 while there is no record. */
  readonly term: number;
  /** The side that reports running the guest. */
  readonly primary: PairSide | undefined;
  readonly standby: PairSide | undefined;
  /** The standby can take over. */
  readonly isInSync: boolean;
  /**
   * The standby is in sync and not `ending`. It then keeps its QEMU for half a minute, but no guest may move there.
   */
  readonly isRedundant: boolean;
  /** The guest has never run on either side. */
  readonly isNew: boolean;
  /** The guest shut itself down, or was stopped. */
  readonly hasShutDown: boolean;
  /** No side reports running the guest, briefly, during a role change or an engine replacement. */
  readonly isInTransition: boolean;
  /** Faults of the guest's components; see component-faults.ts. */
  readonly faults: readonly FaultStatus[];
};

/** The side that runs a guest reports at least once a minute; see side-status.ts. */
export const UNRESPONSIVE_AFTER_MS = 75_000;
/** An older report does not indicate a transition in progress. */
const TRANSITION_REPORT_AGE_MAX_MS = 30_000;
/**
 * After an API server outage, nodes are marked NotReady immediately and all reports are old. Live agents retry every
 * five seconds and report within this time, even on a busy node.
 */
const RECONNECT_GRACE_MS = 20_000;

export function viewPair(observed: Observed, pair: GuestPair): PairView {
  const notes = parseNotes(pair) ?? inferNotes(pair, observed);
  const [one, other] = pair.spec.sides.map((side) => viewSide(observed, { pair, notes, side }));
  const [left, right] = [present(one, "a pair has sides"), present(other, "a pair has two sides")];
  const sides = left.slot === "first" ? ([left, right] as const) : ([right, left] as const);
  const reports = sides.flatMap(({ report }) => (report === undefined ? [] : [report]));
  const term = Math.max(0, ...reports.map((report) => report.term));
  const primary = sides.find((side) => isPrimaryInTerm(side, term));
  const isInSync = reportsInSync(primary);
  const isNew = Math.max(term, readRecordedTerm(notes)) === 0;
  const isStandbyEnding = sides.some((side) => side !== primary && side.ending !== undefined);
  const hasShutDown = primary === undefined && reports.some((report) => provesShutdown(report, pair, term));
  return {
    pair,
    notes,
    sides,
    term,
    primary,
    standby: primary === undefined ? undefined : findStandby(sides, primary, isInSync),
    isInSync,
    isRedundant: isInSync && !isStandbyEnding,
    isNew,
    hasShutDown,
    faults: listFaults(observed, sides),
    isInTransition:
      primary === undefined && !isNew && !hasShutDown && sides.some((side) => isInTransition(side, observed.nowMs)),
  };
}

/** A standby that is powered off on request knows nothing about the owner, and a report from before a start is outdated. */
function provesShutdown(
  { role, term: at, power, node, primaryNode = node }: PairReport,
  { spec }: GuestPair,
  term: number,
): boolean {
  const isOutdated = power !== undefined && spec.power !== undefined && power.cycle !== spec.power.cycle;
  return role === "ended" && at === term && !isOutdated && (power?.state !== "Off" || primaryNode === node);
}

const reportsInSync = (side: PairSide | undefined): boolean => isTrue(side?.report?.conditions, "InSync");

/** Merges the guest's faults. `sides` may be empty. */
export function listFaults(observed: Observed, sides: readonly PairSide[]): readonly FaultStatus[] {
  const { protectedVm, previous, nodes, agents, nowMs } = observed;
  return mergeFaults({
    previous: previous?.faults ?? [],
    sides: sides.map((side) => ({
      node: side.node,
      seen: listReportedFaults(side),
      lostSinceMs: isLost(side, nowMs) ? side.state.unavailableSinceMs : undefined,
      isCordoned: isCordoned(side.state),
      isInMaintenance: isSideInMaintenance(side),
    })),
    isReady: (node) => readNodeState(node, nodes, agents).unavailableSinceMs === undefined,
    limit: protectedVm.spec.failover.isolateAfterFaults,
    clear: protectedVm.metadata.annotations?.[requestAnnotations.clearFaults],
    nowMs,
  });
}

const listReportedFaults = ({ report, isUnresponsive }: PairSide): readonly ObservedFault[] | undefined =>
  report === undefined || isUnresponsive ? undefined : (report.faults ?? []);

/** The last report counts even if the agent is unresponsive, because that does not repair hardware. */
export const listSideHardware = ({ state, report }: PairSide): readonly HardwareFault[] =>
  listNodeFaults(state.node, report?.hardwareFaults);

/** Both sides may claim to be primary: briefly after a takeover, and indefinitely if the former primary is down. */
function isPrimaryInTerm({ report, isUnresponsive, node }: PairSide, term: number): boolean {
  const isPrimary = report?.role === "primary" || report?.role === "released";
  return isPrimary && !isUnresponsive && report.term === term && (report.primaryNode ?? node) === node;
}

/** A standby that the primary is in sync with is alive, regardless of its node's conditions. */
function findStandby(sides: readonly PairSide[], primary: PairSide, isInSync: boolean): PairSide | undefined {
  return sides.find(
    (side) => side !== primary && side.report?.role === "standby" && (isInSync || !side.isUnresponsive),
  );
}

/** True if the side has no running guest and boots it from disk. */
export const isCold = ({ report }: PairSide): boolean => report !== undefined && isColdState(report.state);

/** An engine can examine a side's volumes only through its QEMU. Until then it reports those that its node had before. */
export const hasExaminedVolumes = ({ vmi, report }: PairSide): boolean =>
  vmi?.status?.phase === "Running" &&
  report !== undefined &&
  report.wantedShape === undefined &&
  Date.parse(report.reportedAt) >= Date.parse(vmi.metadata.creationTimestamp ?? "");

/** True if this side's engine is handing the guest over to its peer. */
export const isHandingOver = ({ report }: PairSide): boolean => report?.state === "handingOver";

/**
 * True during a switchover, which needs both sides. A primary that dies meanwhile blocks nothing: either its peer takes
 * over in a later term or it becomes unresponsive, and in both cases it stops counting as primary.
 */
export const isSwitchingOver = ({ primary }: PairView): boolean => primary !== undefined && isHandingOver(primary);

export const reportsTakeover = ({ report, isUnresponsive }: PairSide): boolean =>
  !isUnresponsive && (report?.state === "asking" || report?.state === "activating");

/**
 * True if the standby may have the only copy of the VM's memory, or run the VM already. A dead primary's last report still says that
 * it is in sync, and its node stays Ready for a while. So any other sign of a failover counts.
 */
export function mayBeFailingOver({ primary, sides, isInSync }: PairView): boolean {
  return primary === undefined
    ? sides.some(reportsTakeover)
    : isInSync && (sides.some(reportsTakeover) || seemsDead(primary));
}

/** A report from after the node's loss shows that only its kubelet is gone. */
function seemsDead({ vmi, report, state: { node, unavailableSinceMs = 0 } }: PairSide): boolean {
  const isSilent = !isNodeReady(node) && Date.parse(report?.reportedAt ?? "") <= unavailableSinceMs;
  return isSilent || (vmi !== undefined && isFinal(vmi));
}

/**
 * True if the current standby is in sync. After a side is replaced, the primary's last report still describes the
 * former standby, as does the next one if the agent writes it before its engine is updated.
 */
export const isCurrentStandbyInSync = ({ isInSync, primary, standby, pair }: PairView): boolean =>
  isInSync && standby !== undefined && (primary?.report?.observedGeneration ?? 0) >= (pair.metadata.generation ?? 0);

export const isColdState = (state: string): boolean => state === "coldWaiting" || state === "booting";

/** A side that needs another QEMU runs nothing. */
function isInTransition({ report, node }: PairSide, nowMs: number): boolean {
  if (report === undefined || elapsedSince(Date.parse(report.reportedAt), nowMs) > TRANSITION_REPORT_AGE_MAX_MS) {
    return false;
  }
  const { role, state, primaryNode, wantedShape } = report;
  const isBeingReplaced = role === "starting" && primaryNode === node && wantedShape === undefined;
  // After a hand-over the VM runs before its engine has read the record of the new term.
  const isHandedOver = state === "alone" && primaryNode !== undefined && primaryNode !== node;
  return isBeingReplaced || isHandedOver || state === "activating" || role === "fenced";
}

type SideInput = {
  readonly pair: GuestPair;
  readonly notes: GuestNotes;
  readonly side: GuestPair["spec"]["sides"][number];
};

function viewSide(observed: Observed, { pair, notes, side: { node, vmi: vmiName } }: SideInput): PairSide {
  const { protectedVm, scheduling, nowMs } = observed;
  const state = readReplicaNodeState(node, observed, scheduling);
  const report = pair.status?.sides?.find((each) => each.node === node);
  const reportAgeMs = report === undefined ? 0 : elapsedSince(Date.parse(report.reportedAt), nowMs);
  const isOrigin = notes.origin === node;
  const vmi = observed.findVmi(vmiName);
  return {
    node,
    slot: notes.first === node ? "first" : "second",
    suffix: suffixOf(protectedVm, node, vmiName),
    hashedNames: listHashedDisks(observed, notes),
    vmiName,
    ...viewInstance(observed, { vmi, state, drained: notes.drained }),
    ending: explainEnding(observed, vmi, state),
    report,
    state,
    isOrigin,
    heldClaims: readHeldClaims(notes, vmiName.name),
    isVirtualMachine: isOrigin && protectedVm.spec.virtualMachineRef !== undefined,
    isUnresponsive: isUnavailableFor(state, nowMs, RECONNECT_GRACE_MS) && reportAgeMs > UNRESPONSIVE_AFTER_MS,
  };
}

/** Neither a node's shutdown nor the deletion of a pod deletes the VMI. */
function explainEnding({ launchers }: Observed, vmi: Vmi | undefined, { node }: NodeState): string | undefined {
  if (isNodeShuttingDown(node)) {
    return "ends, because its node is shutting down";
  }
  if (vmi === undefined) {
    return undefined;
  }
  const pods = launchers.filter(({ metadata }) => metadata.labels?.[CREATED_BY_LABEL] === vmi.metadata.uid);
  return isTerminating(vmi) || (pods.length > 0 && pods.every(isTerminating)) ? "is being deleted" : undefined;
}

/** Views a replica that is about to become a side. A report of its node still describes the present one. */
export function viewFutureSide(
  observed: Observed,
  { pair, notes }: PairView,
  { node, vmi, isOrigin }: { readonly node: string; readonly vmi: ObjectName; readonly isOrigin: boolean },
): PairSide {
  const side = { node, vmi, links: [] };
  return viewSide(observed, { pair, notes: { ...notes, origin: isOrigin ? node : undefined }, side });
}

/** The instance's name has the suffix that the side was created with, also after a restore that has changed the uid. */
function suffixOf({ metadata, spec }: Observed["protectedVm"], node: string, { name }: ObjectName): string {
  const named = name === spec.virtualMachineRef?.name ? undefined : parseSideSuffix(name);
  return named ?? sideSuffix(metadata.uid ?? "", node);
}

type Instance = Pick<PairSide, "vmi" | "isEvacuated" | "isDrainCancelled" | "isOutdated">;

type InstanceInput = {
  readonly vmi: Vmi | undefined;
  readonly state: ReplicaNodeState;
  readonly drained: GuestNotes["drained"];
};

function viewInstance({ settings }: Observed<"settings">, { vmi, state, drained = [] }: InstanceInput): Instance {
  const isOutdated = vmi?.metadata.labels?.[OUTDATED_LABEL] !== undefined;
  if (vmi === undefined || !isMarkedForEviction(vmi) || isCordoned(state)) {
    return { vmi, isEvacuated: isEvicted(vmi, state), isDrainCancelled: false, isOutdated };
  }
  const isDrainCancelled = drained.includes(vmi.metadata.uid ?? "");
  const isRenewed = isOutdated && settings.renewsLaunchers;
  return { vmi, isEvacuated: !isDrainCancelled && !isRenewed, isDrainCancelled, isOutdated };
}

const isMarkedForEviction = (vmi: Vmi | undefined): boolean => (vmi?.status?.evacuationNodeName ?? "") !== "";

export const isEvicted = (vmi: Vmi | undefined, state: ReplicaNodeState): boolean =>
  vmi !== undefined && (isMarkedForEviction(vmi) || state.isDrainTainted);

/** Lists the UIDs of VMIs that a drain has marked for eviction. Deleted VMIs are dropped at the next change. */
export function listDrained({ sides, notes }: PairView): GuestNotes["drained"] {
  const recorded = notes.drained ?? [];
  const instances = sides.flatMap(({ vmi, state }) => {
    const uid = vmi?.metadata.uid ?? "";
    const isDrained = isMarkedForEviction(vmi) && (isCordoned(state) || recorded.includes(uid));
    return vmi === undefined ? [] : [{ uid, isDrained }];
  });
  const isSame = instances.every(({ uid, isDrained }) => isDrained === recorded.includes(uid));
  const uids = instances.filter(({ isDrained }) => isDrained).map(({ uid }) => uid);
  return isSame ? notes.drained : uids;
}

/**
 * Distinguishes a drain from KubeVirt's eviction of outdated launchers, which hits both sides at once. Those are
 * replaced one by one.
 */
export const isCordoned = ({ node, isDrainTainted }: ReplicaNodeState): boolean =>
  node?.spec?.unschedulable === true || isDrainTainted;

/**
 * If the notes are missing, the guest keeps its sides. The operator lists the first side first, in the VM's namespace.
 */
function inferNotes({ spec }: GuestPair, { protectedVm }: Observed<"protectedVm">): GuestNotes {
  const { namespace } = protectedVm.metadata;
  const first = spec.sides.find(({ vmi }) => vmi.namespace === namespace) ?? spec.sides[0];
  const node = present(first, "a pair has sides").node;
  return { first: node, origin: node, machine: {} };
}

export const isSideInMaintenance = ({ state }: PairSide): boolean => findMaintenance(state.node) !== undefined;

/** The node or its agent has been unavailable for longer than a restart takes. */
export const isLost = ({ state }: PairSide, nowMs: number): boolean => isUnavailableFor(state, nowMs, LOSS_GRACE_MS);

/** On a Ready node a future time is the end of the agent's termination grace period. Otherwise it comes from a wrong clock. */
export const isUnavailableFor = ({ node, unavailableSinceMs }: NodeState, nowMs: number, ms: number): boolean =>
  unavailableSinceMs !== undefined &&
  (isNodeReady(node) ? nowMs - unavailableSinceMs : elapsedSince(unavailableSinceMs, nowMs)) >= ms;

/** Finds what blocks a switchover to a standby that is in sync. */
export const findSwitchoverBlocker = (view: PairView): string | undefined =>
  view.primary && findUnmetSwitchoverCondition(view.primary.report, peerOf(view, view.primary).report);

export const peerOf = ({ sides: [first, second] }: PairView, side: PairSide): PairSide =>
  side.node === first.node ? second : first;
