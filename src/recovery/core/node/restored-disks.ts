/** Selection of the disks to restore in place. Disks may have been added, removed or enlarged since the point. */
import { Failure } from "../../../lib/failure.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import type { StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";

type Disks = StoredGuest["disks"];

/** An error that no retry can fix. */
export class RestoreRefusal extends Failure<{ readonly code: "NotRestorable" }> {
  constructor(message: string) {
    super({ code: "NotRestorable" }, message);
  }
}

/**
 * `local` has the largest size that each disk can take. `ignored`: ephemeral disks and CDs. `remarks` name the other disks that are
 * left out. Throws a {@link RestoreRefusal}.
 */
export function matchPointDisks(
  stored: Disks,
  local: Disks,
  ignored: readonly string[] = [],
): { readonly disks: Disks; readonly remarks: readonly string[] } {
  const sizes = new Map(local.map(({ id, bytes }) => [id, bytes]));
  const disks = stored.filter(({ id }) => sizes.has(id));
  if (disks.length === 0) {
    throw new RestoreRefusal("the point has none of the VM's persistent disks: choose another point");
  }
  const larger = disks.find(({ id, bytes }) => bytes > (sizes.get(id) ?? 0));
  if (larger !== undefined) {
    throw new RestoreRefusal(`disk ${larger.id} is smaller than in the point: grow it to ${larger.bytes} bytes`);
  }
  const removed = stored.filter(({ id }) => !sizes.has(id) && !ignored.includes(id) && !isFirmwareDisk(id));
  const added = local.filter(({ id }) => !disks.some((disk) => disk.id === id));
  const remarks = [
    ...removed.map(({ id }) => `disk ${id} was not restored, because the VM no longer has it`),
    ...added.map(({ id }) => `disk ${id} is not in the point, and is unchanged`),
  ];
  return { disks, remarks };
}
