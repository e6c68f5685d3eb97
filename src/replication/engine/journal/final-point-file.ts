/** Finds and removes the final point that an engine has left after a shutdown. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { readStateFile, removeStateFile } from "../../../platform/linux/state-file.ts";
import { FINAL_POINT_FILE, type FinalPoint, FINAL_FIRMWARE_FILE } from "../../core/journal/source-port.ts";

export function readFinalPoint(runDirectory: string): FinalPoint | undefined {
  const point = readStateFile(join(runDirectory, FINAL_POINT_FILE)) as Partial<FinalPoint> | undefined;
  return point?.version === 1 ? (point as FinalPoint) : undefined;
}

export function removeFinalPoint(runDirectory: string): void {
  const path = readFinalPoint(runDirectory)?.log?.path;
  removeStateFile(join(runDirectory, FINAL_POINT_FILE));
  removeStateFile(join(runDirectory, FINAL_FIRMWARE_FILE));
  if (path !== undefined) {
    // Not awaited, because the log's disk may hang. The next shutdown overwrites a log that is left.
    rm(path, { force: true }).catch(() => undefined);
  }
}
