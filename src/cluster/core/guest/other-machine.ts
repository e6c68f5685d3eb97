/**
 * A VirtualMachine that has the name of the adopted one, and is another one. As a side of the guest it would have its disks
 * overwritten, so a person has to say that it may be one.
 */
import { type GuestPair } from "../../../api/guest-pair.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { type ClusterObject } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import { type Observed } from "./plan-types.ts";
import { awaitsResume } from "../objects/vm-identity.ts";
import { readText } from "../../../lib/json-merge.ts";
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";

/** On the ProtectedVM: the uid of the VirtualMachine that may take the adopted one's place. It says nothing about a later one. */
const OVERWRITE_ANNOTATION = "twinrun.dev/overwrite-virtual-machine";

export function isOtherMachine(observed: Observed): boolean {
  const { pair, virtualMachine, protectedVm } = observed;
  if (pair === undefined || virtualMachine === undefined) {
    return false;
  }
  // A restored VirtualMachine has a new uid, but its template still names the guest.
  if (awaitsResume(pair, protectedVm.metadata) && readAdoptingGuest(virtualMachine) === pair.spec.guest) {
    return false;
  }
  const { uid } = virtualMachine.metadata;
  const noted = parseNotes(pair)?.virtualMachineUid;
  const isOther = noted === undefined ? seemsOther(observed, pair, virtualMachine) : noted !== uid;
  return isOther && protectedVm.metadata.annotations?.[OVERWRITE_ANNOTATION] !== uid;
}

export const readAdoptingGuest = (machine: ClusterObject | undefined): string | undefined =>
  readText(machine?.spec, "template", "metadata", "annotations", vmiAnnotations.guest);

const madeAtMs = ({ metadata }: ClusterObject): number => Date.parse(metadata.creationTimestamp ?? "");

/**
 * For pairs of earlier releases, which note no uid. A VirtualMachine is older than the pair that was made for it, unless such a
 * release has adopted a later one: then an instance of that one is a side already.
 */
function seemsOther({ findVmi }: Observed, pair: GuestPair, machine: ClusterObject): boolean {
  const { namespace = "", name } = machine.metadata;
  const vmi = findVmi({ namespace, name });
  const isSide =
    vmi?.metadata.annotations?.[vmiAnnotations.guest] === pair.spec.guest && madeAtMs(vmi) >= madeAtMs(machine);
  return !isSide && madeAtMs(machine) > madeAtMs(pair);
}

export function sayOtherMachine({ virtualMachine }: Observed): string {
  const { name = "", uid = "" } = virtualMachine?.metadata ?? {};
  return (
    `VirtualMachine ${name} is not the one that was adopted, and is left alone. To make it a side of the guest, which ` +
    `overwrites its disks with the guest's, annotate the ProtectedVM with ${OVERWRITE_ANNOTATION}=${uid}. To keep ` +
    `its disks, annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true and delete it, which deletes the ` +
    "protected guest with the volumes that were made for it"
  );
}
