/** Historical view of a guest. The vault describes it as of its newest point, and lists what differed in earlier ones. */
import { type KeptGuest } from "../../../replication/core/journal/recovery-order.ts";

/** The guest with the disks and the machine that it had at that point. */
export function viewAtPoint(kept: KeptGuest, point: number): KeptGuest {
  const then = kept.earlier?.findLast(({ untilPoint }) => untilPoint >= point);
  return then === undefined ? kept : { ...kept, guest: { ...kept.guest, machine: then.machine }, disks: then.disks };
}
