/**
 * Data loss guard. Unprotecting a VirtualMachine deletes the second replica's volumes, which needs consent if they hold
 * the only current data.
 */
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import { isVmReplaced } from "../../../cluster/core/guest/replaced-vm.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { readRecordedTerm } from "../../../cluster/core/objects/guest-notes.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { listOwnedVolumes } from "../../../cluster/core/sides/volumes.ts";
import { findGenerationConflict } from "../../../cluster/core/guest/replica-conflict.ts";

/** Explains why the adopted VirtualMachine will not have the VM's disks afterwards; undefined if it will. */
export function findMissingOriginal(
  observed: Observed,
  view: PairView,
  context: GuestContext | undefined,
): string | undefined {
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine);
  const { virtualMachine, protectedVm } = observed;
  const name = protectedVm.spec.virtualMachineRef?.name;
  if (name === undefined || !hasSecondCopy(view)) {
    return undefined;
  }
  if (virtualMachine === undefined || isTerminating(virtualMachine) || isVmReplaced(observed)) {
    return `VirtualMachine ${name} was deleted`;
  }
  const lost = context && own && listWritableClaims(context, own).find(({ uid }) => uid === undefined);
  return lost && `PersistentVolumeClaim ${lost.name} was deleted`;
}

const isReleased = ({ sides }: PairView): boolean => sides.some(({ report }) => report?.role === "released");

/** The second replica was complete once, and the VM has not been released from it. */
export const hasSecondCopy = (view: PairView): boolean =>
  (view.isInSync || view.term > 1 || readRecordedTerm(view.notes) > 0) && !isReleased(view);

/** A quorum that was lost or restored may name the stale replica as the owner. Agents keep reporting the highest term then. */
export function findOutdatedRecord(view: PairView): string | undefined {
  const { term, notes, sides, isInSync } = view;
  const { owner } = notes;
  const namesOther = sides.some(
    ({ report }) => owner?.term === term && report?.term === term && (report.primaryNode ?? owner.node) !== owner.node,
  );
  const isOutdated = term < readRecordedTerm(notes) || namesOther || findGenerationConflict(view) !== undefined;
  return isOutdated && !isInSync && !isReleased(view)
    ? "the quorum's record of the VM is missing or outdated"
    : undefined;
}

/** A VM that was started at another site does not move back, and the vault may lack its last writes. */
export function findUncopiedWrites({ sides, primary, notes, isInSync }: PairView): string | undefined {
  const last = primary ?? sides.find(({ node }) => node === notes.owner?.node);
  return last === undefined || last.isOrigin || (isInSync && sides.some(({ isOrigin }) => isOrigin))
    ? undefined
    : `the VM was started at another site, and its last writes here may be on ${last.node} only`;
}

export function describeLastCopy(
  observed: Observed,
  cause: string,
): { readonly reason: "LastCopy"; readonly message: string } {
  const names = new Set(
    listOwnedVolumes(observed).map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`),
  );
  const message =
    `${cause}, so the deletion may destroy the last copy of the VM's disks (${[...names].join(", ") || "in its pod"}). Copy ` +
    `what you need, then annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true, which stops the VM and deletes them`;
  return { reason: "LastCopy", message };
}
