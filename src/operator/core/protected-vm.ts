/**
 * What to do for a ProtectedVM: what is seen in, actions, status and events out. The same plan for a new guest, one that lost a
 * node and one that is about to end; an operator that starts anew in the middle of anything makes the same plan again.
 *
 *   no pair --a placement--> pair --agents ask for instances--> Creating --> Synchronising --> Protected
 *                             |                                                 ^      |
 *                             |                                                 +------+ a side is lost, or moves
 *                             +--deletion--> (handed back, released) --> nothing left
 *
 * A VirtualMachine that runs migrates into its pair first; see live-protection/core/plan/migration-plan.ts.
 *
 * A failover needs none of this: agents and quorum see to it, and here it is only reported. What the operator does is give
 * them the places to work in: two nodes, two sets of volumes, two instances, and new ones when they are gone.
 */
import { type ObjectMeta } from "../../api/object-meta.ts";
import { type ClusterNode, isGoing, type Vmi } from "../../cluster/core/objects/cluster-objects.ts";
import { findFreePort, isFree } from "../../cluster/core/objects/engine-ports.ts";
import {
  findStranger,
  isReserved,
  mayHaveGuest,
  mayRestart,
  planAdoption,
  sayRestart,
} from "../../cluster/core/sides/adoption.ts";
import { type PartialPlan, planCreation, planUnprotectable } from "./creation.ts";
import {
  findAnySource,
  findSource,
  type GuestSource,
  type SourceChoice,
} from "../../cluster/core/guest/guest-source.ts";
import { hasJustLostPair, isPairLost, sayPairLost } from "../../cluster/core/guest/lost-pair.ts";
import { isAilingSide, isStandbyShunned, listAilingNodes } from "../../cluster/core/pair/degraded-nodes.ts";
import { findWhyToFollow, type Group, listNodesBeside, viewGroup } from "../../cluster/core/pair/guest-group.ts";
import { pinRunningMachine } from "../../cluster/core/guest/running-twin.ts";
import { planMigration } from "../../live-protection/core/plan/migration-plan.ts";
import { hasArrived, type Migration, viewMigration } from "../../live-protection/core/plan/migration-view.ts";
import { planDrainCancelled } from "../../cluster/core/sides/cancelled-drain.ts";
import { planMarks } from "../../cluster/core/sides/object-labels.ts";
import { findMisplacement, type Misplacement } from "../../cluster/core/pair/misplacement.ts";
import { LOSS_GRACE_MS } from "../../cluster/core/objects/node-fitness.ts";
import { noWork, planWork, type Work } from "../../cluster/core/pair/planned-work.ts";
import { type Leaving, planRoles } from "../../cluster/core/pair/pair-roles.ts";
import {
  encodePair,
  findReplaceable,
  isApplied,
  ownPort,
  type Replacement,
  type Subject,
} from "../../cluster/core/pair/pair-spec.ts";
import {
  isCopyWhole,
  isLost,
  isMaintained,
  isUnderWay,
  listFaults,
  type PairView,
  peerOf,
  type PairSide,
  viewPair,
} from "../../cluster/core/guest/pair-view.ts";
import { findIsolation } from "../../cluster/core/faults/component-faults.ts";
import { planClear, sayIsolated } from "./fault-report.ts";
import { planClaimNotes } from "../../cluster/core/sides/owner-volumes.ts";
import { planGivingUp } from "../../cluster/core/sides/rebound-volume.ts";
import { decideReplacement, sayPairUnknown } from "../../cluster/core/pair/placement.ts";
import { encodePlacementInput, ruleOf } from "../../cluster/core/pair/placement-input.ts";
import { isMeant } from "../../cluster/core/objects/placement-rule.ts";
import { planRecovery } from "../../recovery/core/plan/plan-recovery.ts";
import { planReturnHome, type ReturnPlan } from "../../recovery/core/plan/plan-return.ts";
import { planDeletion, FINALIZER } from "../../cluster/core/sides/protected-vm-deletion.ts";
import {
  type Action,
  deleteInstance,
  type DesiredPair,
  limitActions,
  type Observed,
  type Plan,
  type PlannedEvent,
} from "../../cluster/core/guest/plan-types.ts";
import { reportRecovery } from "../../recovery/core/plan/recovery-report.ts";
import { type Findings, planStatus, planStatusEvents } from "./protected-vm-status.ts";
import { mayLoseStandby, planSideInstance } from "../../cluster/core/sides/side-instance.ts";
import { type SidePlan } from "../../cluster/core/sides/side-template.ts";
import {
  chooseReplacementNamespace,
  type NamespaceMove,
  planNamespaceMove,
} from "../../cluster/core/sides/namespace-move.ts";
import { planThaw } from "../../cluster/core/sides/thaw.ts";
import { type GuestIdentity } from "../../cluster/core/guest/twin-template.ts";
import { planVolumeGarbage } from "../../cluster/core/sides/volumes.ts";
import { encodeId, findRestoredSeries, findVmId, ID_ANNOTATION } from "../../cluster/core/objects/vm-identity.ts";
import { findOutdatedRecord } from "../../cluster/core/sides/last-copy.ts";
import { findGenerationConflict } from "../../cluster/core/guest/replica-conflict.ts";
import { findIdentityConflict, planRestore } from "./restore.ts";
import { findNetworkProblem } from "../../cluster/core/guest/guest-networks.ts";

