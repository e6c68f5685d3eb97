/**
 * Initial copy: sends the guest's memory and disks to a standby before the first epoch, while the guest runs and within
 * the configured rate limit.
 *
 * Memory is sent in rounds (ram-copy.ts) and disks by granule (disk-copy.ts), both as frames of epoch 0. Concurrent
 * changes go into a later round or, for disks, into the write stream. The remainder is left in `missingPages` for the first
 * epoch.
 *
 * The copy ends only when the standby has applied it. Clients wait for the first epoch, so its acknowledgement has a short
 * timeout, which a standby with a backlog or a slow disk would miss in every attempt.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { PageRuns, type PageSet, subtract } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import { type Steps, runCooperatively } from "../../../platform/memory/cooperative-yield.ts";
import type { CheckpointLimits } from "../../core/assignment.ts";
import {
  encodeBulkEnd,
  encodeDiskHashesRequest,
  encodeDiskWrite,
  encodeDiskZero,
  encodePages,
  encodeZeroPages,
  type Frame,
  type FrameParts,
  payloadBytesOf,
} from "../../core/frames.ts";
import type { SyncBasis } from "../../core/messages.ts";
import { isBootBlock } from "../../../platform/qemu/standby.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { type DirtyMap, GRANULE_BYTES } from "../disks/dirty-map.ts";
import type { DiskPermit, OverwritePermits } from "../disks/disk-permits.ts";
import type { DiskCopies, DiskStream, PrimaryDisks } from "../disks/primary-disks.ts";
import type { Guest } from "../guest/guest.ts";
import { slowdownMaxOf } from "./convergence.ts";
import type { CheckpointMeter } from "./checkpoint-stats.ts";
import type { FrameSender } from "./frame-sender.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import {
  type CopiedGuest,
  type CopyLoad,
  copyWhileRunning,
  type PageStream,
  RamCopy,
  splitZeroPages,
} from "./ram-copy.ts";
import { initialResyncPace, chargeResyncPace } from "./resync-pace.ts";

/** Limits the runs of zero pages in one frame, because each may cost the standby a system call or two. */
const ZERO_RUNS_PER_STEP = 4096;

type Comparisons = {
  /** Says why a disk would have to be compared. */
  readonly explain: (disk: number, id: string) => string;
  /** Gets the reason for each disk that is being compared, by its ID. */
  readonly report: (reasons: Readonly<Record<string, string>>) => void;
  /** No disk was exempted because of a record, and all differences that have a permit are sent. */
  readonly onAllCompared: () => void;
};

export type FirstCopyOptions = {
  readonly session: string;
  readonly guest: Guest;
  readonly disks: PrimaryDisks;
  /** Destination of the guest's disk writes from the start of the copy. */
  readonly stream: DiskStream;
  readonly sender: FrameSender;
  /** Pages that the standby is missing. Those left at the end belong to the first epoch. */
  readonly missingPages: PageSet;
  /** Resolves with the standby's own changes on the disks for which it knows them. */
  readonly queryChanges: () => Promise<ReadonlyMap<number, DirtyMap>>;
  /** Called before the standby is notified that its disks are complete. */
  readonly onDisksCopied: () => void;
  readonly comparisons?: Comparisons | undefined;
  readonly overwrites: OverwritePermits;
  readonly contract: () => CheckpointLimits;
  readonly throttle: CopiedGuest;
  readonly stats: CheckpointMeter;
  readonly log: Log;
  /** Called when it is known how much there is to copy. */
  readonly onCounted: () => void;
  /** The copy has caught up. */
  readonly onCopied: () => void;
};

