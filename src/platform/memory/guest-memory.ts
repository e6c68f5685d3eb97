/**
 * The memory of one guest, seen from outside of its QEMU: which pages were written, reading them, writing them.
 *
 * Pages have global numbers (see ram-blocks.ts). A scan and the reading that follows give one moment of the guest only while it
 * is stopped; while it runs they are good for the first copy, which a later stopped scan completes.
 */
import { Failure } from "../../lib/failure.ts";
import { type Log } from "../telemetry/log.ts";
import { type Backing, closeBacking, openBacking } from "./backing-file.ts";
import { openBpfFaults } from "./bpf-faults.ts";
import { BulkCopy } from "./bulk-copy.ts";
import { ComparisonTracker } from "./comparison-tracker.ts";
import { findMissedWrites, type HugePageRules, readHugePageRules } from "./huge-pages.ts";
import { PageCopy } from "./page-copy.ts";
import { PageFill } from "./page-fill.ts";
import { type PageRuns } from "./page-runs.ts";
import { listPopulated } from "./populated-pages.ts";
import { type NotedMapping, PAGE_BYTES, planLayout, type PlacedBlock, type RamBlock } from "./ram-blocks.ts";
import { hasSoftDirty, SoftDirtyTracker } from "./soft-dirty-tracker.ts";
import { findData } from "./sparse-file.ts";
import { type GuestActivity, type Tracker, type TrackingMethod } from "./tracker.ts";
import { type Steps, takeAtOnce, takeTurns } from "./cooperative-yield.ts";
import { UserfaultTracker } from "./userfault-tracker.ts";

export class TrackingFailure extends Failure<{
  readonly code: "TrackingUnavailable";
  readonly method: TrackingMethod;
}> {}

export type GuestMemoryOptions = {
  readonly pid: number;
  readonly blocks: readonly PlacedBlock[];
  /** The shim of that QEMU; without it userfaultfd cannot be used. */
  readonly shim?: { readonly userfaultfd: number; readonly mappings?: readonly NotedMapping[] } | undefined;
  readonly method: "auto" | TrackingMethod;
  /** QEMU emulates the processors, and does not use KVM. */
  readonly isEmulated?: boolean | undefined;
  /** Receives messages about how much of the memory a checkpoint has to scan, and why. */
  readonly log?: Pick<Log, "info" | "error"> | undefined;
  /** How the kernel treats huge pages. Defaults to the rules of this machine. */
  readonly hugePages?: HugePageRules;
};

const METHODS: readonly TrackingMethod[] = ["userfaultfd", "softDirty", "comparison"];

export class GuestMemory {
  readonly blocks: readonly RamBlock[];
  readonly pageCount: number;
  /** Why better methods were passed over; empty when the best or the demanded one is used. */
  readonly passedOver: readonly string[];
  readonly #copy: PageCopy;
  readonly #options: GuestMemoryOptions;
  readonly #bulk: BulkCopy;
  #tracker: Tracker | undefined;
  #isClosed = false;
  #starting: Promise<void> = Promise.resolve();
  /** Opened when first needed. */
  #backings: Backing[] | undefined;