/** A condition that changes only with time is checked again after this interval. */
const RECHECK_MS = 5_000;
const TURN_RECHECK_MS = 1_000;
const STALLED_RECHECK_MS = 30_000;

export function planProtectedVm(observed: Observed): Plan {
  const view = observed.pair === undefined ? undefined : viewPair(observed, observed.pair);
  const restore = planRestore(observed, identify(observed), view);
  if (restore !== undefined) {
    // The pair's reports are left out, because they may be those of the backup.
    const findings = { guest: observed.guest, view: undefined, faults: [], ...restore.findings };
    return conclude(observed, restore.actions, findings, restore.events);
  }
  const migration = view && viewMigration(view);
  return migration === undefined || hasArrived(migration)
    ? planGuest(observed, view)
    : planMigrating(observed, migration);
}

/** Until its guest has arrived the pair says nothing of roles, terms and faults: the status is that of a guest that is being made. */
function planMigrating(observed: Observed, migration: Migration): Plan {
  const identity = identify(observed);
  const choice = findSource(observed);
  const source = choice.tag === "found" ? pinRunningMachine(choice.source, migration.view.notes.running) : undefined;
  const { actions, findings, events } = planMigration({ observed, identity, migration }, source);
  const says = `waiting for ${findings.waitsFor ?? "the end of the migration"}`;
  const deleting = isGoing(observed.protectedVm) ? says : undefined;
  const all = { guest: identity.guest, view: undefined, faults: listFaults(observed, []), deleting, ...findings };
  const plan = conclude(observed, [...planFinalizer(observed.protectedVm.metadata, identity), ...actions], all, events);
  return { ...plan, recheckAfterMs: findEarlier(plan.recheckAfterMs, RECHECK_MS) };
}

function planGuest(observed: Observed, view: PairView | undefined): Plan {
  const { metadata } = observed.protectedVm;
  const identity = identify(observed);
  const subjectOf = (source: GuestSource): Subject => ({
    observed,
    source: pinRunningMachine(source, view?.notes.running),
    identity,
  });
  const faults = view?.faults ?? listFaults(observed, []);
  const finalizer = planFinalizer(metadata, identity);
  const recovery = planRecovery(observed, identity);
  if (recovery !== undefined) {
    const findings = { guest: identity.guest, view, faults, ...recovery.findings };
    return conclude(observed, [...finalizer, ...recovery.actions], findings, recovery.events);
  }
  const back = planReturnHome(observed, view);
  if (isToEnd(observed, back)) {
    const known = findAnySource(observed);
    return planEnd(observed, view, known.tag === "found" ? subjectOf(known.source) : undefined);
  }
  const choice = findLostPair(observed, identity.guest) ?? findSource(observed);
  const base = { guest: identity.guest, view, faults };
  if (choice.tag === "stalled") {
    const plan = planStalled(observed, identity, { reason: choice.reason, message: choice.message });
    return concludeWithReturn(observed, { ...plan, findings: { ...base, ...plan.findings } }, back);
  }
  const subject = subjectOf(choice.source);
  const plan = view === undefined ? planCreation(subject) : planPaired(subject, view);
  const warning = findNetworkProblem(observed, choice.source.spec);
  const [actions, findings] = [[...finalizer, ...plan.actions], { ...base, ...plan.findings, warning }];
  return concludeWithReturn(observed, { actions, findings, events: plan.events }, back);
}

