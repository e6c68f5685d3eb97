/**
 * A VirtualMachine that has the name of the adopted one, and is another one. As a side of the guest it would have its disks
 * overwritten, so a person has to say that it may be one.
 */
import { parseNotes } from "../cluster/guest-notes.ts";
import { type Observed } from "./protected-vm-plan.ts";

/** On the ProtectedVM: the uid of the VirtualMachine that may take the adopted one's place. It says nothing about a later one. */
const OVERWRITE_ANNOTATION = "twinrun.dev/overwrite-virtual-machine";

export function isOtherMachine({ pair, virtualMachine, protectedVm }: Observed): boolean {
  if (pair === undefined || virtualMachine === undefined) {
    return false;
  }
  const { uid, creationTimestamp = "" } = virtualMachine.metadata;
  const noted = parseNotes(pair)?.virtualMachineUid;
  // Earlier releases note no uid. A VirtualMachine is older than the pair that was made for it.
  const isOther =
    noted === undefined
      ? Date.parse(creationTimestamp) > Date.parse(pair.metadata.creationTimestamp ?? "")
      : noted !== uid;
  return isOther && protectedVm.metadata.annotations?.[OVERWRITE_ANNOTATION] !== uid;
}

export function sayOtherMachine({ virtualMachine }: Observed): string {
  const { name = "", uid = "" } = virtualMachine?.metadata ?? {};
  return (
    `VirtualMachine ${name} is not the one that was adopted, and is left alone. To make it a side of the guest, which ` +
    `overwrites its disks with the guest's, annotate the ProtectedVM with ${OVERWRITE_ANNOTATION}=${uid}. To keep ` +
    "its disks delete the ProtectedVM, which deletes the protected guest with the volumes that were made for it"
  );
}
