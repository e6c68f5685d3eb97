/**
 * The file that says that a return has begun to write over a side's disks. The agent makes and removes it, and the courier notes in
 * it whether the disks are whole or hold a part of a point. It is rewritten in place, so any other content means a part, too.
 */
import { type PodReturnOrder } from "./pod-return.ts";

export const RETURN_MARK = {
  part: '{"version":1,"isWhole":false}\n',
  whole: '{"version":1,"isWhole":true}\n',
} as const;

export type MarkedReturnOrder = PodReturnOrder & {
  readonly markPath?: string | undefined;
  /** The monitor of a pod's QEMU that has the disks open, and must not have run when the vault hears that they are back. */
  readonly qmpPath?: string | undefined;
};