function planStalled(
  observed: Observed,
  identity: GuestIdentity,
  stalled: NonNullable<Findings["stalled"]>,
): PartialPlan {
  const known = findAnySource(observed);
  return stalled.reason === "NotProtectable" && observed.pair === undefined && known.tag === "found"
    ? planUnprotectable({ observed, source: known.source, identity }, stalled)
    : { actions: [], findings: { stalled }, events: [] };
}

/** A deletion goes by the status, so it also waits until that says how a return has ended. */
function isToEnd({ protectedVm, previous }: Observed, back: ReturnPlan | undefined): boolean {
  const isHeld =
    back !== undefined &&
    (back.holdsDeletion || back.findings.recovery.return?.phase !== previous?.recovery?.return?.phase);
  return protectedVm.metadata.deletionTimestamp !== undefined && !isHeld;
}

/** The vault is asked last, because it may keep the operator waiting. */
function concludeWithReturn(
  observed: Observed,
  { actions, findings, events }: Pick<Plan, "actions" | "events"> & { readonly findings: Findings },
  back: ReturnPlan | undefined,
): Plan {
  if (back === undefined) {
    return conclude(observed, actions, findings, events);
  }
  const isHeld = observed.protectedVm.metadata.deletionTimestamp !== undefined;
  const deleting = isHeld ? { deleting: "waiting for the vault to call the guest's return off" } : {};
  const all = { ...findings, ...back.findings, ...deleting };
  const plan = conclude(observed, [...actions, ...back.actions], all, [...events, ...back.events]);
  return { ...plan, recheckAfterMs: findEarlier(plan.recheckAfterMs, back.recheckAfterMs) };
}

/** The operator itself gives up the pair of a reserved VirtualMachine, which has never run; see rebound-volume.ts. */
function findLostPair(observed: Observed, guest: string): SourceChoice | undefined {
  const isGone = isPairLost(observed, guest) || hasJustLostPair(observed, guest);
  return isGone && !isReserved(observed) ? { tag: "stalled", ...sayPairLost(observed, guest) } : undefined;
}

/** No finalizer can be added to an object that is being deleted. */
function planFinalizer(metadata: ObjectMeta, { uid }: GuestIdentity): readonly Action[] {
  const { finalizers = [], annotations = {}, deletionTimestamp } = metadata;
  const id = encodeId(metadata, uid);
  const isDone = finalizers.includes(FINALIZER) && annotations[ID_ANNOTATION] === id;
  return isDone || deletionTimestamp !== undefined
    ? []
    : [{ tag: "applyFinalizer", annotations: { [ID_ANNOTATION]: id } }];
}

/** A ProtectedVM that an API server gave out has a name, a namespace and a uid. */
function identify({ protectedVm: { metadata }, pair, guest }: Observed): GuestIdentity {
  const { name, namespace = "", uid: objectUid = "" } = metadata;
  const uid = findVmId(pair, metadata) ?? objectUid;
  return { name, namespace, uid, objectUid, guest, series: findRestoredSeries(pair, metadata) };
}

function conclude(
  observed: Observed,
  actions: readonly Action[],
  findings: Findings,
  events: readonly PlannedEvent[] = [],
): Plan {
  const recovery = reportRecovery(observed, findings.view);
  const status = planStatus(observed, findings, recovery);
  const clear = planClear(observed, findings.faults);
  return {
    actions: limitActions([...clear.actions, ...actions]),
    status,
    events: [...clear.events, ...events],
    changes: planStatusEvents(observed, status),
    recheckAfterMs: findEarlier(decideRecheck(findings), recovery?.settlesInMs),
  };
}

const findEarlier = (one: number | undefined, other: number | undefined): number | undefined =>
  one === undefined || other === undefined ? (one ?? other) : Math.min(one, other);

function decideRecheck({ settlesInMs, ...findings }: Findings): number | undefined {
  return settlesInMs ?? decideUsualRecheck(findings);
}

