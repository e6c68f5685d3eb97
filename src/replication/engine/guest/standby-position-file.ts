/**
 * Standby position for the next engine: the session and epoch that a waiting QEMU and its disks hold. It is stored as
 * holding.json in the guest's run directory, and is valid only for that QEMU process.
 *
 * An engine removes the file when it reads it, before it writes to QEMU. So the file is never stale: an engine that
 * dies after writing leaves none.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync } from "../../../platform/linux/atomic-file.ts";
import type { FoundGuest } from "../../core/assignment.ts";
import type { StandbyPosition } from "../../core/messages.ts";

type QemuProcess = Pick<FoundGuest, "pid" | "startTime">;
type PositionFile = StandbyPosition & QemuProcess & { readonly version: 1 };

const pathIn = (runDirectory: string): string => join(runDirectory, "holding.json");

export function writeStandbyPosition(
  runDirectory: string,
  { pid, startTime }: QemuProcess,
  { session, epoch }: StandbyPosition,
): void {
  const path = pathIn(runDirectory);
  const file: PositionFile = { version: 1, pid, startTime, session, epoch };
  replaceFileSync(path, JSON.stringify(file));
}

/** Reads and removes the file. Returns null if there is none for this QEMU process. */
export function takeStandbyPosition(runDirectory: string, { pid, startTime }: QemuProcess): StandbyPosition | null {
  const file = readPositionFile(runDirectory);
  rmSync(pathIn(runDirectory), { force: true });
  const isSameProcess = file?.version === 1 && file.pid === pid && file.startTime === startTime;
  return isSameProcess && file.session !== undefined && file.epoch !== undefined
    ? { session: file.session, epoch: file.epoch }
    : null;
}

function readPositionFile(runDirectory: string): Partial<PositionFile> | undefined {
  try {
    return JSON.parse(readFileSync(pathIn(runDirectory), "utf8")) as Partial<PositionFile>;
  } catch {
    return undefined;
  }
}
