/**
 * The primary's part in change tracking: it continues the change record across a failover, a restart of the engine and a stop
 * of the VM, and merges it with the standby's changes at the start of a session.
 *
 * Dirty bitmaps in QEMU cover the times without mirrors. The record is stored in the run directory for the next engine, which
 * adds those bitmaps to it. That file is valid only for this QEMU, and is removed whenever a bitmap is.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { UnmirroredWrites } from "../../../platform/qemu/unmirrored-writes.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import { type ComparisonReason, formatComparisonReason } from "../../core/comparison-reason.ts";
import type { Generation } from "../../core/generation.ts";
import type { Message } from "../../core/messages.ts";
import { DirtyMap, GRANULE_BYTES } from "../disks/dirty-map.ts";
import type { PrimaryDisks } from "../disks/primary-disks.ts";
import { QemuFiles } from "../disks/qemu-files.ts";
import type { Guest } from "../guest/guest.ts";
import { qemuIdOf } from "../journal/source-disks.ts";
import { ActivityLog } from "./activity-log.ts";
import { ChangeFile, type StoredChanges, type StoredDiskChanges } from "./change-file.ts";
import type { KnownChanges, RecordedVolume, VolumeChangeRecord } from "./volume-record.ts";
import { syncAndStamp, type VolumeStamp } from "./volume-stamp.ts";

export type PrimaryChangesOptions = {
  readonly runDirectory: string;
  readonly record: VolumeChangeRecord;
  readonly generation: () => Generation | undefined;
  readonly describe: (disks: PrimaryDisks) => readonly RecordedVolume[];
  readonly log: Log;
};

type Tracked = { readonly guest: Guest; readonly disks: PrimaryDisks };
type Recording = { readonly guest: Guest; readonly sizes: readonly number[]; readonly started: Promise<boolean> };
type Query = {
  readonly session: string;
  readonly changed: Map<number, DirtyMap>;
  readonly resolve: (knownDisks: readonly number[]) => void;
};

/** A failover does not wait longer for QEMU to add its bitmaps. */
const BITMAPS_TIMEOUT_MS = 1_000;
/**
 * After a takeover the VM gets this time to serve its waiting clients, because the engine and QEMU's main loop read the bitmaps at
 * a higher priority. No write is missed meanwhile, and a new standby takes longer to start.
 */
const CATCH_UP_MS = 300;

export class PrimaryChanges {
  readonly #options: PrimaryChangesOptions;
  readonly #runFile: ChangeFile;
  #left: StoredChanges | undefined;
  #recording: Recording | undefined;
  #caughtUp: Promise<void> | undefined;
  #takenOver: KnownChanges | undefined;
  /** Why the changes of a disk are not known here, by its ID, and on the standby, by its index. */
  #doubts: KnownChanges["doubts"];
  #standbyDoubts: readonly (ComparisonReason | null)[] = [];
  #isDistrusted = false;
  #tracked: Tracked | undefined;
  /** False while QEMU's bitmaps may have writes that the record lacks. */
  #isComplete = false;
  #lossCount = 0;
  readonly #queue = new SerialQueue();
  #collected: Promise<void> = Promise.resolve();
  #query: Query | undefined;
  #activityLog: ActivityLog | undefined;

  constructor(options: PrimaryChangesOptions) {
    this.#options = options;
    this.#runFile = new ChangeFile(join(options.runDirectory, "changes.json"), options.log);
  }

  /** Resolves when the writes from before the last start of the mirrors are in the record. Never rejects. */
  get collected(): Promise<void> {
    return this.#collected;
  }

  /** The disks, if every write to them is in their record. */
  get completeDisks(): PrimaryDisks | undefined {
    return this.#isComplete && this.#tracked?.disks.hasMirrors === true ? this.#tracked.disks : undefined;
  }

  async load(generation: Generation | undefined): Promise<void> {
    this.#left = await this.#runFile.read(generation);
  }

  distrust(): void {
    this.#left = undefined;
    this.#takenOver = undefined;
    this.#isDistrusted = true;
    this.#tracked?.disks.changes.distrust();
    void this.#runFile.remove();
  }

