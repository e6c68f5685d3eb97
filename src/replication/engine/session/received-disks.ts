/** Applies the disk writes and flushes of a session to a standby's disks, and notices when those fall behind. */
import type { DiskWriteWatcher } from "../disks/disk-write-watcher.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";
import type { StandbyFirmware } from "../disks/standby-firmware.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { applyDiskFrame, type SessionDiskFrame, type SessionDiskStep } from "./disk-frames.ts";
import { findFirmwarePart } from "./firmware-frames.ts";
import { FlushOrder } from "./flush-order.ts";

export type ReceivedDisksOptions = {
  readonly disks: readonly StandbyDisk[];
  readonly firmware?: StandbyFirmware | undefined;
  readonly watcher?: DiskWriteWatcher | undefined;
  readonly beforeWrite: (frame: SessionDiskFrame) => void;
  /** Called when `isBehind` changes, and with each step while it is true. */
  readonly onBacklog: () => void;
  /** Called regularly while acknowledgements wait for disks that are making progress. */
  readonly onSlow: () => void;
  readonly onFailed: (error: unknown) => void;
};

/** A quarter of the shortest timeout of an acknowledgement. */
const SLOW_NOTICE_MS = 250;

export class ReceivedDisks {
  readonly flushes: FlushOrder;
  readonly #options: ReceivedDisksOptions;
  #isBehind = false;
  #noticeTimer: NodeJS.Timeout | undefined;
  #hasEnded = false;

  constructor(options: ReceivedDisksOptions) {
    this.#options = options;
    this.flushes = new FlushOrder(options.disks);
  }

  /** True while no more should be read from the primary. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /** Throws if the disk does not exist, or has failed. */
  apply(step: SessionDiskStep): void {
    const { disks, firmware, watcher, beforeWrite, onFailed } = this.#options;
    if (step.tag !== "diskFlush") {
      beforeWrite(step);
    }
    const part = findFirmwarePart(step.disk);
    if (part !== undefined && step.tag === "diskWrite" && firmware !== undefined) {
      firmware.write(part, step.data, disks).catch(onFailed);
      return;
    }
    const disk = disks[step.disk];
    if (disk === undefined) {
      throw new Error(`a write to disk ${step.disk}, which this replica does not have`);
    }
    if (disk.failure !== undefined) {
      throw disk.failure; // The disk failed in an earlier session.
    }
    if (step.tag === "diskFlush") {
      this.flushes.flush(disk, step.isAwaited);
      this.#scheduleNotice();
    } else {
      this.flushes.beforeWrite(disk);
      applyDiskFrame(step, disk, watcher);
    }
    this.#checkBacklog(disk);
  }

  end(): void {
    this.#hasEnded = true;
  }

  #checkBacklog(disk: StandbyDisk): void {
    const { onBacklog, onFailed } = this.#options;
    if (!this.#isBehind && disk.isBehind) {
      this.#isBehind = true;
      this.#scheduleNotice();
      disk.catchUp().then(() => {
        this.#isBehind = false;
        onBacklog();
      }, onFailed);
    }
    if (this.#isBehind) {
      onBacklog();
    }
  }

  /** The notices make the primary slow the VM instead of dropping this standby. So a disk that hangs gets none. */
  #scheduleNotice(): void {
    this.#noticeTimer ??= setTimeout(() => {
      this.#noticeTimer = undefined;
      if (this.#hasEnded || !(this.#isBehind || this.flushes.isAnyAwaited)) {
        return;
      }
      if (!this.#options.disks.some((disk) => disk.isHanging(monotonicMs()))) {
        this.#options.onSlow();
      }
      this.#scheduleNotice();
    }, SLOW_NOTICE_MS).unref();
  }
}
