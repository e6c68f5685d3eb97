/** Disk hash sender of a standby: hashes its disks at a limited rate, so that the primary copies only the granules that differ. */
import { setTimeout as sleep } from "node:timers/promises";
import { DISK_HASH_BYTES, encodeDiskHashes, encodeDiskHashesEnd, type Frame } from "../../core/frames.ts";
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { hashGranules } from "../disks/granule-hashes.ts";
import { initialResyncPace, chargeResyncPace } from "./resync-pace.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";

const HASH_FRAME_GRANULES = 4096;

type DiskHashSenderOptions = {
  readonly disks: readonly StandbyDisk[];
  readonly connection: FrameConnection<Frame>;
  /** The highest rate at which disks may be read for a comparison; undefined if unlimited. */
  readonly resyncMiBPerSecond: () => number | undefined;
  readonly hasEnded: () => boolean;
};

/** A volume may be larger than the VM's disk. The granule in which that disk ends is hashed only up to there, as on the primary. */
async function hashAsGuestDisk(disk: StandbyDisk, run: Parameters<typeof hashGranules>[1]): Promise<Buffer> {
  const hashes = await hashGranules(disk, run);
  const { file, isDevice, bytes, guestBytes = bytes } = disk;
  const last = Math.floor(guestBytes / GRANULE_BYTES);
  if (guestBytes < bytes && last >= run.first && last < run.first + run.count) {
    const hash = await hashGranules({ file, isDevice, bytes: guestBytes }, { ...run, first: last, count: 1 });
    hashes.set(hash, (last - run.first) * DISK_HASH_BYTES);
  }
  return hashes;
}

export class DiskHashSender {
  readonly #options: DiskHashSenderOptions;
  /** The pace at which the disks are read for a comparison. */
  #pace = initialResyncPace;

  constructor(options: DiskHashSenderOptions) {
    this.#options = options;
  }

  /**
   * Sends the hashes of a whole disk, in the order of its granules, as fast as the primary takes them. It first waits
   * for the writes of earlier sessions: landing later, they would change granules that already count as equal.
   */
  async send(disk: number): Promise<void> {
    const { disks, connection } = this.#options;
    const target = disks[disk];
    if (target === undefined) {
      throw new Error(`hashes requested for disk ${disk}, which this replica does not have`);
    }
    await target.settle();
    const count = Math.ceil(target.bytes / GRANULE_BYTES);
    const throttleRead = (bytes: number): Promise<void> => this.#throttleRead(bytes);
    for (let first = 0; first < count && !this.#options.hasEnded(); first += HASH_FRAME_GRANULES) {
      const run = { first, count: Math.min(HASH_FRAME_GRANULES, count - first), throttleRead };
      connection.send(encodeDiskHashes(disk, first, await hashAsGuestDisk(target, run)));
      await connection.drained();
    }
    connection.send(encodeDiskHashesEnd(disk));
  }

  async #throttleRead(bytes: number): Promise<void> {
    const limit = this.#options.resyncMiBPerSecond();
    if (limit !== undefined && !this.#options.hasEnded()) {
      const startMs = Math.max(this.#pace.nextAtMs, monotonicMs());
      const chunk = { bytes, bytesPerSecondMax: limit * 2 ** 20, hasGuestWritten: false };
      this.#pace = chargeResyncPace(this.#pace, chunk, startMs); // Before the wait, because other reads are in flight.
      await sleep(Math.max(0, startMs - monotonicMs()));
    }
  }
}
