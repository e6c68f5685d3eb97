/** Additional failback parameters for a guest whose QEMU runs in a pod. */
import type { FailbackTarget } from "../../../replication/core/journal/recovery-spec.ts";

export type PodFailbackSpec = FailbackTarget & {
  /** The ids of the pod's ephemeral disks. They are recreated at every boot, so they are not restored. */
  readonly afresh?: readonly string[] | undefined;
};