  /** Resolves with true when a waiting QEMU has its bitmaps. They are checked again only after a failure or a change of size. */
  startRecording(guest: Guest, sizes: readonly number[]): Promise<boolean> {
    const earlier = this.#recording;
    const start = async (): Promise<boolean> => {
      const isCurrent = earlier?.guest === guest && (await earlier.started) && earlier.sizes.join() === sizes.join();
      if (!isCurrent) {
        await openBitmaps(guest, sizes).bitmaps.startRecording();
      }
      return true;
    };
    this.#recording = { guest, sizes, started: start().catch(() => false) };
    return this.#recording.started;
  }

  /**
   * Call it before the guest runs on disks that are at `position`, because the mirrors start only afterwards. `received` extends
   * the record back to an earlier position.
   */
  async beforeTakeover(
    guest: Guest,
    sizes: readonly number[],
    position: ChangePosition,
    received?: KnownChanges,
  ): Promise<void> {
    const started = this.startRecording(guest, sizes);
    const positions = [...(received?.positions ?? []), position];
    const known = { ...received, positions, changed: new Map(received?.changed) };
    this.#takenOver = (await firstWithin(BITMAPS_TIMEOUT_MS, [started])) === true ? known : undefined;
    this.#caughtUp = sleep(CATCH_UP_MS);
  }

  onMirrorLost(): void {
    this.#isComplete = false;
    this.#lossCount += 1;
    this.#activityLog?.onMirrorLost();
  }

