/** Sends a recovery point of disks that no guest is using. */
import { randomUUID } from "node:crypto";
import { dirname, join } from "node:path";
import { isFirmwareDisk } from "../../lib/firmware-image.ts";
import { areUnmodified } from "../../platform/linux/file-stamp.ts";
import { readStateFile } from "../../platform/linux/state-file.ts";
import type { CourierConfig, StoredGuest } from "../../replication/core/journal/recovery-spec.ts";
import type { RestoreJob } from "../../replication/core/journal/snapshot-task.ts";
import {
  CHANGED_BLOCKS_HEADER_FILE,
  CHANGED_BLOCKS_MARKS_FILE,
  CHANGED_BLOCKS_VERSION,
  type ChangedBlocksHeader,
  type LoggedDisk,
} from "../../replication/core/journal/source-port.ts";
import type { FirmwareDisk } from "../../replication/engine/journal/firmware-disk.ts";
import { type DiskShipping, roundUpToSectors, shipDisk } from "./disk-shipping.ts";
import { MARK_GRANULE_BYTES, readMarks } from "./marked-runs.ts";
import { PointStream } from "./point-stream.ts";
import type { VaultLink } from "./vault-link.ts";

type OfflinePoint = {
  readonly config: CourierConfig;
  readonly job: RestoreJob;
  readonly disks: readonly LoggedDisk[];
  readonly firmware: FirmwareDisk | undefined;
  /** The disks of the vault's newest point. */
  readonly stored: StoredGuest["disks"];
  readonly onDone: (bytes: number) => void;
};

/** Resolves with the point's id. The pod's ephemeral disks are gone, so they stay as they are in the newest point. */
export async function sendOfflinePoint(vault: VaultLink, point: OfflinePoint): Promise<string> {
  const { config, job, disks, firmware, onDone } = point;
  const { guest, objectiveSeconds, tests } = config.order;
  const [id, atMs, announced] = [randomUUID(), Date.now(), listAnnounced(point)];
  const { newestPoint } = await vault.handshake({
    tag: "hello",
    guest,
    objectiveSeconds,
    testEveryDays: tests?.everyDays,
    disks: announced,
    // For a new sender the vault drops any unfinished point.
    node: `${config.node}/${id}`,
    term: job.term,
    nowMs: atMs,
  });
  const stream = new PointStream(vault);
  for (const source of disks) {
    const disk = announced.findIndex((each) => each.id === source.id);
    const runs = findMarked(point, source, newestPoint) ?? [{ first: 0, count: countGranules(source) }];
    await shipDisk({ disk, source, runs, stream, onDone, requestHashes: (run) => vault.requestHashes(disk, run) });
  }
  for (let offset = 0; firmware !== undefined && offset < firmware.content.length; offset += MARK_GRANULE_BYTES) {
    const data = Buffer.from(firmware.content.subarray(offset, offset + MARK_GRANULE_BYTES));
    await stream.addBlocks({ disk: announced.length - 1, offset, data });
  }
  await stream.flush();
  const mark = job.task.action === "Take" ? { isFinal: true } : {};
  await vault.commitPoint({ tag: "pointEnd", id, atMs, epoch: 0, kind: "Crash", ...mark, ...stream.takeTotals() });
  return id;
}

/** In the order of the newest point, with the firmware last. */
function listAnnounced({ job: { afresh = [] }, disks, firmware, stored }: OfflinePoint): StoredGuest["disks"] {
  const present = stored.filter(({ id }) => afresh.includes(id) || disks.some((disk) => disk.id === id));
  const sizes = new Map([...present, ...disks].map(({ id, bytes }) => [id, bytes]));
  return [
    ...[...sizes].map(([id, bytes]) => ({ id, bytes })),
    ...(firmware === undefined
      ? stored.filter(({ id }) => isFirmwareDisk(id))
      : [{ id: firmware.id, bytes: firmware.content.length }]),
  ];
}

const countGranules = ({ bytes }: { readonly bytes: number }): number => Math.ceil(bytes / MARK_GRANULE_BYTES);

/** The blocks that the last engine marked, if they cover all changes since the newest point. They save reading the whole disk. */
function findMarked(
  { config }: OfflinePoint,
  source: LoggedDisk,
  newestPoint: string | null,
): DiskShipping["runs"] | undefined {
  const directory = dirname(config.sourceSocket);
  const header = readStateFile(join(directory, CHANGED_BLOCKS_HEADER_FILE)) as ChangedBlocksHeader | undefined;
  if (header?.version !== CHANGED_BLOCKS_VERSION || header.isShutDown !== true) {
    return undefined;
  }
  const index = header.disks.findIndex(({ id, bytes }) => id === source.id && roundUpToSectors(bytes) === source.bytes);
  const isComplete = header.points.some((each) => each === newestPoint) && areUnmodified([source], header.stamps);
  const marks = { path: join(directory, CHANGED_BLOCKS_MARKS_FILE), granuleCounts: header.disks.map(countGranules) };
  return index >= 0 && isComplete ? readMarks(marks, index) : undefined;
}
