/**
 * Recovery from a volume that was bound to another node after placement, which leaves the VMI unschedulable. KubeVirt
 * can start a VirtualMachine from a stale read just as it is adopted, and nothing signals when that race is over.
 *
 * If the guest has never run, its pair is torn down and recreated on the volume's node:
 *
 *   pair --reserved again--> own VMI deleted --> pair deleted --> the other side's objects deleted --> creation.ts
 */
import { isReserved, isUnmanagedVmi, mayHaveGuest, planReservationRenewal } from "./adoption.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import type { PairView, PairSide } from "../guest/pair-view.ts";
import { deletePair, planUnusedCleanup } from "./object-cleanup.ts";
import { isUnstarted } from "../guest/power-view.ts";
import { type Action, planInstanceEnd } from "../guest/plan-types.ts";
import { findUnreachable, listOriginalClaims } from "../pair/volume-affinity.ts";
import { readRecordedTerm } from "../objects/guest-notes.ts";

type Step = { readonly actions: readonly Action[]; readonly waitsFor: string };

function findMisplacedVolume(
  { observed, source }: GuestContext,
  { isOrigin, state, vmi }: PairSide,
): string | undefined {
  const isPlaced = vmi?.status?.nodeName !== undefined;
  const claims = isOrigin && !isPlaced ? listOriginalClaims(observed, source) : [];
  return state.node === undefined ? undefined : findUnreachable(observed, claims, state.node);
}

/** Describes the problem for a guest that has already run and so cannot be placed again. */
export function describeMisplacedVolume(context: GuestContext, side: PairSide): string | undefined {
  const reason = findMisplacedVolume(context, side);
  return reason === undefined
    ? undefined
    : `${reason}, but the VM must start on ${side.node}: move the volume there, or delete the ProtectedVM and apply it again`;
}

/** Returns undefined if no teardown is needed. */
export function planPairTeardown(context: GuestContext, view: PairView): Step | undefined {
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine);
  const reason = own === undefined ? undefined : findMisplacedVolume(context, own);
  if (own === undefined || reason === undefined || !hasNeverRun(view, own)) {
    return undefined;
  }
  return {
    actions: planUnstartedTeardown(context, view, own, reason),
    waitsFor: `a new placement of the VM: ${reason}`,
  };
}

/** The next step up to the deletion of the pair. A VMI that is not a replica keeps running. */
export function planUnstartedTeardown(
  { observed, source, identity }: GuestContext,
  view: PairView,
  { vmi }: PairSide,
  reason: string,
): readonly Action[] {
  const reserving = planReservationRenewal(observed, source);
  if (reserving !== undefined) {
    return [reserving];
  }
  if (vmi === undefined || (isUnmanagedVmi(vmi, identity.guest) && mayHaveGuest(vmi))) {
    return [deletePair(view, reason)];
  }
  return planInstanceEnd(vmi, reason);
}

const hasNeverRun = (view: PairView, own: PairSide): boolean =>
  (view.isNew || isUnstarted(view, own)) && view.term <= 1 && readRecordedTerm(view.notes) === 0;

/** Removes the leftovers of a teardown. They are known to be unused only while the VirtualMachine is reserved. */
export function planLeftoverCleanup({ observed, source }: GuestContext): Step | undefined {
  const cleanup = isReserved(source) ? planUnusedCleanup(observed, "it was placed elsewhere") : undefined;
  return cleanup && { actions: cleanup.actions, waitsFor: cleanup.message };
}