  private constructor(options: GuestMemoryOptions) {
    this.#options = options;
    this.blocks = planLayout(options.blocks);
    this.pageCount = this.blocks.reduce((sum, block) => sum + block.pageCount, 0);
    const { pid, shim } = options;
    this.#copy = new PageCopy(pid, this.blocks);
    this.#bulk = new BulkCopy({
      pid,
      blocks: this.blocks,
      copy: this.#copy,
      backing: (index) => this.#backing(index),
      fill: shim === undefined || shim.userfaultfd < 0 ? undefined : new PageFill(shim.userfaultfd),
    });
    this.passedOver = [];
  }

  /** Opens the memory for reading and writing; tracking costs something and begins with {@link startTracking}. */
  static open(options: GuestMemoryOptions): GuestMemory {
    return new GuestMemory(options);
  }

  /** The method in use; undefined before tracking has begun. */
  get method(): TrackingMethod | undefined {
    return this.#tracker?.method;
  }

  /** Begins to see writes: everything before counts as already known. Throws TrackingUnavailable when no method works. */
  startTracking(): void {
    takeAtOnce(this.#stepsOfStart());
  }

  /**
   * Like {@link startTracking}, but yields to the event loop after each GiB, because a large guest takes a second. A
   * write made before it resolves may or may not count as known. So a second start waits for the first to end, which
   * could otherwise count as known a write that the second has to see. Resolves early when the memory is closed.
   */
  startTrackingInTurns(): Promise<void> {
    const start = (): Promise<void> =>
      this.#isClosed ? Promise.resolve() : takeTurns(this.#stepsOfStart(), () => this.#isClosed);
    const started = this.#starting.then(start);
    this.#starting = started.catch(() => undefined); // The caller gets the failure through `started`.
    return started;
  }

  /** Replaces `runs` by the pages written since the last scan and watches them again. */
  scan(runs: PageRuns, guest: GuestActivity = "stopped"): void {
    runs.clear();
    if (this.#tracker === undefined) {
      this.startTracking();
      runs.add(0, this.pageCount);
      return;
    }
    this.#tracker.scan(runs, guest);
  }

  /** As {@link scan} while the guest runs, with turns of the event loop for others: all of a large guest takes 0.2 s. */
  async scanInTurns(runs: PageRuns): Promise<void> {
    const tracker = this.#tracker;
    if (tracker?.scanInSteps === undefined) {
      this.scan(runs, "running");
      return;
    }
    runs.clear();
    await takeTurns(tracker.scanInSteps(runs), () => this.#isClosed);
  }

  /** Reads the pages of `runs`, one after another, into `target` from `offset` on. Returns the bytes read. */
  read(runs: PageRuns, target: Uint8Array, offset = 0): number {
    return this.#tracker?.read?.(runs, target, offset) ?? this.#copy.read(runs, target, offset);
  }

  /** Writes `source` from `offset` on into the pages of `runs`. */
  write(runs: PageRuns, source: Uint8Array, offset = 0): void {
    this.#copy.write(runs, source, offset);
  }

  /** Writes single 64-byte blocks of pages, as a `pageDeltas` frame has them; see {@link PageCopy.writeBlocks}. */
  writeBlocks(pages: Uint32Array, masks: Uint32Array, source: Uint8Array): void {
    this.#copy.writeBlocks(pages, masks, source);
  }

  /** As {@link read}, for much at once while the guest runs: memory that nobody has touched stays so, and is read as zeros. */
  readBulk(runs: PageRuns, target: Uint8Array): number {
    return this.#tracker?.read?.(runs, target, 0) ?? this.#bulk.read(runs, target);
  }

  /** Like {@link write}, but takes half the time for memory that is mostly untouched. */
  writeBulk(runs: PageRuns, source: Uint8Array): void {
    this.#bulk.write(runs, source);
  }

  /**
   * Replaces `runs` by the pages that may hold something else than zeros, and some beside them: all that a first copy has to
   * read, by {@link readBulk}.
   */
  *listPopulated(runs: PageRuns): Steps {
    runs.clear();
    for (const [index, block] of this.blocks.entries()) {
      yield* listPopulated(this.#options.pid, block, this.#backing(index), runs);
    }
  }

  /**
   * Whether no memory backs a page, so that its content does not matter: it was never touched, or a balloon has given
   * it back, which no scan reports. The guest's next write to it is seen like any other.
   */
  isHole(page: number): boolean {
    const index = this.blocks.findIndex(({ firstPage, pageCount }) => page < firstPage + pageCount);
    const backing = this.#backing(index);
    if (backing.tag !== "shared") {
      return false;
    }
    const from = backing.file.offset + (page - (this.blocks[index]?.firstPage ?? 0)) * PAGE_BYTES;
    return findData(backing.file.fd, from, from + PAGE_BYTES) === undefined;
  }

  /**
   * Makes the pages of `runs` zero. What nobody has touched is left alone; long runs of a shared block become holes, so a standby
   * uses no more memory than its primary; short ones are written, which is cheaper.
   */
  applyZeros(runs: PageRuns): Steps {
    return this.#bulk.zero(runs);
  }

  close(): void {
    this.#isClosed = true;
    this.#tracker?.close();
    this.#tracker = undefined;
    this.#backings?.forEach(closeBacking);
    this.#backings = undefined;
  }

  #backing(index: number): Backing {
    this.#backings ??= this.blocks.map((block) => openBacking(this.#options.pid, block));
    return this.#backings[index] ?? { tag: "unknown" };
  }

  *#stepsOfStart(): Steps {
    if (this.#tracker !== undefined) {
      yield* this.#tracker.start();
      return;
    }
    const { method } = this.#options;
    const reasons = this.passedOver as string[];
    reasons.length = 0; // Keep only this start's reasons: a failed session is followed by another.
    for (const candidate of method === "auto" ? METHODS : [method]) {
      if (yield* this.#tryTracker(candidate, reasons)) {
        // Held open on purpose: else the kernel frees all of the guest's memory before it reports the death of its process,
        // which takes a takeover's time (768 MiB on a busy host: 0.7 s).
        this.#backing(0);
        return;
      }
    }
    throw new TrackingFailure(
      { code: "TrackingUnavailable", method: method === "auto" ? "comparison" : method },
      `writes of the guest cannot be tracked (${reasons.join("; ")}): set tracker to auto, or use Linux 6.7 or later and the shim`,
    );
  }

  /** The tracker is in place from its first step on, so that {@link close} finds it between two of them. */
  *#tryTracker(method: TrackingMethod, reasons: string[]): Generator<undefined, boolean> {
    try {
      this.#tracker = this.#createTracker(method);
      yield* this.#tracker.start();
      return true;
    } catch (error) {
      this.#tracker?.close();
      this.#tracker = undefined;
      reasons.push(`${method}: ${error instanceof Error ? error.message : String(error)}`);
      return false;
    }
  }

  #assertAllShow(method: TrackingMethod): void {
    const { blocks, shim, hugePages = readHugePageRules() } = this.#options;
    const mappings = shim?.mappings ?? blocks.map((block) => ({ ...block, shared: true }));
    const missed = findMissedWrites(method, mappings, hugePages);
    if (missed !== undefined) {
      throw new TrackingFailure({ code: "TrackingUnavailable", method }, missed);
    }
  }

  #createTracker(method: TrackingMethod): Tracker {
    const { pid, shim, log, isEmulated } = this.#options;
    this.#assertAllShow(method);
    switch (method) {
      case "userfaultfd":
        if (shim === undefined || shim.userfaultfd < 0) {
          throw new TrackingFailure({ code: "TrackingUnavailable", method }, "QEMU has no userfaultfd of the shim");
        }
        return new UserfaultTracker(pid, this.blocks, shim.userfaultfd, { log, isEmulated, openFaults: openBpfFaults });
      case "softDirty":
        if (!hasSoftDirty()) {
          throw new TrackingFailure({ code: "TrackingUnavailable", method }, "this kernel has no soft-dirty bits");
        }
        return new SoftDirtyTracker(pid, this.blocks);
      case "comparison":
        return new ComparisonTracker(pid, this.blocks);
    }
  }
}
