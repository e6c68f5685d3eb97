/**
 * Contents of the failback marker file. The agent creates and removes it, and the courier records in it whether the
 * disks are consistent or partially restored. It is rewritten in place, so any other content also means partial.
 */
import type { RestoreJob } from "../../../replication/core/journal/snapshot-task.ts";
import type { PodFailbackSpec } from "./pod-failback.ts";

export const FAILBACK_MARKER = {
  partial: '{"version":1,"isWhole":false}\n',
  consistent: '{"version":1,"isWhole":true}\n',
} as const;

export type MarkedFailbackSpec = PodFailbackSpec & {
  readonly markPath?: string | undefined;
  /** The replica whose record has to describe the restored disks. */
  readonly replica?: RestoreJob["replica"] | undefined;
  /** The QMP socket of the pod's QEMU. It has the disks open, and must not have run when the failback is confirmed. */
  readonly qmpPath?: string | undefined;
};
