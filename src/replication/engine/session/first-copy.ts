/**
 * Initial copy: sends the guest's memory and disks to a standby before the first epoch, while the guest runs and within
 * the configured rate limit.
 *
 * Memory is sent in rounds (ram-copy.ts) and disks by granule (disk-copy.ts), both as frames of epoch 0. Concurrent
 * changes go into a later round or, for disks, into the write stream. The remainder is left in `lacking` for the first
 * epoch.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { PageRuns, type PageSet, subtract } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import { type Steps, takeTurns } from "../../../platform/memory/cooperative-yield.ts";
import { type CheckpointContract } from "../../core/assignment.ts";
import {
  encodeDiskHashesWanted,
  encodeDiskWrite,
  encodeDiskZero,
  encodePages,
  encodeZeroPages,
  type Frame,
  type FrameParts,
  payloadBytesOf,
} from "../../core/frames.ts";
import { type SyncBasis } from "../../core/messages.ts";
import { isBootBlock } from "../../../platform/qemu/standby.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { type DiskCopies, type DiskStream, type PrimaryDisks } from "../disks/primary-disks.ts";
import { type Guest } from "../guest/guest.ts";
import { slowdownMaxOf } from "./convergence.ts";
import { type Figures } from "./checkpoint-stats.ts";
import { type FrameSender } from "./frame-sender.ts";
import { PayloadMemory } from "./payload-memory.ts";
import {
  type CopiedGuest,
  type CopyStrain,
  copyWhileRunning,
  type PageStream,
  RamCopy,
  splitZeroPages,
} from "./ram-copy.ts";
import { freshPace, notePiece } from "./resync-pace.ts";

/** Limits the runs of zero pages in one frame, because each may cost the standby a system call or two. */
const ZERO_RUNS_PER_STEP = 4096;

export type FirstCopyOptions = {
  readonly session: string;
  readonly guest: Guest;
  readonly disks: PrimaryDisks;
  /** Destination of the guest's disk writes from the start of the copy. */
  readonly stream: DiskStream;
  readonly sender: FrameSender;
  /** Pages that the standby is missing. Those left at the end belong to the first epoch. */
  readonly lacking: PageSet;
  readonly contract: () => CheckpointContract;
  readonly brake: CopiedGuest;
  readonly figures: Figures;
  readonly log: Log;
  /** Called when it is known how much there is to copy. */
  readonly onCounted: () => void;
  /** The copy has caught up. */
  readonly onCopied: () => void;
};

export class FirstCopy implements PageStream, DiskCopies {
  readonly #options: FirstCopyOptions;
  /** Buffers for chunks of pages, which are reused once they were sent. */
  readonly #chunks = new PayloadMemory();
  #ramCopy: RamCopy | undefined;
  #isCopyingMemory = false;
  #memoryDone: Promise<unknown> = Promise.resolve();
  /** By disk: called when all hashes of the standby's disk are here. */
  readonly #hashesLeft = new Map<number, () => void>();
  #comparing: Promise<void> = Promise.resolve();
  #pace = freshPace;
  #hasGuestWritten = false;
  #copiedBytes = 0;
  #ended = false;

  constructor(options: FirstCopyOptions) {
    this.#options = options;
  }

