/** Which of a guest's disks outlive its ProtectedVM, and whether their data may be given up. */
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import { listWritableVolumes } from "../../../cluster/core/guest/guest-source.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import { findSourceInUse } from "../../../cluster/core/guest/pinned-template.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { listOriginalClaims } from "../../../cluster/core/pair/volume-affinity.ts";
import { findSurvivingSide, isConverting } from "./converted-vm.ts";
import { listOwnedVolumes } from "../../../cluster/core/sides/volumes.ts";
import { hasUserClaims } from "../../../cluster/core/pair/claim-holder.ts";

/** Lists the pre-existing writable claims that are not being deleted. */
export function listRetainedClaims(observed: Observed): readonly string[] {
  const source = findSourceInUse(observed);
  const claims = source === undefined ? [] : listOriginalClaims(observed, source, listWritableVolumes(source));
  return claims.filter((claim) => !isTerminating(claim)).map(({ metadata }) => metadata.name);
}

export const hasOwnDisks = (observed: Observed): boolean =>
  observed.virtualMachine !== undefined || isConverting(observed) || listRetainedClaims(observed).length > 0;

export const findRetainedSide = (observed: Observed, view: PairView): PairSide | undefined =>
  isConverting(observed)
    ? findSurvivingSide(observed, view)
    : (view.sides.find(({ isOrigin }) => isOrigin) ?? view.sides.find(hasUserClaims));

export const isDiscarded = ({ protectedVm }: Observed): boolean =>
  protectedVm.metadata.annotations?.[DISCARD_DISKS_ANNOTATION] === "true";

/** The deletion of a namespace removes both replicas. Waiting for consent then would save nothing, and block that deletion. */
export function mayDiscard(observed: Observed): boolean {
  const { virtualMachine, vmis } = observed;
  const objects = [...vmis, ...listOwnedVolumes(observed), ...(virtualMachine === undefined ? [] : [virtualMachine])];
  const isAllDeleted = objects.every((object) => isTerminating(object)) && listRetainedClaims(observed).length === 0;
  return isDiscarded(observed) || (isAllDeleted && !isConverting(observed));
}