  onMirrorsStarted(guest: Guest, disks: PrimaryDisks): void {
    const isFirst = this.#tracked?.disks !== disks;
    const tracked = { guest, disks };
    const lossCount = this.#lossCount;
    this.#tracked = tracked;
    if (isFirst) {
      const { record, describe, log } = this.#options;
      void this.#activityLog?.close(false);
      this.#activityLog = new ActivityLog({
        qemu: guest.found,
        qmp: guest.qmp,
        disks,
        volumes: describe(disks),
        record,
        log,
      });
    }
    this.#isComplete = false;
    this.#collected = this.#enqueue(async () => {
      try {
        await this.#collect(tracked, isFirst);
      } catch (error) {
        disks.changes.distrust();
        this.#options.log.warn({ error }, "cannot read QEMU's record of the VM's writes: the disks will be compared");
      }
      this.#isComplete = lossCount === this.#lossCount && this.#tracked === tracked;
      await this.#save();
    });
  }

  async #collect(tracked: Tracked, isFirst: boolean): Promise<void> {
    const { guest, disks } = tracked;
    const hasRun = guest.hasRun || guest.isIncoming;
    const known = isFirst ? this.#findEarlier(tracked, hasRun) : undefined;
    if (known !== undefined) {
      this.#doubts = known.doubts;
      disks.changes.restore(known.positions, indexByDisk(disks, known.changed), indexByDisk(disks, known.unverified));
    }
    if (isFirst && hasRun) {
      void this.#options.record.discard();
    }
    await this.#removeRunFile();
    await this.#caughtUp;
    const { bitmaps, indexes } = openTrackedBitmaps(tracked);
    const unknownDisks = await bitmaps.collect(({ disk, offset, bytes }) => {
      disks.changes.mark(indexes[disk] ?? -1, offset, bytes);
    });
    if (isFirst && hasRun) {
      // A disk that was resized under a waiting QEMU has no bitmap, which casts no doubt on the others.
      unknownDisks.forEach((disk) => disks.changes.distrustDisk(indexes[disk] ?? -1));
    } else if (!isFirst && unknownDisks.length > 0) {
      disks.changes.distrust();
    }
  }

  /** The record that the disks had when this engine found them. */
  #findEarlier({ guest, disks }: Tracked, hasRun: boolean): KnownChanges | undefined {
    if (!hasRun) {
      return this.#options.record.verify(this.#options.describe(disks), "primary");
    }
    if (guest.isIncoming) {
      const known = disks.sizes.filter(({ id }) => this.#takenOver?.doubts?.has(id) !== true);
      const changed = new Map(
        known.map(({ id, bytes }) => [id, this.#takenOver?.changed.get(id) ?? new DirtyMap(bytes)]),
      );
      return this.#takenOver && { ...this.#takenOver, changed };
    }
    const own = (this.#left?.disks ?? []).filter(({ stamp }) => stamp.identity === qemuIdOf(guest.found));
    const collect = (field: "changed" | "unverified"): ReadonlyMap<string, DirtyMap> =>
      new Map(own.flatMap(({ id, [field]: map }) => (map === undefined ? [] : [[id, map] as const])));
    return (
      this.#left && { positions: this.#left.positions, changed: collect("changed"), unverified: collect("unverified") }
    );
  }

  /**
   * Drops QEMU's marks from before the previous call, which the record has by now. Call it at long intervals: a write is in
   * the bitmap before it arrives here.
   */
  renewBitmaps(): void {
    void this.#enqueue(async () => {
      if (this.#tracked !== undefined && this.completeDisks?.isDelayingWrites === false) {
        await this.#removeRunFile();
        await openTrackedBitmaps(this.#tracked).bitmaps.rotate();
        await this.#save();
      }
    });
  }

  /** Call it every second. */
  advanceActivityLog(): void {
    if (this.completeDisks !== undefined) {
      void this.#activityLog?.advance();
    }
  }

  async #removeRunFile(): Promise<void> {
    if (!(await this.#runFile.remove())) {
      throw new Error("the stored change record cannot be removed");
    }
  }

  /** Stores the record for the next engine. An older one is still true, but may lack the standby's position. */
  save(): void {
    void this.#enqueue(() => this.#save());
  }

  async #save(): Promise<void> {
    if (this.#tracked !== undefined && this.#isComplete) {
      const { guest, disks } = this.#tracked;
      const stamp = { identity: qemuIdOf(guest.found), earliestMs: 0, latestMs: 0 };
      const stored = { positions: disks.changes.positions, disks: listStored(disks, () => stamp) };
      await this.#runFile.write({ ...stored, isExact: true, isVmOff: false }, this.#options.generation());
    }
  }

  /** Stores the record with the volumes. Their QEMU must never write again. */
  async storeWithVolumes(disks: PrimaryDisks, marks: Pick<StoredChanges, "isVmOff" | "cleanStop">): Promise<void> {
    void this.#activityLog?.close(false);
    const stamps = await Promise.all(this.#options.describe(disks).map(syncAndStamp));
    const stored = listStored(disks, (index) => stamps[index]).map((disk) => ({
      ...disk,
      lastWrites: disks.readLastWrites(disk.id),
    }));
    await this.#options.record.store({ positions: disks.changes.positions, disks: stored, ...marks, isExact: true });
  }

  /** Resolves when QEMU's monitor is no longer in use. `isLast`: no engine follows, so the bitmaps are removed. */
  close(isLast: boolean): Promise<void> {
    return this.#enqueue(async () => {
      await this.#save(); // A session may have begun, and moved the standby's position, just before the exit.
      const tracked = this.#tracked;
      this.#tracked = undefined;
      const closed = this.#activityLog?.close(isLast);
      if (isLast && tracked !== undefined) {
        await this.#removeRunFile();
        await openTrackedBitmaps(tracked).bitmaps.stopRecording();
        await closed;
      }
    });
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    return this.#queue.run(work).catch((error: unknown) => {
      this.#options.log.debug({ error }, "cannot update the change record for the next engine");
    });
  }

  // Sessions.

  /** Resolves with the standby's changes on each disk for which it knows them. Never settles if the session ends first. */
  async queryStandby(session: string, send: (message: Message) => void): Promise<ReadonlyMap<number, DirtyMap>> {
    const disks = this.#tracked?.disks;
    this.#standbyDoubts = [];
    if (disks === undefined || disks.changes.positions.length === 0) {
      return new Map();
    }
    const changed = new Map(disks.sizes.map(({ bytes }, index) => [index, new DirtyMap(bytes)]));
    const { promise, resolve } = Promise.withResolvers<readonly number[]>();
    this.#query = { session, changed, resolve };
    send({ tag: "changesWanted", session, positions: disks.changes.positions });
    const knownDisks = await promise;
    for (const [disk, map] of changed) {
      if (!knownDisks.includes(disk) && map.dirtyCount > 0) {
        disks.changes.addPeerChanges(disk, map);
      }
    }
    return new Map([...changed].filter(([disk]) => knownDisks.includes(disk)));
  }

  receiveResponse(message: Extract<Message, { tag: "changedRuns" | "changesEnd" }>): void {
    const query = this.#query;
    if (query?.session !== message.session) {
      return;
    }
    if (message.tag === "changesEnd") {
      this.#standbyDoubts = message.doubts ?? [];
      query.resolve(message.knownDisks);
      this.#query = undefined;
      return;
    }
    for (let at = 0; at < message.runs.length; at += 2) {
      const [start = 0, count = 0] = message.runs.slice(at, at + 2);
      query.changed.get(message.disk)?.mark(start * GRANULE_BYTES, count * GRANULE_BYTES);
    }
  }

  /** Explains why a disk would be compared. Call it after the standby's response, and before the records are merged. */
  explainComparison(disk: number, id: string): string {
    if (this.#tracked?.disks.changes.isKnown(disk) === true) {
      return formatComparisonReason("standby", this.#standbyDoubts[disk] ?? "NoRecord");
    }
    return formatComparisonReason("primary", this.#isDistrusted ? "Distrusted" : (this.#doubts?.get(id) ?? "NoRecord"));
  }

  /** Call it when the standby has `epoch` durably. */
  confirm(session: string, epoch: number): void {
    const changes = this.#tracked?.disks.changes;
    const isFirst = changes?.positions.at(-1)?.epoch === 0;
    changes?.confirm(session, epoch);
    if (isFirst) {
      this.#doubts = undefined;
      this.#isDistrusted = false;
      this.save();
    }
  }
}

/** Omits the map of a disk that has changed its size since. */
const indexByDisk = (disks: PrimaryDisks, maps: KnownChanges["unverified"]): ReadonlyMap<number, DirtyMap> =>
  new Map(
    disks.sizes.flatMap(({ id, bytes }, index) => {
      const map = maps?.get(id);
      return map?.diskBytes === bytes ? [[index, map] as const] : [];
    }),
  );

/** A discarded granule has zeros on the standby, but may have anything here. Only this engine knows to expect that. */
function listStored(disks: PrimaryDisks, stampOf: (disk: number) => VolumeStamp | undefined): StoredDiskChanges[] {
  return disks.sizes.flatMap(({ id, bytes }, index) => {
    const [discarded, stamp] = [disks.readDiscarded(index), stampOf(index)];
    const marks = disks.changes.isComplete(index) ? disks.changes.readMarks(index) : undefined;
    if (discarded !== undefined) {
      marks?.union(discarded);
    }
    const maps = disks.changes.isKnown(index) ? { changed: marks } : { changed: undefined, unverified: marks };
    return stamp === undefined ? [] : [{ id, bytes, stamp, ...maps }];
  });
}

type Bitmaps = { readonly bitmaps: UnmirroredWrites; readonly indexes: readonly number[] };

/** `indexes` has the index among the guest's disks for each disk with a bitmap. */
function openBitmaps({ qmp, found, disks }: Guest, sizes: readonly number[]): Bitmaps {
  const indexes = disks.flatMap(({ isReadOnly }, index) => (isReadOnly ? [] : [index]));
  const nodes = indexes.map((index) => ({ node: disks[index]?.device ?? "", bytes: sizes[index] ?? 0 }));
  const socket = new QemuFiles(found).shared("unseen.sock");
  return { bitmaps: new UnmirroredWrites(qmp, socket, nodes, "twinrun-changed-"), indexes };
}

function openTrackedBitmaps({ guest, disks }: Tracked): Bitmaps {
  const sizes = disks.sizes.map(({ bytes }) => bytes);
  return openBitmaps(guest, sizes);
}
