/** Additional failback parameters for a guest whose QEMU runs in a pod. */
import { type ReturnOrder } from "../../../replication/core/journal/recovery-order.ts";

export type PodReturnOrder = ReturnOrder & {
  /** The ids of the pod's ephemeral disks. They are recreated at every boot, so they are not restored. */
  readonly afresh?: readonly string[] | undefined;
};
