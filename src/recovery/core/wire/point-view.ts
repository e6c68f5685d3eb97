/** Historical view of a guest. The vault describes it as of its newest point, and lists what differed in earlier ones. */
import type { StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";

/** The guest with the disks and the machine that it had at that point. */
export function viewAtPoint(stored: StoredGuest, point: number): StoredGuest {
  const earlier = stored.earlier?.findLast(({ untilPoint }) => untilPoint >= point);
  return earlier === undefined
    ? stored
    : { ...stored, guest: { ...stored.guest, machine: earlier.machine }, disks: earlier.disks };
}