function decideUsualRecheck(findings: Omit<Findings, "settlesInMs">): number | undefined {
  const { stalled, waitsFor, moving, work, deleting, view, faults } = findings;
  if (stalled !== undefined) {
    return STALLED_RECHECK_MS;
  }
  if (work !== undefined) {
    return TURN_RECHECK_MS;
  }
  const isWaiting = [waitsFor, moving, deleting, findings.deferred].some((each) => each !== undefined);
  const isAway = view?.sides.some(({ state }) => state.awaySinceMs !== undefined) === true;
  if (isWaiting || isAway || view?.isBetween === true) {
    return RECHECK_MS;
  }
  // If a node has no side any more, nothing else would tell that it is back.
  return faults.some(({ repairedAt }) => repairedAt === undefined) ? STALLED_RECHECK_MS : undefined;
}

function planPaired(subject: Subject, view: PairView): PartialPlan {
  const givingUp = planGivingUp(subject, view);
  if (givingUp !== undefined) {
    return { actions: givingUp.actions, findings: { waitsFor: givingUp.waitsFor }, events: [] };
  }
  // A VM in conflict keeps its standby, because it may be the right one.
  const plan = planUpkeep(subject, view);
  const stalled = findIdentityConflict(subject.observed) ?? findGenerationConflict(view);
  if (stalled === undefined) {
    return plan;
  }
  const ready = { status: "False", reason: "Stalled", message: stalled.message } as const;
  return { ...plan, findings: { ...plan.findings, stalled, ready } };
}

/** With `handBackTo` the pair is kept only until the guest runs on that node. */
function planUpkeep(subject: Subject, view: PairView, handBackTo?: string): PartialPlan {
  const { observed } = subject;
  const { work, replacement, leaves, move } = handBackTo === undefined ? planMoves(subject, view) : noMoves;
  const rolePlan = planRoles(observed, view, { handBackTo, leaves });
  const renewal = planRenewal(work);
  const thaw = planThaw(view, observed.nowMs);
  const kept = view.sides.filter(({ node }) => node !== replacement?.lost.node);
  const claims = planClaimNotes(subject, view, kept);
  const desired = encodePair(subject, view, {
    rolePlan,
    intent: "Protect",
    replacement,
    moved: move.moved,
    work,
    claims,
  });
  const sides = kept.filter(({ node }) => node !== move.retiredNode).map((side) => planSide(subject, view, side));
  const trouble = sides.find((side) => side.trouble !== undefined)?.trouble;
  const missing = (): Findings["stalled"] =>
    isUnderWay(view)
      ? undefined
      : (findIsolatedSide(subject, view, replacement) ?? findMissingNode(subject, view, replacement));
  const stalled = trouble ?? missing();
  return {
    actions: [
      ...rolePlan.actions, // First: a request that was answered must not be taken for a new one.
      ...planCopyGarbage(subject, view, desired),
      ...(isApplied(view.pair, desired) ? [] : [{ tag: "applyPair", pair: desired } as const]),
      ...sides.flatMap(({ actions }) => actions),
      ...kept.flatMap((side) => [...planMarks(subject, side), ...planDrainCancelled(side)]),
      ...renewal.actions,
      ...planLeftovers(subject, view, desired, move),
      ...thaw.actions,
      ...listMoveActions(work, move), // Last, because a quota may refuse them.
    ],
    findings: {
      stalled,
      waitsFor: sides.find(({ waitsFor }) => waitsFor !== undefined)?.waitsFor,
      moving: rolePlan.says,
      work: work.says,
      deferred: move.deferred,
    },
    events: [
      ...rolePlan.events,
      ...(replacement === undefined ? [] : [sayReplacement(replacement)]),
      ...renewal.events,
      ...thaw.events,
    ],
  };
}

function planSide(subject: Subject, view: PairView, side: PairSide): SidePlan {
  const { observed, source, identity } = subject;
  const stranger = side.isVirtualMachine ? findStranger(observed, source, identity.guest) : undefined;
  return stranger === undefined ? planSideInstance(subject, view, side) : planRestart(subject, view, stranger);
}

/**
 * A VirtualMachine that still runs as it did before it was adopted is prepared, then ended; KubeVirt starts it again for us. It may
 * also have been started since, by what KubeVirt had read of it before: nobody has been asked about that one's end yet.
 * After a migration nobody is asked: such an instance is the dead source, or a second guest on old disks.
 */