export class FirstCopy implements PageStream, DiskCopies {
  readonly #options: FirstCopyOptions;
  #ramCopy: RamCopy | undefined;
  #isCopyingMemory = false;
  #memoryDone: Promise<unknown> = Promise.resolve();
  /** By disk: called when all hashes of the standby's disk are here. */
  readonly #hashWaiters = new Map<number, () => void>();
  /** One for each bulkEnd that the standby has not returned, oldest first. */
  readonly #bulkEndWaiters: (() => void)[] = [];
  #comparing: Promise<void> = Promise.resolve();
  readonly #end = Promise.withResolvers<undefined>();
  #pace = initialResyncPace;
  #hasGuestWritten = false;
  #copiedBytes = 0;
  #reasons: Readonly<Record<string, string>> = {};
  #permits: readonly DiskPermit[] = [];
  #ended = false;

  constructor(options: FirstCopyOptions) {
    this.#options = options;
  }

  /** Copies memory and disks while the guest runs. */
  async copy(ram: SyncBasis, disks: SyncBasis): Promise<void> {
    const { session, stream, log, onCopied } = this.#options;
    const startedAtMs = monotonicMs();
    const basis = disks.tag === "delta" && !this.#options.disks.isKnown ? "hashes" : disks.tag;
    this.#permits = this.#options.overwrites.beginResync(basis === "full");
    const mustCompare = this.#options.disks.beginSession(stream, basis);
    if (ram.tag === "firmware") {
      this.#options.guest.memory.stopTracking();
      this.#sendFirmware();
    }
    let disksAreCopied = false;
    const disksDone = this.#copyDisks(basis, mustCompare).then((compared) => {
      disksAreCopied = true;
      this.#options.onDisksCopied();
      void this.#sendBulkEnd();
      return compared;
    });
    if (ram.tag !== "firmware") {
      this.#memoryDone = this.#copyRam(ram.tag !== "delta", () => disksAreCopied || this.#ended);
    }
    const [, compared] = await Promise.all([this.#memoryDone, disksDone]);
    await this.#sendBulkEnd();
    if (!this.#ended) {
      const seconds = Math.round(monotonicMs() - startedAtMs) / 1000;
      const method = basis === "hashes" && compared.length < this.#options.disks.sizes.length ? "changes" : basis;
      log.info(
        {
          session,
          seconds,
          ram: ram.tag,
          disks: method,
          compared,
          reasons: this.#reasons,
          mib: Math.round(this.#copiedBytes / 2 ** 20),
        },
        "copied the missing data to the standby",
      );
      onCopied();
    }
  }

  /** Resolves when the standby has applied all that was sent so far, or the session has ended. */
  async #sendBulkEnd(): Promise<void> {
    const { sender } = this.#options;
    if (!this.#ended) {
      await new Promise<void>((resolve) => {
        this.#bulkEndWaiters.push(resolve);
        sender.send(0, encodeBulkEnd());
      });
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

  /** True if this session has sent memory in bulk, which cannot be sent again on another link. */
  get hasCopiedMemory(): boolean {
    return this.#ramCopy !== undefined;
  }

  /** The known number of bytes that remain to be copied. */
  get leftBytes(): number {
    const leftPages = this.#ramCopy?.leftPages ?? this.#options.missingPages.size();
    return leftPages * PAGE_BYTES + this.#options.disks.leftBytes;
  }

  /** The memory read and send rates, in pages a millisecond; 0 while unknown. */
  get rates(): { readonly copiesPerMs: number; readonly sendsPerMs: number } {
    const { copiesPerMs = 0, sendsPerMs = 0 } = this.#ramCopy ?? {};
    return { copiesPerMs, sendsPerMs };
  }

  /** The guest's write rate and the send rate during the copy; undefined until measured. */
  get load(): CopyLoad | undefined {
    return this.#ramCopy?.load;
  }

  /** Receives the standby's responses to the copy, and ignores other frames. */
  receive(frame: Frame): void {
    if (frame.tag === "diskHashes") {
      const { disk, firstGranule, hashes } = frame;
      const isExact = this.#permits[disk]?.proof === undefined; // A needless mark would become a dispute.
      this.#comparing = this.#comparing.then(() =>
        this.#ended ? undefined : this.#options.disks.compare(disk, firstGranule, hashes, isExact),
      );
      this.#comparing.catch(() => undefined); // `#copyDisks` awaits the comparison and gets the error.
    } else if (frame.tag === "diskHashesEnd") {
      this.#hashWaiters.get(frame.disk)?.();
      this.#hashWaiters.delete(frame.disk);
    } else if (frame.tag === "bulkEnd") {
      this.#bulkEndWaiters.shift()?.();
    }
  }

  /** Records a guest write, which has priority over the copy. */
  recordGuestWrite(): void {
    this.#hasGuestWritten = true;
  }

  /** After {@link end}, resolves when the copy has added to `missingPages` all pages that it found written. */
  async settle(): Promise<void> {
    await this.#memoryDone.catch(() => undefined);
  }

  end(): void {
    this.#ended = true;
    this.#end.resolve(undefined);
    this.#ramCopy?.stop();
    for (const resolve of [...this.#hashWaiters.values(), ...this.#bulkEndWaiters]) {
      resolve();
    }
  }

  // Memory.

  async #copyRam(isFull: boolean, mayEnd: () => boolean): Promise<void> {
    if (isFull) {
      await this.#beginFullCopy();
    }
    if (this.#ended) {
      return;
    }
    const { guest, missingPages, throttle, contract } = this.#options;
    this.#ramCopy = new RamCopy({
      memory: copyWhileRunning(guest.memory),
      stream: this,
      missingPages,
      guest: throttle,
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
  async #beginFullCopy(): Promise<void> {
    const { guest, missingPages, onCounted } = this.#options;
    const { memory } = guest;
    const hasEnded = (): boolean => this.#ended;
    missingPages.addRun(0, memory.pageCount); // All pages count as missing until the populated ones are listed.
    await memory.startTrackingAsync();
    if (hasEnded()) {
      return;
    }
    const populated = new PageRuns();
    await runCooperatively(memory.listPopulated(populated), hasEnded);
    if (hasEnded()) {
      return; // `missingPages` belongs to the next session by now.
    }
    missingPages.clear();
    missingPages.add(populated);
    onCounted();
    await runCooperatively(this.#sendUntouched(populated), hasEnded);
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

  /** Resolves with the IDs of the disks that were compared. */
  async #copyDisks(basis: SyncBasis["tag"], mustCompare: boolean): Promise<readonly string[]> {
    const { disks, stream, queryChanges } = this.#options;
    const query = basis === "hashes" ? queryChanges() : undefined;
    const peerChanges = query && (await Promise.race([query, this.#end.promise]));
    if (this.#ended) {
      return [];
    }
    const compared = this.#planComparisons(basis, mustCompare, peerChanges ?? new Map());
    await Promise.all(compared.map(({ disk }) => this.#compareDisk(disk)));
    await this.#comparing;
    await this.#applyPermits(compared.map(({ id }) => id));
    await disks.copyDirty(stream, this.#permits);
    this.#endComparisons(basis === "full" || compared.length === disks.sizes.length);
    return compared.map(({ id }) => id);
  }

  /** Leaves only those granules to be copied that may be overwritten, and reports the others. */
  async #applyPermits(comparedIds: readonly string[]): Promise<void> {
    const { session, disks, overwrites, log } = this.#options;
    const withheld = await Promise.all(
      this.#permits.map(async (permit, disk) =>
        permit.proof === undefined && !this.#ended ? disks.withhold(disk, permit, comparedIds.includes(permit.id)) : [],
      ),
    );
    if (!this.#ended) {
      const proofs = this.#permits.map(
        ({ id, proof }) =>
          [id, (comparedIds.includes(id) || proof === "Requested" ? proof : undefined) ?? "Recorded"] as const,
      );
      log.info(
        { session, proofs: Object.fromEntries(proofs) },
        "overwriting the standby's disks where this is permitted",
      );
      overwrites.report(withheld.flat(), comparedIds);
    }
  }

  /** Exempts the disks whose changes both replicas know, and returns those that have to be compared. */
  #planComparisons(
    basis: SyncBasis["tag"],
    mustCompare: boolean,
    peerChanges: ReadonlyMap<number, DirtyMap>,
  ): readonly { readonly id: string; readonly disk: number }[] {
    const { session, disks, comparisons, onCounted } = this.#options;
    const explained = disks.sizes.map(({ id }, disk) => {
      const reason = basis === "full" ? "a full resync was interrupted" : comparisons?.explain(disk, id);
      return { id, disk, reason };
    });
    let known: ReadonlyMap<number, DirtyMap> = new Map();
    if (basis === "delta") {
      disks.changes.continueIn(session);
    } else {
      known = disks.changes.merge(session, peerChanges);
    }
    known.forEach((differences, disk) => disks.skipComparison(disk, differences));
    for (const [disk, { proof }] of this.#permits.entries()) {
      if (basis !== "delta" && !known.has(disk) && proof !== undefined) {
        disks.changes.markIncomplete(disk); // If this session is interrupted, the next one has to finish its work.
      }
    }
    if (known.size > 0) {
      onCounted();
    }
    const compared = explained.filter(({ disk }) => mustCompare && !known.has(disk));
    this.#reasons = Object.fromEntries(compared.map(({ id, reason = "" }) => [id, reason]));
    comparisons?.report(this.#reasons);
    return compared;
  }

  #endComparisons(wereAllCompared: boolean): void {
    const comparisons = this.#ended ? undefined : this.#options.comparisons;
    comparisons?.report({});
    if (wereAllCompared) {
      comparisons?.onAllCompared();
    }
  }

  #compareDisk(disk: number): Promise<void> {
    return new Promise((resolve) => {
      this.#hashWaiters.set(disk, resolve);
      this.#options.sender.send(0, encodeDiskHashesRequest(disk, GRANULE_BYTES));
    });
  }

  // Sending and rate limiting.

  get backlogBytes(): number {
    return this.#options.sender.backlogBytes;
  }

  backpressure(): Promise<void> | undefined {
    const waitMs = this.#pace.nextAtMs - monotonicMs();
    return waitMs > 0 && !this.#ended ? sleep(waitMs) : this.#options.sender.backpressure();
  }

  /** Resolves when the copy's pace allows `bytes` to be read. Reading uses none of the guest's share of the links. */
  async throttleRead(bytes: number): Promise<void> {
    while (this.#pace.nextAtMs > monotonicMs() && !this.#ended) {
      await sleep(this.#pace.nextAtMs - monotonicMs());
    }
    this.#advancePace(bytes);
  }

  allocate(bytes: number): Buffer {
    return payloadMemory.allocate(bytes);
  }

  sendPages(starts: Uint32Array, counts: Uint32Array, data: Uint8Array): void {
    this.#recordChunk(data.byteLength);
    this.#options.sender.send(0, encodePages(0, { starts, counts }, data));
  }

  sendZeroPages(starts: Uint32Array, counts: Uint32Array): void {
    this.#options.sender.send(0, encodeZeroPages(0, { starts, counts }));
  }

  sendDisk(disk: number, offset: number, data: Buffer): void {
    this.#recordChunk(data.length);
    this.#sendDiskParts(encodeDiskWrite(0, disk, offset, data));
  }

  sendDiskZero(disk: number, offset: number, bytes: number): void {
    this.#sendDiskParts(encodeDiskZero(0, disk, offset, bytes));
  }

  #sendDiskParts(parts: FrameParts): void {
    this.#options.stats.diskBytes += payloadBytesOf(parts);
    this.#options.sender.send(0, parts);
  }

  #recordChunk(bytes: number): void {
    this.#advancePace(bytes);
    this.#copiedBytes += bytes;
  }

  #advancePace(bytes: number): void {
    const { resyncMiBPerSecond } = this.#options.contract();
    const bytesPerSecondMax = resyncMiBPerSecond === undefined ? undefined : resyncMiBPerSecond * 2 ** 20;
    const chunk = { bytes, bytesPerSecondMax, hasGuestWritten: this.#hasGuestWritten };
    this.#pace = chargeResyncPace(this.#pace, chunk, monotonicMs());
    this.#hasGuestWritten = false;
  }
}
