/** What a return needs to know besides, where the guest's QEMU runs in a pod. */
import { type ReturnOrder } from "../../../replication/core/journal/recovery-order.ts";

export type PodReturnOrder = ReturnOrder & {
  /** The ids of the disks that live in the pod. They start afresh as at every boot, so nothing is brought back for them. */
  readonly afresh?: readonly string[] | undefined;
};
