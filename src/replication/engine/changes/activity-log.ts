/**
 * Activity log, like DRBD's: the extents in which the primary's images may differ from a position that the standby has
 * confirmed, even after a power loss. QEMU's shim marks an extent durably before it writes there
 * (platform/memory/shim/activity-log.c). This file removes the marks again, in sweeps:
 *
 *   1. QEMU is switched to the other table of each log, which starts with the extents that were written recently.
 *   2. QEMU completes its requests, so every write that relied on the former table has been mirrored.
 *   3. Once the standby has confirmed those writes, the images are synced and the new position is stored.
 *   4. The former table is cleared.
 *
 * The stored position and the marks are true together after every step, and for as long as this QEMU runs, with or without an
 * engine. A snapshot of the server has an earlier position, and none of the later marks; received-writes.ts covers those writes.
 */
import { type FileHandle, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { ACTIVITY_SLOTS, ActivitySlots } from "../../../platform/memory/activity-slots.ts";
import { pinFile } from "../../../platform/linux/pinned-path.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { FoundGuest } from "../../core/assignment.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import { DirtyMap } from "../disks/dirty-map.ts";
import type { PrimaryDisks } from "../disks/primary-disks.ts";
import {
  activityPathOf,
  createActivityFile,
  extentShiftOf,
  removeActivityFile,
  writeActivityTable,
} from "./activity-file.ts";
import type { RecordedVolume, VolumeChangeRecord } from "./volume-record.ts";
import { syncAndStamp } from "./volume-stamp.ts";

export type ActivityLogOptions = {
  readonly qemu: Pick<FoundGuest, "pid" | "qemuRoot">;
  readonly qmp: Pick<QmpClient, "execute">;
  readonly disks: Pick<PrimaryDisks, "changes" | "sizes" | "sync" | "readDiscarded" | "isDelayingWrites">;
  readonly volumes: readonly RecordedVolume[];
  readonly record: Pick<VolumeChangeRecord, "storeActivity" | "discardActivity">;
  readonly log: Log;
  readonly sweepIntervalMs?: number;
};

type LoggedDisk = { readonly slot: number; readonly volume: RecordedVolume; readonly file: FileHandle };

/** A sweep after its first step. `lastWrite` is known after the second. */
type Sweep = { readonly generation: number; lastWrite: Pick<ChangePosition, "session" | "epoch"> | undefined };

const SWEEP_INTERVAL_MS = 5_000;
/** A record with many discarded granules is large, so it is stored less often. */
const STORE_TIME_FACTOR = 20;

/** False for a block device, and for an image that is mounted by itself: the directory around it may not outlive QEMU. */
async function hasPlaceForLog({ isDevice, file, path }: RecordedVolume): Promise<boolean> {
  const directory = await pinFile(dirname(path)).useUntilSettled((pinned) => stat(pinned));
  return !isDevice && directory.dev === (await file.stat()).dev;
}

export class ActivityLog {
  readonly #options: ActivityLogOptions;
  #slots: ActivitySlots | undefined;
  #logged: LoggedDisk[] = [];
  /** The sizes of the disks for which the files were created. */
  #layout: string | undefined;
  #sweep: Sweep | undefined;
  #hasMarks = false;
  #storedSession: string | undefined;
  #failedSession: string | undefined;
  #nextSweepAtMs = 0;
  #working: Promise<void> | undefined;
  #closed: Promise<void> | undefined;

  constructor(options: ActivityLogOptions) {
    this.#options = options;
  }

  /** Takes the steps that are due. Call it periodically while every write is mirrored. Never rejects. */
  advance(): Promise<void> {
    const session = this.#confirmed?.session;
    if (session !== undefined) {
      this.#working ??= this.#takeSteps(session)
        .catch((error: unknown) => this.#fail(session, error))
        .finally(() => (this.#working = undefined));
    }
    return this.#working ?? Promise.resolve();
  }

  /** The session's standby may lack writes from now on, so their marks have to stay. */
  onMirrorLost(): void {
    this.#failedSession = this.#options.disks.changes.positions.at(-1)?.session;
  }

  /** Ends the sweeps. QEMU continues to log for the next engine, unless this one `isLast`. */
  close(isLast: boolean): Promise<void> {
    return (this.#closed ??= this.#close(isLast));
  }

  async #close(isLast: boolean): Promise<void> {
    await this.#working;
    if (isLast && this.#slots !== undefined && (await this.#options.record.discardActivity())) {
      this.#slots.reset();
      await Promise.allSettled(this.#logged.map(({ volume }) => removeActivityFile(volume.path)));
    }
    await this.#closeFiles();
    this.#slots?.close();
  }

  /** The position that the standby of the current session has confirmed. */
  get #confirmed(): ChangePosition | undefined {
    const position = this.#options.disks.changes.positions.at(-1);
    const isUsable = this.#closed === undefined && position?.session !== this.#failedSession;
    return isUsable && position?.isWriter === true && position.epoch > 0 ? position : undefined;
  }

  async #takeSteps(session: string): Promise<void> {
    const layout = this.#options.disks.sizes.map(({ bytes }) => bytes).join();
    if (layout !== this.#layout) {
      await this.#createFiles();
      this.#layout = layout;
    }
    if (this.#slots === undefined || this.#logged.length === 0) {
      return;
    }
    if (this.#sweep === undefined && monotonicMs() >= this.#nextSweepAtMs) {
      await this.#switchTables(this.#slots, session);
    }
    const sweep = this.#sweep;
    if (sweep !== undefined && sweep.lastWrite?.session !== session) {
      sweep.lastWrite = await this.#drain(session);
    }
    const position = this.#confirmed;
    if (sweep?.lastWrite !== undefined && position?.session === session && position.epoch >= sweep.lastWrite.epoch) {
      await this.#finishSweep(sweep, position);
    }
  }

  async #createFiles(): Promise<void> {
    const { qemu, qmp, disks, volumes, record, log } = this.#options;
    const slots = (this.#slots ??= ActivitySlots.open(qemu.pid));
    await this.#closeFiles();
    if (slots === undefined) {
      log.info({}, "QEMU has no activity log, as with io_uring, so its disks are compared after a power loss");
      return;
    }
    if (!(await record.discardActivity())) {
      throw new Error("the position of the former log cannot be removed");
    }
    slots.reset();
    const warn = (path: string, error: unknown): void =>
      log.warn(
        { error, path },
        "a disk has no activity log, so it is compared after a power loss: make the path writable",
      );
    for (const [slot, volume] of volumes.slice(0, ACTIVITY_SLOTS).entries()) {
      if (!volume.isDisposable && (await hasPlaceForLog(volume))) {
        await this.#createFile(slots, slot, volume, disks.sizes[slot]?.bytes ?? 0).catch((error: unknown) =>
          warn(activityPathOf(volume.path), error),
        );
      }
    }
    await qmp.execute("query-status", {});
    for (const disk of this.#logged.filter(({ slot }) => slots.findProblem(slot) !== undefined)) {
      warn(activityPathOf(disk.volume.path), new Error(slots.findProblem(disk.slot)));
      this.#logged = this.#logged.filter((each) => each !== disk);
      await disk.file.close();
    }
  }

  async #createFile(slots: ActivitySlots, slot: number, volume: RecordedVolume, bytes: number): Promise<void> {
    const { qemuRoot } = this.#options.qemu;
    const file = await createActivityFile(volume.path, await volume.file.stat(), bytes);
    try {
      await pinFile(dirname(volume.path)).useUntilSettled(syncPath);
      const [image, created] = await Promise.all([volume.file.stat({ bigint: true }), file.stat({ bigint: true })]);
      const path = activityPathOf(qemuRoot === "/" ? volume.path : volume.path.slice(qemuRoot.length));
      const log = { path, inode: created.ino };
      slots.assign(slot, { device: image.dev, inode: image.ino, extentShift: extentShiftOf(bytes), log });
      this.#logged.push({ slot, volume, file });
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  async #switchTables(slots: ActivitySlots, session: string): Promise<void> {
    this.#nextSweepAtMs = monotonicMs() + (this.#options.sweepIntervalMs ?? SWEEP_INTERVAL_MS);
    const tables = this.#logged.map(({ slot, file }) => ({ slot, file, extents: slots.takeWritten(slot) }));
    const isWritten = tables.some(({ extents }) => extents.length > 0);
    if (isWritten || this.#hasMarks || this.#storedSession !== session) {
      const generation = slots.allocateGeneration();
      for (const { slot, file, extents } of tables) {
        await writeActivityTable(file, generation, extents);
        slots.setGeneration(slot, generation, extents);
      }
      this.#hasMarks = isWritten;
      this.#sweep = { generation, lastWrite: undefined };
    }
  }

  /** QEMU's main loop waits during a drain, so none is begun while a disk or the standby is slow to respond. */
  async #drain(session: string): Promise<Sweep["lastWrite"]> {
    const { qmp, disks } = this.#options;
    await disks.sync();
    if (disks.isDelayingWrites || this.#confirmed?.session !== session) {
      return undefined;
    }
    // Every transaction begins with a drain. If QEMU has died, the log is needed as it is.
    return qmp.execute("transaction", { actions: [] }, { timeoutMs: 0 }).then(
      () => ({ session, epoch: disks.changes.lastWriteEpoch }),
      () => undefined,
    );
  }

  async #finishSweep({ generation }: Sweep, position: ChangePosition): Promise<void> {
    const { disks, volumes, record } = this.#options;
    const loggedDisks = this.#logged.map(({ volume }) => volume.id);
    const stamps = await Promise.all(volumes.map(syncAndStamp));
    const problem = this.#logged.map(({ slot }) => this.#slots?.findProblem(slot)).find((each) => each !== undefined);
    if (problem !== undefined) {
      throw new Error(problem);
    }
    if (this.#confirmed?.session !== position.session) {
      return;
    }
    const stored = stamps.map((stamp, index) => {
      const { id = "", bytes = 0 } = disks.sizes[index] ?? {};
      const isKnown = disks.changes.isKnown(index) && (volumes[index]?.isReadOnly === true || loggedDisks.includes(id));
      // A discarded granule has zeros on the standby, but may have anything here.
      const changed = isKnown ? (disks.readDiscarded(index) ?? new DirtyMap(bytes)) : undefined;
      return { id, bytes, stamp, changed };
    });
    const startedAtMs = monotonicMs();
    if (!(await record.storeActivity({ positions: [position], disks: stored, loggedDisks }))) {
      throw new Error("its position cannot be stored");
    }
    const nowMs = monotonicMs();
    this.#nextSweepAtMs = Math.max(this.#nextSweepAtMs, nowMs + (nowMs - startedAtMs) * STORE_TIME_FACTOR);
    this.#storedSession = position.session;
    await Promise.all(this.#logged.map(({ file }) => writeActivityTable(file, generation + 1, [])));
    this.#sweep = undefined;
  }

  /** A failed sync may have lost writes, so the log is not tried again before the next resync. */
  async #fail(session: string, error: unknown): Promise<void> {
    if (this.#closed !== undefined) {
      return;
    }
    const { record, log } = this.#options;
    log.warn({ error }, "the activity log has failed, so the disks are compared after a power loss: check the volumes");
    this.#failedSession = session;
    if (await record.discardActivity()) {
      this.#slots?.reset();
    }
    await this.#closeFiles();
  }

  async #closeFiles(): Promise<void> {
    this.#layout = undefined;
    this.#sweep = undefined;
    this.#storedSession = undefined;
    await Promise.allSettled(this.#logged.splice(0).map(({ file }) => file.close()));
  }
}
