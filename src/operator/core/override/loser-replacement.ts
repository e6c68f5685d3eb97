/**
 * Exchange of an override's loser: the replica that the user did not make the owner. It gets new volumes on the same node, so that
 * the VM is protected again while the old ones are retired.
 *
 * The loser may be the origin, from whose volumes the VM was first started. Those are the user's, and have to hold the VM's data
 * when the protection ends. A replica of the operator then stands in for it, and gives way again when a user releases them:
 *
 *   released --> the stand-in becomes the standby --> its VMI ends --> the primary runs alone --> the origin is resynced
 */
import { sideName } from "../../../api/guest-names.ts";
import {
  isCurrentStandbyInSync,
  type PairSide,
  type PairView,
  peerOf,
  viewFutureSide,
} from "../../../cluster/core/guest/pair-view.ts";
import { findRunningSide, hasLiveInstance } from "../../../cluster/core/guest/power-view.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { readDisplacedOrigin } from "../../../cluster/core/objects/guest-notes.ts";
import { type PlannedSwitchover, planRoles } from "../../../cluster/core/pair/pair-roles.ts";
import type { GuestContext, PairChange } from "../../../cluster/core/pair/pair-spec.ts";
import { findAdoptedVm } from "../power/kubevirt-requests.ts";
import { planManualStrategy } from "../../../cluster/core/sides/adoption.ts";
import { type VolumeMove, type PairFacts, type Outcome, adoptRolePlan } from "../../../cluster/core/operation.ts";
import {
  findLastOverride,
  findOverrideLoser,
  findRestoredCopy,
  isOriginRetired,
} from "../../../cluster/core/sides/override-loser.ts";
import { listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { readRunStrategy } from "../../../cluster/core/guest/run-strategy.ts";
import { mayLoseStandby } from "../../../cluster/core/sides/side-instance.ts";
import { chooseSideSuffix } from "../retirement/volume-disposal.ts";
import { listSideVolumes } from "../../../cluster/core/guest/side-volumes.ts";
import { planVolumes } from "../../../cluster/core/sides/volumes.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { planInstanceEnd } from "../../../cluster/core/guest/plan-types.ts";
import { findPodNetworkBlocker } from "../move/planned-work.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

type LoserPlan = { readonly move?: VolumeMove; readonly switchover?: PlannedSwitchover; readonly deferred?: string };

export function planLoserReplacement({ context, view }: PairFacts<"context" | "view">): Outcome {
  const { move, switchover, deferred } = findLoserStep(context, view) ?? {};
  return (move ?? switchover) === undefined
    ? { findings: { deferred } }
    : { ...adoptRolePlan(planRoles(context.observed, view, { switchover })), move: move ?? {}, holds: ["override"] };
}

/** Returns the next step. There is none before the selected replica runs the VM, so that a failed override is easy to take back. */
function findLoserStep(context: GuestContext, view: PairView): LoserPlan | undefined {
  if (findRunningSide(view) === undefined) {
    return undefined;
  }
  const loser = findOverrideLoser(context, view);
  if (loser === undefined) {
    return planOriginReturn(context, view);
  }
  const { observed, identity } = context;
  const { node } = loser;
  const vmi = { namespace: identity.namespace, name: sideName(identity.name, chooseSideSuffix(context, view, node)) };
  const moved = viewFutureSide(observed, view, { node, vmi, isOrigin: false });
  return { move: { retiredNode: node, moved, isStandIn: true } };
}

function planOriginReturn(context: GuestContext, view: PairView): LoserPlan | undefined {
  const { observed } = context;
  const found = findReturningOrigin(context, view);
  if (found === undefined) {
    return undefined;
  }
  const { origin, standIn } = found;
  const cause = `the replica on ${origin.node} returns to the VM's original volumes`;
  if (view.primary === standIn) {
    const blocker = isTerminating(observed.protectedVm) ? undefined : findPodNetworkBlocker(observed, view);
    if (blocker !== undefined) {
      return { deferred: `${cause}: ${blocker}` };
    }
    return view.isRedundant ? { switchover: { cause, reason: "Evacuating" } } : undefined;
  }
  const retiredNode = origin.node;
  if (hasLiveInstance(standIn)) {
    return mayLoseStandby(view) ? { move: { retiredNode, actions: planInstanceEnd(standIn.vmi, cause) } } : undefined;
  }
  // Before the quorum has dropped the stand-in, a failover could boot the outdated volumes.
  return { move: view.primary?.report?.state === "alone" ? { retiredNode, moved: origin } : { retiredNode } };
}

/** Finds the released origin and its stand-in. Undefined if the origin could not be started in the stand-in's place. */
function findReturningOrigin(
  { observed, source, identity }: GuestContext,
  view: PairView,
): { readonly origin: PairSide; readonly standIn: PairSide } | undefined {
  const note = readDisplacedOrigin(view.notes);
  const standIn = view.sides.find(({ node }) => node === note?.node);
  if (note === undefined || standIn === undefined || isOriginRetired(view) || standIn.state.blocker !== undefined) {
    return undefined;
  }
  const vmi = { namespace: identity.namespace, name: note.vmi };
  const origin = viewFutureSide(observed, view, { node: note.node, vmi, isOrigin: true });
  const { protectedVm } = observed;
  const isManual = protectedVm.spec.failover.reprotect === "Manual" && !isTerminating(protectedVm);
  const { problem } = planVolumes(observed, { source, identity, side: origin, peer: peerOf(view, standIn) });
  return problem !== undefined || (isManual && hasLiveInstance(standIn)) ? undefined : { origin, standIn };
}

/** Keeps a VirtualMachine that is no replica from running, because its VMI would open stale volumes. */
export function planDisplacedVm({ context: { observed }, view }: PairFacts<"context" | "view">): Outcome | undefined {
  const vm = view.sides.some(({ isVirtualMachine }) => isVirtualMachine) ? undefined : findAdoptedVm(observed);
  if (vm === undefined) {
    return undefined;
  }
  const { namespace = "", name } = vm.metadata;
  const actions = [
    ...(["Manual", "Halted"].includes(readRunStrategy(vm.spec)) ? [] : planManualStrategy(vm)),
    ...planInstanceEnd(observed.findVmi({ namespace, name }), "another replica stands in for its volumes"),
  ];
  return { actions };
}

type OverrideNote = NonNullable<GuestNotes["override"]>;
type Exchange = Pick<PairChange, "replacement"> &
  Pick<VolumeMove, "moved" | "isStandIn"> & { readonly otherVolumesOn?: string | undefined };

export function noteOverride(
  facts: PairFacts<"context" | "view" | "move" | "replacement" | "otherVolumesOn">,
): Outcome {
  const { context, view, move, replacement, otherVolumesOn } = facts;
  return { notes: { override: planOverrideNote(context, view, { ...move, replacement, otherVolumesOn }) } };
}

export function planOverrideNote(context: GuestContext, view: PairView, exchange: Exchange): GuestNotes["override"] {
  const retained = isCurrentStandbyInSync(view)
    ? {}
    : retainUntilSync(view, exchange.moved ?? exchange.replacement?.lost);
  const note = omitUndefined({
    otherVolumesOn: exchange.otherVolumesOn ?? retained.otherVolumesOn,
    displacedOrigin: planDisplacedOrigin(context, view, exchange),
    restored: retained.restored,
    restoredClaims: retained.restoredClaims,
    released: planRelease(context, view, exchange) ?? retained.released,
  });
  return Object.keys(note).length === 0 ? undefined : note;
}

/** Retains the note, except what it says about the volumes that are `leaving`. */
function retainUntilSync(view: PairView, leaving: PairSide | undefined): OverrideNote {
  const { otherVolumesOn, restored, restoredClaims, released } = view.notes.override ?? {};
  const isOver = [leaving, findRunningSide(view)].some((side) => side?.node === otherVolumesOn);
  return {
    otherVolumesOn: isOver ? undefined : otherVolumesOn,
    restored,
    restoredClaims,
    released: released?.node === leaving?.node ? undefined : released,
  };
}

/** Notes the side whose engine may give up retired volumes. Claims with other uids, as after a restore, were not released. */
function planRelease(
  context: GuestContext,
  view: PairView,
  { moved, otherVolumesOn }: Exchange,
): OverrideNote["released"] {
  const { uids = [] } = readDisplacedOrigin(view.notes) ?? {};
  const isReturn =
    moved?.isOrigin === true &&
    otherVolumesOn === undefined &&
    listClaimUids(context, moved).every((uid) => uids.includes(uid));
  const side = isReturn ? moved : findRestoredCopy(context, view);
  return side && encodeRelease(view, side);
}

const encodeRelease = (view: PairView, { node }: PairSide): OverrideNote["released"] => ({
  node,
  term: findLastOverride(view)?.term ?? 0,
});

const listClaimUids = (context: GuestContext, side: PairSide): readonly string[] =>
  listWritableClaims(context, side).flatMap(({ uid }) => uid ?? []);

/** Notes the origin while a stand-in has its place. A replica that moves to another node or class ends that for good. */
function planDisplacedOrigin(
  context: GuestContext,
  { notes, sides }: PairView,
  { moved, replacement, isStandIn, otherVolumesOn }: Exchange,
): OverrideNote["displacedOrigin"] {
  const isByOverride = isStandIn === true || otherVolumesOn !== undefined;
  const leaving = sides.find(({ node, isOrigin }) => isByOverride && isOrigin && node === moved?.node);
  if (leaving !== undefined) {
    return encodeDisplacedOrigin(context, leaving);
  }
  const before = readDisplacedOrigin(notes);
  const isBack = [moved, replacement].some((each) => each?.isOrigin === true);
  const left = [replacement?.lost, isByOverride ? undefined : moved];
  return isBack || left.some((side) => side !== undefined && side.node === before?.node) ? undefined : before;
}

function encodeDisplacedOrigin(context: GuestContext, side: PairSide): OverrideNote["displacedOrigin"] {
  const { source, identity } = context;
  const hasUserVolumes = listSideVolumes(source, side, identity.namespace).some(({ isManaged }) => !isManaged);
  return side.isVirtualMachine || hasUserVolumes
    ? { node: side.node, vmi: side.vmiName.name, uids: listClaimUids(context, side) }
    : undefined;
}