function planRestart(subject: Subject, view: PairView, stranger: Vmi): SidePlan {
  const preparation = planAdoption(subject, view);
  if (view.notes.running !== undefined) {
    const ends = isGoing(stranger) ? [] : [deleteInstance(stranger, "the guest has migrated to its other side")];
    return {
      actions: [...preparation, ...ends],
      waitsFor: `the end of ${stranger.metadata.name}, which the guest has left`,
    };
  }
  const waitsFor = `the end of ${stranger.metadata.name}, which is restarted once`;
  if (preparation.length > 0 || isGoing(stranger)) {
    return { actions: preparation, waitsFor };
  }
  const hasGuest = mayHaveGuest(stranger);
  if (hasGuest && !mayRestart(subject.observed)) {
    return { actions: [], waitsFor, trouble: sayRestart(stranger) };
  }
  // An instance without a guest may get one at this moment. Then its version is another one, and it is not deleted.
  const version = hasGuest ? undefined : stranger.metadata.resourceVersion;
  return { actions: [deleteInstance(stranger, "it is restarted once, with Twinrun's hook", version)], waitsFor };
}

type Moves = {
  readonly work: Work;
  readonly replacement: Replacement | undefined;
  readonly leaves: Leaving | undefined;
  readonly move: NamespaceMove;
};
const noMoves: Moves = { work: noWork, replacement: undefined, leaves: undefined, move: {} };

function planMoves(subject: Subject, view: PairView): Moves {
  // A replica that is replaced loses its volumes, which may be the newer ones.
  if (findGenerationConflict(view) !== undefined || findOutdatedRecord(view) !== undefined) {
    return noMoves;
  }
  const { observed } = subject;
  const group = viewGroup(observed);
  const misplaced = findMisplacement(observed, view, group);
  const move = planNamespaceMove(subject, view);
  const substitute = findSubstitute(subject, view, misplaced);
  const work = planWork(observed, view, { substitute, misplaced, move: move.wish });
  const replacement = findReplacement(subject, view, work);
  return {
    work,
    replacement,
    move: replacement === undefined ? move : {},
    leaves: findWhyToLeave(observed, work, group, view),
  };
}

function listMoveActions({ wish }: Work, { actions = [] }: NamespaceMove): readonly Action[] {
  if (wish === undefined) {
    return actions;
  }
  return wish.tag === "prepare" ? wish.actions : [];
}

/** Comes before the pair leaves the shared namespace, because nothing shows afterwards that there are copies. */
function planCopyGarbage({ identity }: Subject, { pair }: PairView, desired: DesiredPair): readonly Action[] {
  const isShared = ({ spec }: DesiredPair): boolean =>
    spec.sides.some(({ vmi }) => vmi.namespace !== identity.namespace);
  return isShared(pair) && !isShared(desired) ? [{ tag: "deleteCopies", guest: identity.guest }] : [];
}

/** A group changes sides at once; planned work waits for its turn. */
function findWhyToLeave(
  observed: Observed,
  { wish }: Work,
  group: Group | undefined,
  view: PairView,
): Leaving | undefined {
  const follows = isStandbyShunned(observed, view) ? undefined : findWhyToFollow(group, view);
  if (follows !== undefined) {
    return { why: follows, reason: "Following" };
  }
  return wish?.tag === "leave" ? { why: wish.why, reason: "Evacuating" } : undefined;
}

function planRenewal({ wish }: Work): {
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
} {
  if (wish?.tag !== "renew") {
    return { actions: [], events: [] };
  }
  const message = `${wish.why}: it is made anew, and copied to`;
  return { actions: [deleteInstance(wish.vmi, wish.why)], events: [{ type: "Normal", reason: "Renewing", message }] };
}

/** Finds a node for the side that is on a node in maintenance, or is not where it is wanted. */
function findSubstitute(
  subject: Subject,
  view: PairView,
  misplaced: Misplacement | undefined,
): ClusterNode | undefined {
  const isWanted = misplaced !== undefined && !view.sides.some(isMaintained);
  if (isWanted && misplaced.side === "primary" && view.primary?.isVirtualMachine === false) {
    return findPlaceFor(subject, view, view.primary)?.node; // The side moves once it has become the standby.
  }
  return findOtherPlace(subject, view, isWanted ? (): boolean => misplaced.side === "standby" : isMaintained)?.node;
}

const findReplacement = (subject: Subject, view: PairView, { wish }: Work): Replacement | undefined =>
  findOtherPlace(subject, view, (side) => wish?.tag === "giveUp" || isGivenUp(subject.observed, view, side)) ??
  findSounderPlace(subject, view);

