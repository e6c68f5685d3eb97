/** Reconciliation plan for a ProtectedVM that has a GuestPair: roles, instances, planned moves and garbage collection. */
import { isGoing, type Vmi } from "../../cluster/core/objects/cluster-objects.ts";
import { findStranger, mayHaveGuest, mayRestart, planAdoption, sayRestart } from "../../cluster/core/sides/adoption.ts";
import { type PartialPlan } from "./creation.ts";
import { type GuestSource } from "../../cluster/core/guest/guest-source.ts";
import { isStandbyShunned } from "../../cluster/core/pair/degraded-nodes.ts";
import { findWhyToFollow, type Group, viewGroup } from "../../cluster/core/pair/guest-group.ts";
import { planDrainCancelled } from "../../cluster/core/sides/cancelled-drain.ts";
import { planMarks } from "../../cluster/core/sides/object-labels.ts";
import { findMisplacement } from "../../cluster/core/pair/misplacement.ts";
import { noWork, planWork, type Work } from "../../cluster/core/pair/planned-work.ts";
import { type Leaving, planRoles } from "../../cluster/core/pair/pair-roles.ts";
import { encodePair, isApplied, type Replacement, type Subject } from "../../cluster/core/pair/pair-spec.ts";
import { isCopyWhole, isUnderWay, type PairView, type PairSide } from "../../cluster/core/guest/pair-view.ts";
import { planClaimNotes } from "../../cluster/core/sides/owner-volumes.ts";
import { planGivingUp } from "../../cluster/core/sides/rebound-volume.ts";
import {
  type Action,
  deleteInstance,
  type DesiredPair,
  type Observed,
  type PlannedEvent,
} from "../../cluster/core/guest/plan-types.ts";
import { type Findings } from "./plan-findings.ts";
import { planSideInstance } from "../../cluster/core/sides/side-instance.ts";
import { type SidePlan } from "../../cluster/core/sides/side-template.ts";
import { type NamespaceMove, planNamespaceMove } from "../../cluster/core/sides/namespace-move.ts";
import { planThaw } from "../../cluster/core/sides/thaw.ts";
import { type GuestIdentity } from "../../cluster/core/guest/twin-template.ts";
import { planVolumeGarbage } from "../../cluster/core/sides/volumes.ts";
import { findOutdatedRecord } from "../../cluster/core/sides/last-copy.ts";
import { findGenerationConflict } from "../../cluster/core/guest/replica-conflict.ts";
import { findIdentityConflict } from "./restore.ts";
import {
  findSubstitute,
  findReplacement,
  buildReplacementEvent,
  findIsolatedSide,
  findMissingNode,
} from "./side-replacement.ts";

export function planPaired(subject: Subject, view: PairView): PartialPlan {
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
export function planUpkeep(subject: Subject, view: PairView, handBackTo?: string): PartialPlan {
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
      ...(replacement === undefined ? [] : [buildReplacementEvent(replacement)]),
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
 * Prepares and stops a VirtualMachine that still runs as before its adoption; KubeVirt then restarts it. KubeVirt may
 * also have started it since from a stale spec, in which case the user has not consented to stopping it yet. After a
 * migration no consent is needed: such a VMI is the dead source, or a second guest on stale disks.
 */
function planRestart(subject: Subject, view: PairView, stranger: Vmi): SidePlan {
  const preparation = planAdoption(subject, view);
  if (view.notes.running !== undefined) {
    const ends = isGoing(stranger) ? [] : [deleteInstance(stranger, "the VM has migrated to its other replica")];
    return {
      actions: [...preparation, ...ends],
      waitsFor: `the end of ${stranger.metadata.name}, which the VM has left`,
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
  // The VMI may be starting its guest right now. Its resourceVersion then changes, and the deletion fails.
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
  const message = `${wish.why}: it is recreated and resynced`;
  return { actions: [deleteInstance(wish.vmi, wish.why)], events: [{ type: "Normal", reason: "Renewing", message }] };
}

/** Removes objects of sides that the pair does not have any more. Volumes are removed last, when both sides are in sync. */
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
      .map((vmi) => deleteInstance(vmi, "its node has no replica of the VM any more")),
    ...(isWhole ? planVolumeGarbage(observed, [...view.sides, ...successors]) : []),
  ];
}

const isOurs = ({ metadata }: Vmi, { virtualMachine }: GuestSource, { namespace, guest }: GuestIdentity): boolean =>
  metadata.labels?.["twinrun.dev/guest"] === guest &&
  !(metadata.name === virtualMachine?.metadata.name && metadata.namespace === namespace);
