/**
 * Whether a VM has the CD drive, which the note `cdDrive` records. The hook adds the drive, so it is in no template. It comes
 * and goes only between two runs, because both replicas need the same devices.
 */
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { hasCdDrive, hasNoQemu } from "../../../cluster/core/guest/machine-pinning.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide, isPoweredOff } from "../../../cluster/core/guest/power-view.ts";

type Request = Observed<"protectedVm">;

/** True if the VM is to have the drive at its next boot. Without a request, `hasDrive` stays. */
function wantsDrive({ protectedVm }: Request, hasDrive: boolean): boolean {
  const request = protectedVm.spec.hardware?.cdDrive;
  return request?.state !== "Absent" && (hasDrive || request !== undefined);
}

/** The note of a new VM that boots under protection. One that is protected live keeps the devices that it has. */
export const planFirstCdDrive = (observed: Request): GuestNotes["cdDrive"] =>
  wantsDrive(observed, true) ? {} : undefined;

/** Lists the addition or removal of the drive, which needs a restart. */
export function listCdDriveChanges(observed: Request, { notes }: PairView): readonly string[] {
  const hasDrive = notes.cdDrive !== undefined;
  const change = hasDrive ? "attached -> absent" : "absent -> attached";
  return wantsDrive(observed, hasDrive) === hasDrive ? [] : [`CD drive: ${change}`];
}

/** A VM that runs has what its VMI was created with. */
export function decideCdDrive(observed: Request, view: PairView): boolean {
  const hasDrive = view.notes.cdDrive !== undefined;
  if (isPoweredOff(view) || hasNoQemu(view)) {
    return wantsDrive(observed, hasDrive);
  }
  const vmi = findRunningSide(view)?.vmi;
  return vmi === undefined ? hasDrive : hasCdDrive(vmi);
}