/** A standby that is not in sync has to be copied to anyway, and on a node that predicts a failure it may never start. */
function findSounderPlace(subject: Subject, view: PairView): Replacement | undefined {
  const { observed } = subject;
  const lost = findReplaceable(view, (side) => !view.isInSync && isAilingSide(observed, side));
  return lost && findPlaceWithout(subject, view, lost, listAilingNodes(observed, view));
}

function findOtherPlace(
  subject: Subject,
  view: PairView,
  isToGo: (side: PairSide) => boolean,
): Replacement | undefined {
  const lost = findReplaceable(view, isToGo);
  return lost === undefined ? undefined : findPlaceFor(subject, view, lost);
}

/** A standby on a node that ails is better than none. */
function findPlaceFor(subject: Subject, view: PairView, lost: PairSide): Replacement | undefined {
  const ailing = listAilingNodes(subject.observed, view);
  const sound = ailing.length === 0 ? undefined : findPlaceWithout(subject, view, lost, ailing);
  return sound ?? findPlaceWithout(subject, view, lost, []);
}

function findPlaceWithout(
  subject: Subject,
  view: PairView,
  lost: PairSide,
  shunned: readonly string[],
): Replacement | undefined {
  const { observed } = subject;
  if (observed.protectedVm.spec.failover.reprotect === "Manual") {
    return undefined;
  }
  const places = { lost: lost.node, stays: peerOf(view, lost).node };
  const group = viewGroup(observed);
  const beside = listNodesBeside(group, subject.identity.guest, places);
  const input = encodePlacementInput(subject, {
    faults: view.faults,
    current: undefined,
    unreachable: new Map(),
    group: group && beside && { name: group.name, nodes: beside, first: "" },
    fullLinks: new Map(),
  });
  const node = decideReplacement(input, places, view.notes.machine, shunned);
  const port = node === undefined ? undefined : findPort(observed, ownPort(view), [places.stays, node.metadata.name]);
  const namespace = chooseReplacementNamespace(subject, view, lost);
  return node === undefined || port === undefined ? undefined : { lost, node, port, namespace };
}

/**
 * Prefers the guest's own port if it is free. The peer is new to the guest's engines in any case, so another port costs
 * nothing.
 */
function findPort({ settings, usedPorts }: Observed, own: number, nodes: readonly string[]): number | undefined {
  return isFree(own, usedPorts, nodes) ? own : findFreePort(settings.ports, usedPorts, nodes);
}

/** A side that is in sync is there, whatever its node's conditions say. */
function isGivenUp(observed: Observed, view: PairView, side: PairSide): boolean {
  const find = (name: string): ClusterNode | undefined => observed.nodes.find(({ metadata }) => metadata.name === name);
  const place = { name: side.node, node: find(side.node) };
  const isElsewhere = !isMeant(ruleOf(observed), place, find(peerOf(view, side).node)) && mayLoseStandby(view);
  const isFaulty = findIsolation(view.faults, side.node) !== undefined;
  const isUnfit = isLost(side, observed.nowMs) || isFaulty || isMaintained(side);
  return isElsewhere || (!view.isInSync && isUnfit);
}

function sayReplacement({ lost, node }: Replacement): PlannedEvent {
  const message = `${node.metadata.name} takes the place of ${lost.node}`;
  return { type: "Normal", reason: "Reprotecting", message };
}

/** Finds a side whose node is isolated while no other node can take its place. */
function findIsolatedSide(
  { observed }: Subject,
  view: PairView,
  replacement: Replacement | undefined,
): Findings["stalled"] {
  const { primary, isInSync, faults } = view;
  if (primary === undefined || isInSync || replacement !== undefined) {
    return undefined;
  }
  const isolation = findIsolation(faults, peerOf(view, primary).node);
  return isolation && { reason: "Isolated", message: sayIsolated(isolation, observed.protectedVm) };
}

