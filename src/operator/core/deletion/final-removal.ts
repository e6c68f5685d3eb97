/** The last part of a ProtectedVM's deletion, after its GuestPair is gone. */
import { RESTART_ON_RELEASE_ANNOTATION } from "../../../api/unprotect-options.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isStoppedBySpec } from "../../../cluster/core/guest/power-view.ts";
import { readAdoptingGuest } from "../../../cluster/core/guest/replaced-vm.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { listOwnQuorums } from "../../../cluster/core/pair/pair-quorum.ts";
import { isMarkedForHalt, isUnmanagedVmi, mayHaveGuest, planVmRestore } from "../../../cluster/core/sides/adoption.ts";
import { isConverting, planConversionEnd } from "./converted-vm.ts";
import { planFinalCleanup, type Removal } from "../../../cluster/core/sides/object-cleanup.ts";
import { isDiscarded } from "./retained-disks.ts";

/** Restores the VirtualMachine immediately, because a standby's QEMU that never ran may take half a minute to exit. */
export function planRemovalAndRestore(observed: Observed, guest: string): Removal {
  // A copied or half-restored ProtectedVM must not release the VirtualMachine of another guest, which would boot stale disks.
  const isAdopted = (readAdoptingGuest(observed.virtualMachine) ?? guest) === guest;
  const restoring =
    isAdopted || (isMarkedForHalt(observed) && observed.conflictingVms.length === 0)
      ? planVmRestore(observed, guest)
      : [];
  const { actions, message } = planRemoval(observed, guest);
  return { tag: "remove", actions: [...restoring, ...actions], message };
}

function planRemoval(observed: Observed, guest: string): Removal {
  const actions: readonly Action[] = [
    { tag: "deleteCopies", guest },
    { tag: "deleteRecord", guest, quorums: listOwnQuorums(observed) },
    ...planRestart(observed, guest),
    { tag: "removeFinalizer" },
  ];
  const last: Removal = { tag: "remove", actions, message: "removing the remaining objects" };
  return isConverting(observed)
    ? planConversionEnd(observed, last, !isStoppedBySpec(observed) && !isDiscarded(observed))
    : (planFinalCleanup(observed) ?? last);
}

/** Only a VMI that was a replica is restarted, so a repeated plan does not restart the VM again. */
function planRestart({ protectedVm, virtualMachine, findVmi }: Observed, guest: string): readonly Action[] {
  if (virtualMachine === undefined || protectedVm.metadata.annotations?.[RESTART_ON_RELEASE_ANNOTATION] !== "true") {
    return [];
  }
  const name = { namespace: virtualMachine.metadata.namespace ?? "", name: virtualMachine.metadata.name };
  const vmi = findVmi(name);
  const isNeeded = vmi !== undefined && mayHaveGuest(vmi) && !isTerminating(vmi) && !isUnmanagedVmi(vmi, guest);
  return isNeeded ? [{ tag: "commandInstance", name, verb: "restart" }] : [];
}
