/**
 * Detection of a different VirtualMachine with the adopted one's name. Making it a side would overwrite its disks, so
 * this requires the user's confirmation.
 */
import type { GuestPair } from "../../../api/guest-pair.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import type { ClusterObject, VirtualMachine } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import type { Observed } from "./plan-types.ts";
import { awaitsResume } from "../objects/vm-identity.ts";
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import { asText } from "../../../lib/json-merge.ts";

/** ProtectedVM annotation with the UID of the one VirtualMachine that may replace the adopted one. */
const OVERWRITE_ANNOTATION = "twinrun.dev/overwrite-virtual-machine";

export function isVmReplaced(observed: Observed<"findVmi" | "pair" | "protectedVm" | "virtualMachine">): boolean {
  const { pair, virtualMachine, protectedVm } = observed;
  if (pair === undefined || virtualMachine === undefined) {
    return false;
  }
  // A restored VirtualMachine has a new uid, but its template still names the guest.
  if (awaitsResume(pair, protectedVm.metadata) && readAdoptingGuest(virtualMachine) === pair.spec.guest) {
    return false;
  }
  const { uid } = virtualMachine.metadata;
  const recordedUid = parseNotes(pair)?.virtualMachineUid;
  const isReplaced = recordedUid === undefined ? seemsReplaced(observed, pair, virtualMachine) : recordedUid !== uid;
  return isReplaced && protectedVm.metadata.annotations?.[OVERWRITE_ANNOTATION] !== uid;
}

export const readAdoptingGuest = (virtualMachine: Pick<VirtualMachine, "spec"> | undefined): string | undefined =>
  asText(virtualMachine?.spec?.template?.metadata?.annotations?.[vmiAnnotations.guest]);

const createdAtMs = ({ metadata }: ClusterObject): number => Date.parse(metadata.creationTimestamp ?? "");

/**
 * Heuristic for pairs from earlier releases, which record no UID. A VirtualMachine is older than its pair, unless such
 * a release adopted a later one, in which case that one's VMI is already a side.
 */
function seemsReplaced({ findVmi }: Observed<"findVmi">, pair: GuestPair, virtualMachine: ClusterObject): boolean {
  const { namespace = "", name } = virtualMachine.metadata;
  const vmi = findVmi({ namespace, name });
  const isSide =
    vmi?.metadata.annotations?.[vmiAnnotations.guest] === pair.spec.guest &&
    createdAtMs(vmi) >= createdAtMs(virtualMachine);
  return !isSide && createdAtMs(virtualMachine) > createdAtMs(pair);
}

export function formatVmReplaced({ virtualMachine }: Observed<"virtualMachine">): string {
  const { name = "", uid = "" } = virtualMachine?.metadata ?? {};
  return (
    `VirtualMachine ${name} is not the one that was adopted, and is left alone. To make it a replica of the VM, which ` +
    `overwrites its disks with the protected VM's, annotate the ProtectedVM with ${OVERWRITE_ANNOTATION}=${uid}. To keep ` +
    `its disks, annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true and delete it, which deletes the ` +
    "protected VM and the volumes that were created for it"
  );
}
