/** Final recovery point: saves the last writes of a VM that has shut down, for a courier to send after the engine has exited. */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import type { RecoverySpec } from "../../core/journal/recovery-spec.ts";
import {
  FINAL_POINT_FILE,
  type FinalPoint,
  type LoggedDisk,
  FINAL_FIRMWARE_FILE,
} from "../../core/journal/source-port.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { encodeFileStamp } from "../../../platform/linux/file-stamp.ts";
import { tryWriteStateFile } from "../../../platform/linux/state-file.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import { type ReadableDisk, writeFinalLog } from "./final-log.ts";
import type { ChangedBlocksFile } from "./changed-blocks-file.ts";
import type { ChangedBlocks } from "./changed-blocks.ts";
import { captureFirmwareDisk, type FirmwareReader, writeFirmwareDisk } from "./firmware-disk.ts";

/** Limits how long a shutdown waits for its final log. The agent kills an engine that is silent for 30 s. */
const FINAL_LOG_TIMEOUT_MS = 20_000;
const FINAL_POINT_TIMEOUT_MS = FINAL_LOG_TIMEOUT_MS + 2_000;

type FinalPointSource = {
  readonly guest: string;
  readonly runDirectory: string;
  readonly log: Log;
  /** The term in the quorum's record of the pair. */
  readonly term: () => number;
  readonly readFirmware?: FirmwareReader | undefined;
  readonly spec: RecoverySpec | undefined;
  readonly changedBlocks: ChangedBlocks | undefined;
  readonly disks: readonly LoggedDisk[] | undefined;
  /** This and `maySend` can change while the point is being saved. */
  readonly file: () => ChangedBlocksFile | undefined;
  readonly maySend: () => boolean;
};

export const finalLogPath = ({ directory }: RecoverySpec, guest: string): string =>
  join(directory, `${guest}.final.log`);

/** Logs errors instead of rejecting. `isComplete` is false if the engine may have missed writes. */
export async function writeFinalPoint(
  source: FinalPointSource,
  opened: readonly ReadableDisk[],
  isComplete: boolean,
): Promise<void> {
  await firstWithin(FINAL_POINT_TIMEOUT_MS, [save(source, opened, isComplete)]).catch((error: unknown) => {
    source.log.error({ error }, "cannot save the final recovery point");
  });
}

async function save(source: FinalPointSource, opened: readonly ReadableDisk[], isComplete: boolean): Promise<void> {
  const { spec, changedBlocks, disks } = source;
  if (spec === undefined || changedBlocks === undefined || disks === undefined) {
    return;
  }
  const { runDirectory, term, log } = source;
  const [id, atMs, points, marks] = [randomUUID(), Date.now(), changedBlocks.points, changedBlocks.allMarks()];
  const stats = await Promise.all(opened.map(({ file }) => file.stat()));
  const stamps = Object.fromEntries(
    stats.map((each, index) => [disks[index]?.id ?? "", encodeFileStamp(disks[index]?.path ?? "", each)]),
  );
  if (isComplete) {
    changedBlocks.offer(changedBlocks.current, id);
    source.file()?.setOwnership(changedBlocks, { writer: null, stamps, isShutDown: true });
  }
  if (!source.maySend()) {
    return; // The other side may have taken over.
  }
  const firmware = captureFirmwareDisk(source.readFirmware);
  const path = finalLogPath(spec, source.guest);
  const saved =
    isComplete && points.length > 0
      ? await writeFinalLog(path, opened, marks, AbortSignal.timeout(FINAL_LOG_TIMEOUT_MS)).catch((error: unknown) => {
          log.warn({ error }, "cannot save the last writes; the final recovery point has to be read from the disks");
          return null;
        })
      : null;
  const point: FinalPoint = {
    version: 1,
    uid: spec.guest.uid,
    id,
    atMs,
    term: term(),
    disks,
    stamps,
    firmware: firmware && (await writeFirmwareDisk(firmware, join(runDirectory, FINAL_FIRMWARE_FILE))),
    log: saved,
    points,
  };
  tryWriteStateFile(join(runDirectory, FINAL_POINT_FILE), point, log);
}