/** Finds a lost side that no other node can replace: a person has to bring its node back, or add another one. */
function findMissingNode(
  { observed }: Subject,
  view: PairView,
  replacement: Replacement | undefined,
): Findings["stalled"] {
  const { primary, isInSync, hasEnded } = view;
  const rule = ruleOf(observed);
  if (rule.tag === "unknown") {
    return sayPairUnknown(rule.pair);
  }
  if (replacement !== undefined || isInSync || hasEnded) {
    return undefined;
  }
  const waiting = primary === undefined ? view.sides : [peerOf(view, primary)];
  // If a person took the node out of service, that person knows when it comes back.
  const lost = waiting.filter((side) => isLost(side, observed.nowMs) && !isMaintained(side));
  if (lost.length === 0 || lost.length < waiting.length) {
    return undefined;
  }
  const says = lost.map(({ node, state }) => `${node}: ${state.obstacle ?? "away"}`).join("; ");
  // No side is replaced while the guest waits to move back.
  const isFixed = rule.tag === "nodes" || isGoing(observed.protectedVm);
  const remedy = isFixed ? "bring it back" : "bring it back, or let another node have the labels";
  const message = `away for more than ${LOSS_GRACE_MS / 1000} s: ${says}; ${remedy}`;
  return { reason: "NodesMissing", message };
}

/** Removes objects of sides that the pair does not have any more. Volumes are removed last, when both sides are whole. */
function planLeftovers(
  { observed, source, identity }: Subject,
  view: PairView,
  desired: DesiredPair,
  { successor }: NamespaceMove,
): readonly Action[] {
  const successors = successor === undefined ? [] : [successor];
  const nodes = desired.spec.sides.map(({ node }) => node);
  const names = [...desired.spec.sides.map(({ vmi }) => vmi), ...successors.map(({ vmiName }) => vmiName)].map(
    ({ namespace, name }) => `${namespace}/${name}`,
  );
  const instances = observed.vmis.filter(
    (vmi) => !names.includes(`${vmi.metadata.namespace ?? ""}/${vmi.metadata.name}`) && isOurs(vmi, source, identity),
  );
  const reports = (view.pair.status?.sides ?? []).map(({ node }) => node).filter((node) => !nodes.includes(node));
  const isWhole = isCopyWhole(view) && view.sides.every(({ node }) => nodes.includes(node));
  return [
    ...(reports.length === 0 ? [] : [{ tag: "forgetReports", nodes: reports } as const]),
    ...instances
      .filter(({ metadata }) => metadata.deletionTimestamp === undefined)
      .map((vmi) => deleteInstance(vmi, "its node has no side of the guest any more")),
    ...(isWhole ? planVolumeGarbage(observed, [...view.sides, ...successors]) : []),
  ];
}

const isOurs = ({ metadata }: Vmi, { virtualMachine }: GuestSource, { namespace, guest }: GuestIdentity): boolean =>
  metadata.labels?.["twinrun.dev/guest"] === guest &&
  !(metadata.name === virtualMachine?.metadata.name && metadata.namespace === namespace);

/** What keeps the guest from moving back keeps the deletion waiting. A guest that rests waits for nothing but its start. */
function sayHandBack(
  says: string,
  view: PairView,
  { stalled, waitsFor }: PartialPlan["findings"],
): Pick<Findings, "stalled" | "deleting"> {
  return { stalled, deleting: waitsFor === undefined || view.hasEnded ? says : `${says} (waiting for ${waitsFor})` };
}

/** `subject` is undefined when there is nothing any more that the guest could be made from. */
function planEnd(observed: Observed, view: PairView | undefined, subject: Subject | undefined): Plan {
  const { guest } = identify(observed);
  const step = planDeletion(observed, guest, view, subject);
  const findings = { guest, view, faults: view?.faults ?? listFaults(observed, []), deleting: step.says };
  if (step.tag === "remove") {
    return conclude(observed, step.actions, { ...findings, stalled: step.stalled }, step.events);
  }
  if (view === undefined || subject === undefined) {
    return conclude(observed, [], findings);
  }
  if (step.tag === "handBack") {
    const { actions, events, findings: found } = planUpkeep(subject, view, step.node);
    return conclude(observed, actions, { ...findings, ...sayHandBack(step.says, view, found) }, events);
  }
  const desired = encodePair(subject, view, {
    rolePlan: planRoles(observed, view, { handBackTo: view.primary?.node ?? "" }),
    intent: "Release",
    replacement: undefined,
    work: noWork,
    claims: view.notes.claims,
  });
  const actions: readonly Action[] = isApplied(view.pair, desired) ? [] : [{ tag: "applyPair", pair: desired }];
  return conclude(observed, actions, findings);
}
