/**
 * Contents of the failback marker file. The agent creates and removes it, and the courier records in it whether the
 * disks are consistent or partially restored. It is rewritten in place, so any other content also means partial.
 */
import { type PodReturnOrder } from "./pod-return.ts";

export const RETURN_MARK = {
  part: '{"version":1,"isWhole":false}\n',
  whole: '{"version":1,"isWhole":true}\n',
} as const;

export type MarkedReturnOrder = PodReturnOrder & {
  readonly markPath?: string | undefined;
  /** The QMP socket of the pod's QEMU. It has the disks open, and must not have run when the failback is confirmed. */
  readonly qmpPath?: string | undefined;
};
