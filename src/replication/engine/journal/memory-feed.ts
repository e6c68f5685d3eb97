/**
 * Memory feed: gives a courier an image of the standby QEMU's memory as of the end of an epoch (source-port.ts).
 *
 * Pages that have changed since the vault got them are marked as epochs are applied. An image begins between two
 * epochs. The courier then reads the marked pages from the waiting QEMU, and any that an epoch is about to change is
 * saved first (copy-on-write). This costs the session one extra read per such page, and the running guest nothing.
 */
import { rmSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { PageRuns, PageSet } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import type { Steps } from "../../../platform/memory/cooperative-yield.ts";
import type { SourceFile, SourceMemory } from "../../core/journal/source-port.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { SegmentLog, WriteLog } from "./write-log.ts";

/** The standby's QEMU, as described to a courier. */
export type WaitingQemu = Pick<
  SourceMemory,
  "pid" | "startTime" | "qemuVersion" | "machineType" | "missingCpuFeatures" | "drives"
> & {
  readonly memory: Pick<GuestMemory, "blocks" | "pageCount" | "read">;
};

export type MemoryImageRequest = {
  /** The epoch that has just ended. */
  readonly epoch: number;
  /** The newest point whose memory the vault has. */
  readonly since: string | null;
  readonly log: WriteLog;
  /** For files that are removed when the courier disconnects. */
  readonly directory: string;
};

type EpochDeviceState = { readonly epoch: number; readonly state: Uint8Array; readonly takenAtMs: number };
type Image = {
  /** Marked pages that are unchanged since the image began; undefined once copy-on-write has stopped. */
  unsaved: PageSet | undefined;
  readonly log: SegmentLog;
  readonly bytesMax: number;
  /** True once the courier has read all marked pages. */
  isRead: boolean;
  /** Files for the courier, which are removed with the image. */
  readonly files: readonly string[];
};
/** An image that begins once the memory has all of its epoch. */
type PendingImage = { readonly epoch: number; readonly begin: () => void; readonly cancel: () => void };

/** This many pages are read in 1 to 4 ms. */
const PAGES_PER_STEP = 2048;
/** The share of the log's capacity that memory may use; the rest is for disk writes. */
const LOG_SHARE = 0.5;

export class MemoryFeed {
  readonly #qemu: WaitingQemu;
  /** Changed pages that no courier is sending; undefined while memory is not requested. */
  #dirty: PageSet | undefined;
  /** Pages given to a courier since the latest point with memory. The vault may still discard them. */
  #inFlight: PageSet;
  /** The vault's point that these sets are relative to; null if it has none, undefined if that is unknown. */
  #since: string | null | undefined;
  #epoch = 0;
  #deviceState: EpochDeviceState | undefined;
  #pendingImage: PendingImage | undefined;
  #image: Image | undefined;
  #imagesCount = 0;

  constructor(qemu: WaitingQemu) {
    this.#qemu = qemu;
    this.#inFlight = new PageSet(0);
  }

  /** The size of the guest's memory; undefined while the guest can only be booted here. */
  get bytes(): number | undefined {
    return this.#deviceState === undefined ? undefined : this.#qemu.memory.pageCount * PAGE_BYTES;
  }

  get isEnabled(): boolean {
    return this.#dirty !== undefined;
  }

  set isEnabled(isEnabled: boolean) {
    if (isEnabled === (this.#dirty !== undefined)) {
      return;
    }
    const { pageCount } = this.#qemu.memory;
    this.rollBack();
    this.#since = undefined;
    this.#dirty = isEnabled ? new PageSet(pageCount) : undefined;
    this.#inFlight = new PageSet(isEnabled ? pageCount : 0);
  }

  /** Resets the epoch count for a new session. */
  beginSession(): void {
    this.#epoch = 0;
    this.#deviceState = undefined;
  }

  // Calls from the session.

  /** To be called before pages are written. */
  *beforeWrite(runs: PageRuns): Steps {
    this.#dirty?.add(runs);
    const unsaved = this.#image?.unsaved;
    if (unsaved === undefined || unsaved.size() === 0) {
      return;
    }
    const batch = new PageRuns(64);
    for (let run = 0; run < runs.length; run += 1) {
      const end = runs.start(run) + runs.count(run);
      for (let page = runs.start(run); page < end; page += 1) {
        if (unsaved.has(page)) {
          batch.add(page, 1);
        }
        if (batch.pageCount === PAGES_PER_STEP) {
          this.#save(batch);
          batch.clear();
          yield;
        }
      }
    }
    this.#save(batch);
  }

  /** Sets the device state at the end of an epoch. Its buffer may be overwritten once the next epoch ends. */
  setDeviceState(deviceState: EpochDeviceState): void {
    this.#deviceState = deviceState;
  }

  /** To be called in the event loop turn in which the last page of `epoch` is written. */
  onEpochApplied(epoch: number): void {
    this.#epoch = epoch;
    if (this.#pendingImage?.epoch === epoch) {
      const { begin } = this.#pendingImage;
      this.#pendingImage = undefined;
      begin();
    }
  }

  #save(runs: PageRuns): void {
    const image = this.#image;
    if (image?.unsaved === undefined || runs.length === 0) {
      return;
    }
    const header = new Uint32Array(1 + 2 * runs.length);
    header[0] = runs.length;
    for (let run = 0; run < runs.length; run += 1) {
      header.set([runs.start(run), runs.count(run)], 1 + 2 * run);
    }
    const pages = Buffer.allocUnsafeSlow(runs.pageCount * PAGE_BYTES);
    this.#qemu.memory.read(runs, pages);
    image.unsaved.delete(runs);
    image.log.write([new Uint8Array(header.buffer), pages]);
    if (image.log.bytes > image.bytesMax) {
      image.log.remove();
    }
    if (image.log.isAborted) {
      image.unsaved = undefined;
    }
  }

  // Calls from the courier.

  /** Starts an image; call it between two epochs. Resolves with undefined if that epoch's memory is not available. */
  begin(request: MemoryImageRequest): Promise<SourceMemory | undefined> {
    if (this.#image?.isRead === false) {
      this.rollBack(); // It is unknown how much of the image has reached the vault.
    }
    this.#endImage();
    const deviceState = this.#deviceState;
    if (this.#dirty === undefined || deviceState?.epoch !== request.epoch) {
      return Promise.resolve(undefined);
    }
    const stateCopy = { ...deviceState, state: deviceState.state.slice() };
    const { promise, resolve } = Promise.withResolvers<SourceMemory | undefined>();
    const begin = (): void => {
      // Without space for its files, the point has only the disks.
      this.#open(request, stateCopy).then(resolve, () => {
        this.rollBack();
        resolve(undefined);
      });
    };
    if (this.#epoch === request.epoch) {
      begin();
    } else {
      const cancel = (): void => resolve(undefined);
      this.#pendingImage = { epoch: request.epoch, begin, cancel };
    }
    return promise;
  }

  /**
   * Call when the courier has read every marked page. Resolves with the file of saved pages that it must apply over
   * them, or null if they did not all fit.
   */
  async endReading(): Promise<SourceFile | null> {
    const image = this.#image;
    if (image === undefined) {
      return null;
    }
    image.unsaved = undefined;
    image.isRead = true;
    const file = await image.log.end();
    return file === null ? { path: "", bytes: 0 } : (file ?? null);
  }

  /** Records that the vault has the memory of `point`. Null means that it has discarded everything since the last point. */
  commit(point: string | null): void {
    this.#endImage();
    if (point !== null) {
      this.#since = point;
    } else if (this.#inFlight.size() === this.#inFlight.pageCount) {
      this.#since = undefined; // Comparing hashes costs less than sending all memory again.
    } else {
      this.#dirty?.union(this.#inFlight);
    }
    this.#inFlight.clear();
  }

  /** Marks the pages in flight as unsent, because their courier has disconnected. */
  rollBack(): void {
    this.commit(null);
  }

  #endImage(): void {
    this.#pendingImage?.cancel();
    this.#pendingImage = undefined;
    this.#image?.log.remove();
    this.#image?.files.forEach((path) => {
      rmSync(path, { force: true });
    });
    this.#image = undefined;
  }

  async #open(request: MemoryImageRequest, { state, takenAtMs }: EpochDeviceState): Promise<SourceMemory | undefined> {
    const { memory, ...qemu } = this.#qemu;
    const marked = this.#dirty;
    if (marked === undefined) {
      return undefined;
    }
    const isKnown = request.since === this.#since;
    if (!isKnown) {
      marked.addRun(0, memory.pageCount);
      this.#since = request.since;
    }
    this.#dirty = new PageSet(memory.pageCount);
    this.#inFlight.union(marked);
    this.#imagesCount += 1;
    const marks = marked.encode();
    const [marksPath, statePath] = ["marks", "state"].map((name) =>
      join(request.directory, `memory-${name}-${this.#imagesCount}`),
    ) as [string, string];
    this.#image = {
      unsaved: marked,
      log: request.log.begin(),
      bytesMax: request.log.bytesMax * LOG_SHARE,
      isRead: false,
      files: [marksPath, statePath],
    };
    const wallMs = Date.now() - (monotonicMs() - takenAtMs);
    await writeFile(marksPath, marks, { mode: 0o600 });
    await writeFile(statePath, state, { mode: 0o600 });
    return {
      ...qemu,
      ramBlocks: memory.blocks.map(({ name, bytes, address }) => ({ name, bytes, address })),
      isKnown,
      marks: { path: marksPath, granuleCounts: [memory.pageCount] },
      deviceState: { path: statePath, bytes: state.length },
      takenAtMs: Math.round(wallMs),
    };
  }
}
