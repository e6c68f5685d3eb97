/**
 * Reader of the shim's write ring (platform/memory/shim/write-ring.c). It passes the records to the primary's disks in batches, and
 * frees their space once the standby has them.
 *
 * A write in the ring has completed for the VM. So call `drain` before relying on having seen every completed write.
 */
import { messageOf } from "../../../lib/failure.ts";
import { readProcText } from "../../../platform/linux/linux-process.ts";
import { isPositionReached, WriteRing } from "../../../platform/memory/write-ring.ts";
import { createFlushBatch, type DiskBatch, parseDiskRecords } from "../../core/disk-records.ts";
import type { MirrorSink, RingLink } from "./mirror-target.ts";
import { hasOpen } from "./open-files.ts";

export type RingSink = Pick<MirrorSink, "acknowledged" | "backpressure"> & {
  /** Ends the epoch if the VM has passed a checkpoint, with `drainPaused`. */
  updateEpoch(): void;
  /** Throws a RangeError if a record does not fit its disk. The batch's bytes belong to the sink from here on. */
  writeBatch(batch: DiskBatch): void;
  /** Some records were dropped. */
  onCorrupt(reason: string): void;
};

/** Nobody waits for a write before a flush or a packet follows it, so writes are gathered. */
const GATHERED = { bytes: 512 * 1024, ms: 4 };
/** Longer backpressure also closes the free space, in which a thousand small commits would fit. */
const BACKPRESSURE_MS = 10;
/** With these options QEMU does not call fdatasync for a flush, or sends one disk's requests from several threads. */
const UNSUPPORTED_OPTION = /io_uring|iothread-vq-mapping|cache=unsafe|no-flush(?:=(?:on|yes|true)|"\s*:\s*true)/;

export class RingReader implements RingLink {
  readonly ring: WriteRing;
  readonly #sink: RingSink;
  readonly #timer = setTimeout(() => this.#poll(), GATHERED.ms).unref();
  /** By disk. */
  readonly #flushedRequests = new Map<number, number>();
  #takesWrites = true;
  #polledAt: number;
  #confirmed: number;
  #confirming: Promise<void> | undefined;
  /** The position after the last flush, until that is confirmed. */
  #flushedAt: number | undefined;
  #isFlushExpected = false;
  #isMakingSpace = false;
  /** Called when the standby has more of the records. */
  onConfirmed: () => void = () => undefined;

  /** Undefined if the shim has no ring, or could miss a flush. `images` are descriptors of the disks. */
  static open(pid: number, images: readonly number[], sink: RingSink): RingReader | undefined {
    const commandLine = readProcText(`/proc/${pid}/cmdline`);
    const isSupported =
      commandLine !== undefined && !UNSUPPORTED_OPTION.test(commandLine) && images.every((fd) => hasOpen(pid, fd));
    const ring = isSupported ? WriteRing.open(pid, images) : undefined;
    return ring && new RingReader(ring, sink);
  }

  private constructor(ring: WriteRing, sink: RingSink) {
    this.ring = ring;
    this.#sink = sink;
    this.#polledAt = this.#confirmed = ring.tail;
    ring.onWake = () => this.#poll();
  }

  /** Otherwise writes use the mirror's socket, and a flush is read together with the next one of them. */
  setTakesWrites(takesWrites: boolean): void {
    this.#takesWrites = takesWrites;
    this.ring.setTakesWrites(takesWrites);
    this.#timer.refresh();
  }

  encodeOffer(disk: number): Buffer {
    this.#flushedRequests.delete(disk); // The new connection counts from the start.
    return this.ring.encodeOffer(disk);
  }

  countFlushedRequests(disk: number): number {
    return this.#flushedRequests.get(disk) ?? 0;
  }

  flushDisk(disk: number): void {
    this.#sink.writeBatch(createFlushBatch([disk]));
  }

  isConfirmed(position: number): boolean {
    return isPositionReached(this.#confirmed, position);
  }

  /** True if `onConfirmed` follows by itself, and nothing that is sent now could be confirmed earlier. */
  get isFlushing(): boolean {
    return this.#flushedAt !== undefined || this.#isFlushExpected;
  }

  get isFlushInFlight(): boolean {
    return this.#flushedAt !== undefined;
  }

  readonly drain = (): void => {
    const { head, tail } = this.ring;
    if (!isPositionReached(head, tail)) {
      this.#dropCorrupt("its head has moved backwards");
    } else if (head !== tail) {
      // The shim publishes a checkpoint before the VM resumes. So if there is none by now, all before `head` precedes the next one.
      this.#sink.updateEpoch();
      this.#drainThrough(head);
    }
  };

  /** Drains what belongs to the checkpoint that is being taken. After one that the shim has encoded, the VM may run again. */
  drainPaused(isEncoded: boolean): void {
    const { head, pausedHead } = this.ring;
    this.#drainThrough(isEncoded && isPositionReached(head, pausedHead) ? pausedHead : head);
  }

  close(): void {
    this.#takesWrites = false;
    clearTimeout(this.#timer);
    this.ring.close();
  }

  #poll(): void {
    if (!this.#takesWrites) {
      this.drain();
      return;
    }
    const isIdle = this.ring.head === this.#polledAt;
    this.ring.wakeAfter(isIdle ? 1 : GATHERED.bytes);
    this.drain();
    if (!isIdle || this.ring.tail !== this.#polledAt) {
      this.#polledAt = this.ring.tail;
      this.#timer.refresh();
    }
  }

  #drainThrough(position: number): void {
    if (isPositionReached(this.ring.tail, position)) {
      return;
    }
    this.#isFlushExpected = false;
    try {
      while (this.ring.tail !== position) {
        const bytes = this.ring.take(position);
        const records = parseDiskRecords(bytes);
        if (records === undefined) {
          throw new RangeError("a record is malformed");
        }
        this.#sink.writeBatch({ bytes, records });
        for (const flush of records.filter((record) => record.tag === "diskFlush")) {
          this.#flushedRequests.set(flush.disk, flush.socketRequests);
          this.#flushedAt = this.ring.tail;
        }
      }
    } catch (error) {
      if (!(error instanceof RangeError)) {
        throw error;
      }
      this.#dropCorrupt(messageOf(error));
      return;
    }
    this.#confirmAfter(this.#sink.acknowledged(), this.ring.tail);
  }

  #dropCorrupt(reason: string): void {
    this.ring.skip();
    this.#sink.onCorrupt(`QEMU has corrupted its write ring: ${reason}`);
    this.#confirmAfter(this.#sink.acknowledged(), this.ring.tail);
  }

  /** Acknowledgements arrive in order, so records that need none wait only for the earlier ones. */
  #confirmAfter(acknowledged: Promise<void> | undefined, position: number): void {
    const awaited = acknowledged ?? this.#confirming ?? Promise.resolve();
    this.#confirming = awaited;
    void awaited.then(() => {
      this.#confirming = this.#confirming === awaited ? undefined : this.#confirming;
      this.#confirmed = position;
      if (this.#flushedAt !== undefined && this.isConfirmed(this.#flushedAt)) {
        this.#flushedAt = undefined;
        this.#timer.refresh(); // The next commits are about to write, and their flush takes those writes along.
      }
      this.#isFlushExpected = this.ring.confirm(position);
      this.onConfirmed();
      this.#makeSpace();
    });
  }

  #makeSpace(): void {
    if (this.#isMakingSpace) {
      return;
    }
    const full = this.#sink.backpressure();
    if (full === undefined) {
      this.ring.makeSpace(this.#confirmed);
      return;
    }
    this.#isMakingSpace = true;
    const timer = setTimeout(() => this.ring.withdrawSpace(), BACKPRESSURE_MS).unref();
    void full.then(() => {
      clearTimeout(timer);
      this.#isMakingSpace = false;
      this.#makeSpace();
    });
  }
}
