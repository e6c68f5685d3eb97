/**
 * The standby's part in change tracking: it stores the last epoch that is durable on its disks, reports that to the primary,
 * and responds to a new primary's query for its own changes.
 *
 * The disks are written to after a position is stored, so its stamps allow for writes in the next few seconds. That limit is
 * extended while writes arrive. If it is extended too late, the disks are compared after a power loss.
 */
import type { Log } from "../../../platform/telemetry/log.ts";
import { CHANGED_RUNS_MAX, haveCommonPosition } from "../../core/change-position.ts";
import type { ComparisonReason } from "../../core/comparison-reason.ts";
import type { Message } from "../../core/messages.ts";
import { DirtyMap } from "../disks/dirty-map.ts";
import type { StandbyDiskRecord, StandbyRecords } from "../disks/disk-permits.ts";
import { addWrite, type WrittenSector } from "../disks/last-writes.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";
import type { ReceptionProgress } from "../session/reception.ts";
import type { CleanStop, StoredChanges } from "./change-file.ts";
import { listMissingSectors } from "./missing-writes.ts";
import { ReceivedWrites } from "./received-writes.ts";
import type { KnownChanges, RecordedVolume, VolumeChangeRecord } from "./volume-record.ts";
import { syncAndStamp } from "./volume-stamp.ts";

export type StandbyChangesOptions = {
  readonly record: VolumeChangeRecord;
  readonly describe: (disk: StandbyDisk) => RecordedVolume;
  /** Sends on the link of the current session, if its primary tracks changes. */
  readonly send: (message: Message) => void;
  readonly log: Log;
};

type Session = {
  readonly id: string;
  /** In the primary's order. */
  readonly disks: readonly StandbyDisk[];
  /** What was known of the disks when the session began. */
  readonly before: KnownChanges | undefined;
  hasBegun: boolean;
  epoch: number;
  /** The sizes of the guest's disks at that epoch. */
  sizes: readonly number[];
  hasUnstoredProgress: boolean;
  stored: StoredChanges | undefined;
  /** For each block device, by its index. */
  readonly lastWrites: Map<number, readonly WrittenSector[]>;
  /** Set from the first epoch on. */
  received?: ReceivedWrites;
  awaited?: { readonly epoch: number; readonly callback: () => void } | undefined;
};

/** Shorter than any reboot, so that a write by someone else after a power loss is noticed. */
const WRITE_WINDOW_MS = 3_000;
const WINDOW_RENEW_MS = 1_000;
/** The runs of a disk are sent in one turn of the event loop, which must not delay heartbeats. */
const DISK_RUNS_MAX = 256 * 1024;
/** As for the sync of a disk. */
const DISCARD_TIMEOUT_MS = 30_000;

const sizesOf = (disks: readonly StandbyDisk[]): number[] => disks.map(({ guestBytes, bytes }) => guestBytes ?? bytes);

/** The part by which the disk has grown counts as changed. */
function withGrowth(changed: DirtyMap, bytes: number): DirtyMap {
  const grown = changed.grownTo(bytes);
  grown.mark(changed.diskBytes, bytes - changed.diskBytes);
  return grown;
}

function hasTooManyRuns(changed: DirtyMap): boolean {
  const runs = changed.listRuns();
  let count = 0;
  while (count <= DISK_RUNS_MAX && runs.next().done !== true) {
    count += 1;
  }
  return count > DISK_RUNS_MAX;
}

/** `bytes` is the size of the guest's disk. */
function findChanges(known: KnownChanges | undefined, { id, failure }: StandbyDisk, bytes: number): StandbyDiskRecord {
  const verified = known?.changed.get(id);
  const changed = verified ?? known?.unverified?.get(id);
  const doubt = known?.doubts?.get(id) ?? (verified === undefined ? "NoRecord" : null);
  if (failure !== undefined) {
    return { id, changed: undefined, doubt: "Distrusted" };
  }
  if (changed === undefined) {
    return { id, changed, doubt };
  }
  if (changed.diskBytes > bytes) {
    return { id, changed: undefined, doubt: "Modified" };
  }
  const grown = withGrowth(changed, bytes);
  return hasTooManyRuns(grown) ? { id, changed: undefined, doubt: "TooManyChanges" } : { id, changed: grown, doubt };
}

export class StandbyChanges {
  readonly #options: StandbyChangesOptions;
  #known: KnownChanges | undefined;
  #session: Session | undefined;
  #writesUntilMs = 0;
  #storing: Promise<unknown> | undefined;

  constructor(options: StandbyChangesOptions) {
    this.#options = options;
  }

