/** Additional failback parameters for a guest whose QEMU runs in a pod. */
import type { FailbackTarget } from "../../../replication/core/journal/recovery-spec.ts";

export type PodFailbackSpec = FailbackTarget & {
  /** The disks that are not restored: the pod's ephemeral disks, which every boot recreates, and the user's own CD images. */
  readonly afresh?: readonly string[] | undefined;
};
