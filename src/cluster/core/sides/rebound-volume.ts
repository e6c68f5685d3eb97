/**
 * A volume that was bound to another node after its guest was placed: no scheduler will bring the two together. KubeVirt can start
 * a VirtualMachine in the moment in which it is adopted, by what it read of it before, and there is nothing to wait for that says
 * that it will not any more.
 *
 * Where that happens to a guest that has not run yet the pair is given up, and made anew where the volume is:
 *
 *   pair --reserved again--> its own instance goes --> the pair goes --> what was made for the other side goes --> creation.ts
 */
import { isReserved, planReservationAgain } from "./adoption.ts";
import { isGoing } from "../objects/cluster-objects.ts";
import { type Subject } from "../pair/pair-spec.ts";
import { type PairView, type PairSide } from "../guest/pair-view.ts";
import { deletePair, isUnstarted, planClearance } from "./protected-vm-deletion.ts";
import { type Action, deleteInstance } from "../guest/plan-types.ts";
import { findUnreachable, listOriginalClaims } from "../pair/volume-places.ts";
import { readNotedTerm } from "../objects/guest-notes.ts";

type Step = { readonly actions: readonly Action[]; readonly waitsFor: string };

function findMisplacedVolume({ observed, source }: Subject, { isOrigin, state, vmi }: PairSide): string | undefined {
  const isPlaced = vmi?.status?.nodeName !== undefined;
  const claims = isOrigin && !isPlaced ? listOriginalClaims(observed, source) : [];
  return state.node === undefined ? undefined : findUnreachable(observed, claims, state.node);
}

/** What to tell about a guest that has run already, and therefore cannot be placed anew. */
export function sayMisplacedVolume(subject: Subject, side: PairSide): string | undefined {
  const why = findMisplacedVolume(subject, side);
  return why === undefined
    ? undefined
    : `${why}, and the guest is to start on ${side.node}: bring it there, or delete the ProtectedVM and apply it again`;
}

/** Undefined if nothing has to be given up. */
export function planGivingUp(subject: Subject, view: PairView): Step | undefined {
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine);
  const why = own === undefined ? undefined : findMisplacedVolume(subject, own);
  if (own === undefined || why === undefined || !hasNeverRun(view, own)) {
    return undefined;
  }
  const { vmi } = own;
  const waitsFor = `another place for the guest: ${why}`;
  const reserving = planReservationAgain(subject.observed, subject.source);
  if (reserving !== undefined) {
    return { actions: [reserving], waitsFor };
  }
  if (vmi === undefined) {
    return { actions: [deletePair(view, why)], waitsFor };
  }
  return { actions: isGoing(vmi) ? [] : [deleteInstance(vmi, why)], waitsFor };
}

const hasNeverRun = (view: PairView, own: PairSide): boolean =>
  (view.isNew || isUnstarted(view, own)) && view.term <= 1 && readNotedTerm(view.notes) === 0;

/** Removes what is left of a pair that was given up. Only while the VirtualMachine is reserved is it certain that nobody uses it. */
export function planRemains({ observed, source }: Subject): Step | undefined {
  const clearance = isReserved(source) ? planClearance(observed, "it was placed elsewhere") : undefined;
  return clearance && { actions: clearance.actions, waitsFor: clearance.says };
}