  /** Call it when a waiting QEMU's disks have been opened. */
  async open(disks: readonly StandbyDisk[]): Promise<void> {
    const { record, describe } = this.#options;
    const known = record.verify(disks.map(describe), "standby");
    this.#session = undefined;
    this.#known = known;
    const missing = disks.map(
      async (disk) => [disk.id, await listMissingSectors(disk, record.readLastWrites(disk.id) ?? [])] as const,
    );
    const { isExact } = record;
    const missingWrites = new Map(await Promise.all(missing));
    // No write has followed an exact record, so nothing else can explain a missing one. After any other record, only a comparison
    // shows whether the device has later writes or was reverted.
    const doubts = [...missingWrites]
      .filter(([, offsets]) => offsets.length > 0)
      .map(([id]) => [id, isExact ? "Modified" : (known?.doubts?.get(id) ?? "BlockDevice")] as const);
    if (isExact && doubts.length > 0) {
      record.dropCleanStop();
    }
    if (known !== undefined && this.#known === known) {
      this.#known = { ...known, missingWrites, doubts: new Map([...(known.doubts ?? []), ...doubts]) };
    }
  }

  /** Stops storing positions, and offers none. */
  reset(): void {
    this.#session = undefined;
    this.#known = undefined;
  }

  /** What is known of the disks now, including what the last session has brought. */
  get #current(): KnownChanges | undefined {
    const last = this.#session;
    if (last?.hasBegun !== true) {
      return this.#known;
    }
    const changed = new Map(last.disks.map((disk, index) => [disk.id, new DirtyMap(last.sizes[index] ?? 0)]));
    return { positions: [{ session: last.id, epoch: last.epoch, isWriter: false }], changed };
  }

  /** Returns what a session that began now would be told about these disks. */
  describe(disks: readonly StandbyDisk[]): StandbyRecords {
    const known = this.#current;
    const sizes = sizesOf(disks);
    return {
      positions: known?.positions ?? [],
      disks: disks.map((disk, index) => ({
        ...findChanges(known, disk, sizes[index] ?? 0),
        missingWrites: known?.missingWrites?.get(disk.id),
      })),
    };
  }

  beginSession(id: string, disks: readonly StandbyDisk[]): ReceptionProgress {
    this.#known = this.#current;
    const session: Session = {
      id,
      disks,
      before: this.#known,
      hasBegun: false,
      epoch: 0,
      sizes: sizesOf(disks),
      hasUnstoredProgress: true,
      stored: undefined,
      lastWrites: new Map(disks.flatMap((disk, index) => (this.#options.describe(disk).isDevice ? [[index, []]] : []))),
    };
    this.#session = session;
    // A former primary is always compared on these disks, so writes to them do not advance the position of its activity log.
    const isIgnored = disks.map(this.#options.describe).map(({ isDevice, isDisposable }) => isDevice || isDisposable);
    return {
      beforeWrite: (frame) => {
        this.#beforeWrite(session);
        if (frame === undefined) {
          return;
        }
        const { disk, offset } = frame;
        const [data, bytes] = frame.tag === "diskWrite" ? [frame.data, frame.data.length] : [undefined, frame.bytes];
        const lastWrites = session.lastWrites.get(disk);
        if (lastWrites !== undefined) {
          session.lastWrites.set(disk, addWrite(lastWrites, { offset, bytes, data }));
        }
        if (isIgnored[disk] === false) {
          session.received?.mark(disk, disks[disk]?.bytes ?? 0, offset, bytes);
        }
      },
      onCommitted: (epoch) => this.#onCommitted(session, epoch),
    };
  }

  /** Call it at intervals that are longer than a sweep of the primary's activity log. */
  forgetOldWrites(): void {
    this.#session?.received?.rotate();
  }

  /** The writes that were received lately, and the position before them. */
  readReceived(): KnownChanges | undefined {
    if (this.#session?.received === undefined) {
      return undefined;
    }
    const { id, disks, received } = this.#session;
    const changed = new Map(disks.map((disk, index) => [disk.id, received.read(index, disk.bytes)]));
    // Writes to a device are not marked, and the former primary may have that disk as an image, with an activity log.
    const devices = disks.filter((disk) => this.#options.describe(disk).isDevice);
    const doubts = new Map(devices.map((disk) => [disk.id, "BlockDevice"] as const));
    return { positions: [{ session: id, epoch: received.sinceEpoch, isWriter: false }], changed, doubts };
  }

  /** Reports the changes of each disk for which they are known since a position that the primary has too. */
  respond({ session: id, positions }: Extract<Message, { tag: "changesWanted" }>): void {
    const session = this.#session?.id === id ? this.#session : undefined;
    const isCommon = haveCommonPosition(positions, session?.before?.positions ?? []);
    const doubts = (session?.disks ?? []).map((each, disk): ComparisonReason | null => {
      const { changed, doubt } = findChanges(session?.before, each, session?.sizes[disk] ?? 0);
      if (changed !== undefined && isCommon) {
        this.#sendChanges(id, disk, changed);
      }
      return doubt ?? (isCommon ? null : "NoCommonPosition");
    });
    const knownDisks = doubts.flatMap((doubt, disk) => (doubt === null ? [disk] : []));
    this.#options.send({ tag: "changesEnd", session: id, knownDisks, doubts });
  }

  #sendChanges(session: string, disk: number, changed: DirtyMap): void {
    const runs = [...changed.listRuns()].flatMap(({ start, count }) => [start, count]);
    for (let at = 0; at < runs.length; at += 2 * CHANGED_RUNS_MAX) {
      this.#options.send({ tag: "changedRuns", session, disk, runs: runs.slice(at, at + 2 * CHANGED_RUNS_MAX) });
    }
  }

  #beforeWrite(session: Session): void {
    session.hasUnstoredProgress = true;
    const nowMs = Date.now();
    if (Math.abs(nowMs + WRITE_WINDOW_MS - this.#writesUntilMs) > WINDOW_RENEW_MS) {
      this.#writesUntilMs = nowMs + WRITE_WINDOW_MS;
      if (session === this.#session && session.stored !== undefined) {
        void this.#write(session.stored);
      }
    }
    this.#begin(session);
  }

  /** The record of an earlier session has to be gone before this one changes a disk. */
  #begin(session: Session): void {
    if (session.hasBegun) {
      return;
    }
    session.hasBegun = true;
    const discarded = this.#options.record.discard();
    for (const disk of session.disks) {
      disk.runInOrder(() => discarded, DISCARD_TIMEOUT_MS).catch(() => undefined);
    }
    this.advance();
  }

  #onCommitted(session: Session, epoch: number): void {
    const awaitedEpoch = session.awaited?.epoch ?? 0;
    const isDue = session.epoch === 0 || (session.epoch < awaitedEpoch && awaitedEpoch <= epoch);
    session.epoch = epoch;
    (session.received ??= new ReceivedWrites(epoch)).onCommitted(epoch);
    session.sizes = sizesOf(session.disks);
    this.#begin(session);
    if (isDue) {
      this.refresh();
    }
  }

  /** Stores a position that includes `epoch` as soon as possible, and then calls back. It replaces an earlier request. */
  afterStoring(epoch: number, callback: () => void): void {
    if (this.#session !== undefined) {
      this.#session.awaited = { epoch, callback };
      this.refresh();
    }
  }

  /** Stores the position as soon as possible, even if nothing was written. */
  refresh(): void {
    if (this.#session !== undefined) {
      this.#session.hasUnstoredProgress = true;
      void (this.#storing ?? Promise.resolve()).then(() => this.advance());
    }
  }

  /** Syncs the disks and stores their position, if they were written to. Call periodically. */
  advance(): void {
    const session = this.#session;
    if (session?.hasBegun === true && session.hasUnstoredProgress && this.#storing === undefined) {
      this.#storing = this.#store(session, { isVmOff: false }).finally(() => (this.#storing = undefined));
    }
  }

  /**
   * Stores the last position, after which nothing may be written. With `end`, the disks have all that the VM wrote, which
   * counts as that epoch. Resolves with true if the position is durable.
   */
  async close(isVmOff: boolean, end?: { readonly epoch: number; readonly cleanStop: CleanStop }): Promise<boolean> {
    await this.#storing;
    const session = this.#session;
    if (session?.hasBegun !== true) {
      return false;
    }
    this.#writesUntilMs = 0;
    session.epoch = end?.epoch ?? session.epoch;
    return this.#store(session, { isVmOff, cleanStop: end?.cleanStop });
  }

  async #store(session: Session, marks: Pick<StoredChanges, "isVmOff" | "cleanStop">): Promise<boolean> {
    const { describe, send, log } = this.#options;
    const { id, epoch, sizes } = session;
    session.hasUnstoredProgress = false;
    try {
      const disks = await Promise.all(
        session.disks.map(async (disk, index) => {
          const bytes = sizes[index] ?? 0;
          const lastWrites = session.lastWrites.get(index);
          await disk.sync();
          const stamp = await syncAndStamp(describe(disk));
          return { id: disk.id, bytes, stamp, changed: new DirtyMap(bytes), lastWrites };
        }),
      );
      if (session !== this.#session) {
        return false;
      }
      const positions = [{ session: id, epoch, isWriter: false }];
      session.stored = { ...marks, positions, disks, isExact: marks.cleanStop !== undefined };
      const isStored = await this.#write(session.stored);
      if (isStored && session === this.#session) {
        send({ tag: "durable", session: id, epoch });
        const { awaited } = session;
        if (awaited !== undefined && epoch >= awaited.epoch) {
          session.awaited = undefined;
          awaited.callback();
        }
      }
      return isStored;
    } catch (error) {
      log.debug({ error }, "the standby's position is not stored, because a disk cannot be synced");
      return false;
    }
  }

  #write(stored: StoredChanges): Promise<boolean> {
    const disks = stored.disks.map(({ stamp, ...disk }) => ({
      ...disk,
      stamp: { ...stamp, latestMs: Math.max(stamp.latestMs, this.#writesUntilMs) },
    }));
    return this.#options.record.store({ ...stored, disks });
  }
}