  /** Copies memory and disks while the guest runs. */
  async copy(ram: SyncBasis, disks: SyncBasis): Promise<void> {
    const { session, stream, log, onCopied } = this.#options;
    const startedAtMs = monotonicMs();
    const basis = disks.tag === "delta" && !this.#options.disks.isKnown ? "hashes" : disks.tag;
    const mustCompare = this.#options.disks.beginSession(stream, basis);
    if (ram.tag === "firmware") {
      this.#options.guest.memory.stopTracking();
      this.#sendFirmware();
    }
    const disksDone = this.#copyDisks(mustCompare).then(() => {
      disksAreCopied = true;
    });
    let disksAreCopied = false;
    if (ram.tag !== "firmware") {
      this.#memoryDone = this.#copyRam(ram.tag !== "delta", () => disksAreCopied || this.#ended);
    }
    await Promise.all([this.#memoryDone, disksDone]);
    if (!this.#ended) {
      const seconds = Math.round(monotonicMs() - startedAtMs) / 1000;
      log.info(
        { session, seconds, ram: ram.tag, disks: basis, mib: Math.round(this.#copiedBytes / 2 ** 20) },
        "copied the missing data to the standby",
      );
      onCopied();
    }
  }

  /**
   * Copies the memory of a guest in HighAvailability, while it runs and its disk writes continue as before. The epochs
   * that follow are checkpoints.
   */
  async copyMemory(): Promise<void> {
    if (this.#isCopyingMemory) {
      return;
    }
    this.#isCopyingMemory = true;
    const startedAtMs = monotonicMs();
    this.#memoryDone = this.#copyRam(true, () => true);
    await this.#memoryDone;
    this.#isCopyingMemory = false;
    if (!this.#ended) {
      const { session, log, onCopied } = this.#options;
      log.info({ session, ms: Math.round(monotonicMs() - startedAtMs) }, "copied the VM's memory");
      onCopied();
    }
  }

  /** True while a HighAvailability session copies memory alongside the guest's disk writes. */
  get isCopyingMemory(): boolean {
    return this.#isCopyingMemory;
  }

  /** The known number of bytes that remain to be copied. */
  get leftBytes(): number {
    const leftPages = this.#ramCopy?.leftPages ?? this.#options.lacking.size();
    return leftPages * PAGE_BYTES + this.#options.disks.leftBytes;
  }

  /** The memory read and send rates, in pages a millisecond; 0 while unknown. */
  get rates(): { readonly copiesPerMs: number; readonly sendsPerMs: number } {
    const { copiesPerMs = 0, sendsPerMs = 0 } = this.#ramCopy ?? {};
    return { copiesPerMs, sendsPerMs };
  }

  /** The guest's write rate and the send rate during the copy; undefined until measured. */
  get strain(): CopyStrain | undefined {
    return this.#ramCopy?.strain;
  }

  /** Receives the standby's frames with disk hashes, and ignores others. */
  take(frame: Frame): void {
    if (frame.tag === "diskHashes") {
      const { disk, firstGranule, hashes } = frame;
      this.#comparing = this.#comparing.then(() =>
        this.#ended ? undefined : this.#options.disks.compare(disk, firstGranule, hashes),
      );
      this.#comparing.catch(() => undefined); // `#copyDisks` awaits the comparison and gets the error.
    } else if (frame.tag === "diskHashesEnd") {
      this.#hashesLeft.get(frame.disk)?.();
      this.#hashesLeft.delete(frame.disk);
    }
  }

  /** A copy gives way to a guest that writes. */
  noteGuestWrite(): void {
    this.#hasGuestWritten = true;
  }

  /** After {@link end}, resolves when the copy has added to `lacking` all pages that it found written. */
  async settle(): Promise<void> {
    await this.#memoryDone.catch(() => undefined);
  }

  end(): void {
    this.#ended = true;
    this.#ramCopy?.stop();
    for (const resolve of this.#hashesLeft.values()) {
      resolve();
    }
  }

  // Memory.

  async #copyRam(isWhole: boolean, mayEnd: () => boolean): Promise<void> {
    if (isWhole) {
      await this.#beginWholeCopy();
    }
    if (this.#ended) {
      return;
    }
    const { guest, lacking, brake, contract } = this.#options;
    this.#ramCopy = new RamCopy({
      memory: copyWhileRunning(guest.memory),
      stream: this,
      lacking,
      runs: { scanned: new PageRuns(), chunk: new PageRuns() },
      guest: brake,
      slowdownMax: () => slowdownMaxOf(contract()),
      purpose: this.#isCopyingMemory ? "move" : "protect",
    });
    await this.#ramCopy.run(mayEnd);
  }

  /** Sends the few MiB of firmware, which a waiting QEMU lacks and needs to boot. */
  #sendFirmware(): void {
    const { memory } = this.#options.guest;
    for (const { firstPage, pageCount } of memory.blocks.filter(isBootBlock)) {
      const runs = new PageRuns(1);
      runs.add(firstPage, pageCount);
      const data = Buffer.allocUnsafeSlow(pageCount * PAGE_BYTES);
      memory.read(runs, data);
      splitZeroPages(runs, data, this);
    }
  }

  /** Only memory the guest has ever touched is read and sent; the rest is sent as zero runs. */
  async #beginWholeCopy(): Promise<void> {
    const { guest, lacking, onCounted } = this.#options;
    const { memory } = guest;
    const isOver = (): boolean => this.#ended;
    missing.addRun(0, memory.pageCount); // All pages count as lacking until the populated ones are listed.
    await memory.startTrackingInTurns();
    if (isOver()) {
      return;
    }
    const populated = new PageRuns();
    await takeTurns(memory.listPopulated(populated), isOver);
    if (isOver()) {
      return; // `lacking` belongs to the next session by now.
    }
    lacking.clear();
    lacking.add(populated);
    onCounted();
    await takeTurns(this.#sendUntouched(populated), isOver);
  }

  *#sendUntouched(populated: PageRuns): Steps {
    const { guest, sender } = this.#options;
    const all = new PageRuns(1);
    const empty = new PageRuns();
    all.add(0, guest.memory.pageCount);
    subtract(all, populated, empty);
    const { starts, counts } = empty.table();
    for (let from = 0; from < starts.length; from += ZERO_RUNS_PER_STEP) {
      const to = from + ZERO_RUNS_PER_STEP;
      sender.send(0, encodeZeroPages(0, { starts: starts.subarray(from, to), counts: counts.subarray(from, to) }));
      yield;
    }
  }

  // Disks.

  async #copyDisks(mustCompare: boolean): Promise<void> {
    const { disks, stream } = this.#options;
    if (mustCompare) {
      await Promise.all(disks.sizes.map((_, disk) => this.#compareDisk(disk)));
      await this.#comparing;
    }
    await disks.copyLacking(stream);
  }

  #compareDisk(disk: number): Promise<void> {
    return new Promise((resolve) => {
      this.#hashesLeft.set(disk, resolve);
      this.#options.sender.send(0, encodeDiskHashesWanted(disk, GRANULE_BYTES));
    });
  }

  // Sending and rate limiting.

  get backlogBytes(): number {
    return this.#options.sender.backlogBytes;
  }

  room(): Promise<void> | undefined {
    const waitMs = this.#pace.nextAtMs - monotonicMs();
    return waitMs > 0 && !this.#ended ? sleep(waitMs) : this.#options.sender.room();
  }

  /** Resolves when the copy's pace allows `bytes` to be read. Reading uses none of the guest's share of the links. */
  async awaitReading(bytes: number): Promise<void> {
    while (this.#pace.nextAtMs > monotonicMs() && !this.#ended) {
      await sleep(this.#pace.nextAtMs - monotonicMs());
    }
    this.#keepPace(bytes);
  }

  allocate(bytes: number): Buffer {
    return this.#chunks.allocate(bytes);
  }

  sendPages(starts: Uint32Array, counts: Uint32Array, data: Uint8Array): void {
    this.#notePiece(data.byteLength);
    this.#options.sender.send(0, encodePages(0, { starts, counts }, data), () => {
      this.#chunks.giveBack(data);
    });
  }

  sendZeroPages(starts: Uint32Array, counts: Uint32Array): void {
    this.#options.sender.send(0, encodeZeroPages(0, { starts, counts }));
  }

  sendDisk(disk: number, offset: number, data: Buffer): void {
    this.#notePiece(data.length);
    this.#sendDiskParts(encodeDiskWrite(0, disk, offset, data));
  }

  sendDiskZero(disk: number, offset: number, bytes: number): void {
    this.#sendDiskParts(encodeDiskZero(0, disk, offset, bytes));
  }

  #sendDiskParts(parts: FrameParts): void {
    this.#options.figures.diskBytes += payloadBytesOf(parts);
    this.#options.sender.send(0, parts);
  }

  #notePiece(bytes: number): void {
    this.#keepPace(bytes);
    this.#copiedBytes += bytes;
  }

  #keepPace(bytes: number): void {
    const { resyncMiBPerSecond } = this.#options.contract();
    const bytesPerSecondMax = resyncMiBPerSecond === undefined ? undefined : resyncMiBPerSecond * 2 ** 20;
    const piece = { bytes, bytesPerSecondMax, hasGuestWritten: this.#hasGuestWritten };
    this.#pace = notePiece(this.#pace, piece, monotonicMs());
    this.#hasGuestWritten = false;
  }
}
