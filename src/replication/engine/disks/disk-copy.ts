/**
 * Background disk copy: sends a disk's dirty granules to the standby while the guest keeps writing.
 *
 * Write ordering: a mirrored write enters the stream as soon as QEMU sends it, and QEMU writes the local image first. A
 * granule is claimed from the map and read, and enters the stream only if no mirrored write has touched it since the
 * claim. Otherwise the data is discarded and the granule is marked again. The standby applies the stream in order, so
 * older data never overwrites newer data.
 *
 * Holes of a sparse image are not read. Each run of holes, or of data that is all zeros, is sent as one zero record.
 */
import type { FileHandle } from "node:fs/promises";
import { allocateAligned } from "../../../platform/memory/block-device.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { type DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import { readFully } from "./granule-hashes.ts";

/** Destination of the copied data: the replication stream. */
export interface CopyStream {
  sendDisk(disk: number, offset: number, data: Buffer): void;
  sendDiskZero(disk: number, offset: number, bytes: number): void;
  /** Backpressure: returns a promise while the copy must wait, else undefined. */
  backpressure(): Promise<void> | undefined;
}

/** Returns the offset of the first data in [from, to); undefined if all of it is zero. */
export type FindData = (fd: number, from: number, to: number) => number | undefined;

const RUN_BYTES_MAX = 1024 * 1024;
const ZEROS = Buffer.alloc(RUN_BYTES_MAX);
const CONCURRENT_READS = 3;
/** Limits a run of holes to 1 GiB, because the granules of a run are scanned without yielding. */
const HOLE_GRANULES_MAX = 16 * 1024;

/** The granules [start, end), taken from the map and not yet in the stream, and those that the guest wrote to meanwhile. */
type ClaimedRun = { readonly start: number; readonly end: number; readonly touched: Set<number> };

export class DiskCopy {
  readonly #disk: number;
  readonly #file: FileHandle;
  readonly #map: DirtyMap;
  readonly #stream: CopyStream;
  readonly #findData: FindData;
  readonly #claimed = new Set<ClaimedRun>();
  #stopped = false;
  /** Bytes copied so far, including zero runs. */
  copiedBytes = 0;

  constructor(options: {
    readonly disk: number;
    readonly file: FileHandle;
    readonly map: DirtyMap;
    readonly stream: CopyStream;
    readonly findData: FindData;
  }) {
    this.#disk = options.disk;
    this.#file = options.file;
    this.#map = options.map;
    this.#stream = options.stream;
    this.#findData = options.findData;
  }

  /** Records that a mirrored write of the guest enters the stream now, so data read there before is stale. */
  touch(offset: number, bytes: number): void {
    if (bytes <= 0) {
      return;
    }
    const [first, endGranule] = [Math.floor(offset / GRANULE_BYTES), Math.ceil((offset + bytes) / GRANULE_BYTES)];
    for (const { start, end, touched } of this.#claimed) {
      for (let granule = Math.max(first, start); granule < Math.min(endGranule, end); granule += 1) {
        touched.add(granule);
      }
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Resolves when the map is empty or the copy was stopped. */
  async run(): Promise<void> {
    await Promise.all(Array.from({ length: CONCURRENT_READS }, () => this.#copyRuns()));
    if (!this.#stopped && this.#map.dirtyCount > 0) {
      await this.run(); // Touched granules were marked again after the other readers had finished.
    }
  }

  async #copyRuns(): Promise<void> {
    let cursor = 0;
    while (!this.#stopped) {
      const backpressure = this.#stream.backpressure();
      if (backpressure !== undefined) {
        await backpressure;
        continue;
      }
      let start = this.#map.next(cursor);
      if (start < 0) {
        start = this.#map.next(0);
      }
      if (start < 0) {
        return;
      }
      cursor = await this.#copyRun(start);
    }
  }

  /** Copies the run that begins at `start`, and returns the granule after it. */
  async #copyRun(start: number): Promise<number> {
    const run = this.#claim(start);
    const offset = start * GRANULE_BYTES;
    const bytes = Math.min(run.end * GRANULE_BYTES, this.#map.diskBytes) - offset;
    if (this.#findData(this.#file.fd, offset, offset + bytes) === undefined) {
      this.#submit(run, undefined);
      await new Promise((resolve) => setImmediate(resolve)); // A thin disk may be nothing but holes.
      return run.end;
    }
    const data = allocateAligned(bytes, payloadMemory.allocate);
    await readFully(this.#file, data, offset);
    // Block devices report no holes, so zeros are found by comparing.
    const isZero = data.equals(ZEROS.subarray(0, bytes));
    if (!isZero && run.touched.size === 0) {
      this.#submit(run, data);
      return run.end;
    }
    // The stream releases the buffer of each part that it has sent, so several parts cannot share a pooled one.
    this.#submit(run, isZero ? undefined : Buffer.from(data));
    payloadMemory.release(data);
    return run.end;
  }

  /** Claims a run of dirty granules, treated as all data or all hole according to its first granule. */
  #claim(start: number): ClaimedRun {
    const limit = Math.min(this.#map.granuleCount, start + this.#runGranulesMax(start));
    let end = start;
    while (end < limit && this.#map.has(end)) {
      this.#map.clear(end);
      end += 1;
    }
    const run = { start, end, touched: new Set<number>() };
    this.#claimed.add(run);
    return run;
  }

  /** A long hole fits in one record; data is read in smaller chunks. */
  #runGranulesMax(start: number): number {
    const offset = start * GRANULE_BYTES;
    const data = this.#findData(this.#file.fd, offset, this.#map.diskBytes);
    const hole = data === undefined ? this.#map.granuleCount - start : Math.floor((data - offset) / GRANULE_BYTES);
    return hole > 0 ? Math.min(hole, HOLE_GRANULES_MAX) : RUN_BYTES_MAX / GRANULE_BYTES;
  }

  #submit(run: ClaimedRun, data: Buffer | undefined): void {
    this.#claimed.delete(run);
    let from = run.start;
    for (const granule of [...run.touched].sort((left, right) => left - right)) {
      this.#send(run.start, from, granule, data);
      this.#map.mark(granule * GRANULE_BYTES, 1);
      from = granule + 1;
    }
    this.#send(run.start, from, run.end, data);
  }

  #send(start: number, from: number, to: number, data: Buffer | undefined): void {
    if (to <= from || this.#stopped) {
      return;
    }
    const offset = from * GRANULE_BYTES;
    const bytes = Math.min(to * GRANULE_BYTES, this.#map.diskBytes) - offset;
    if (data === undefined) {
      this.#stream.sendDiskZero(this.#disk, offset, bytes);
    } else {
      const at = (from - start) * GRANULE_BYTES;
      this.#stream.sendDisk(this.#disk, offset, data.subarray(at, at + bytes));
    }
    this.copiedBytes += bytes;
  }
}
