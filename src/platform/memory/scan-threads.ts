/**
 * Threads that share the scan of a large guest's memory, where page faults do not tell where to look.
 *
 * The memory is cut into chunks. The engine's own thread scans them from the first one on. The others begin at the last one, each
 * with chunks of its own, and only look: they mark the regions that have written pages. Of a chunk that was looked at during this
 * scan the engine scans the marked regions, and of any other chunk everything. So nobody waits for anybody, and a thread that gets no
 * processor, or has ended, loses no page.
 */
import { openSync } from "node:fs";
import { Worker } from "node:worker_threads";
import { REGION_BYTES } from "./fault-map.ts";
import { CHECK_WPASYNC, PAGE_IS_WRITTEN, PagemapScan } from "./pagemap-scan.ts";
import { type RamBlock } from "./ram-blocks.ts";

const PROGRAM = new URL("../../main/scan-thread.ts", import.meta.url);
/** A chunk has 128 MiB and is looked at in 0.1 ms. */
const CHUNK_REGIONS = 64;
const CHUNK_BYTES = CHUNK_REGIONS * REGION_BYTES;
/** Places in `progress`: the number of the present scan, and the chunk that the engine has come to. */
const [SCAN, CHUNK] = [0, 1];
/** Stored in place of the number of a scan, this tells the threads to end. */
const CLOSED = -1n;

type ScanChunk = { readonly block: RamBlock; readonly from: number; readonly to: number };

type SharedScan = {
  readonly chunks: readonly ScanChunk[];
  readonly progress: BigInt64Array;
  /** For each chunk, the number of the scan that its marks belong to. The chunk's thread stores it after the marks. */
  readonly lookedIn: BigInt64Array;
  readonly marks: Uint8Array;
};

export type ScanThreadOrder = SharedScan & { readonly pid: number; readonly index: number; readonly count: number };

type VisitStretch = (block: RamBlock, from: number, to: number) => void;

export class ScanThreads {
  readonly #shared: SharedScan;

  /** Starts `count` threads; each helps from when it is up. `onError`: one of them has failed, and scans go on without it. */
  constructor(pid: number, blocks: readonly RamBlock[], count: number, onError: (error: unknown) => void) {
    const chunks = blocks.flatMap(listChunks);
    this.#shared = {
      chunks,
      progress: new BigInt64Array(new SharedArrayBuffer(16)),
      lookedIn: new BigInt64Array(new SharedArrayBuffer(8 * chunks.length)),
      marks: new Uint8Array(new SharedArrayBuffer(CHUNK_REGIONS * chunks.length)),
    };
    try {
      for (let index = 0; index < count; index += 1) {
        const workerData: ScanThreadOrder = { ...this.#shared, pid, index, count };
        new Worker(PROGRAM, { workerData }).on("error", onError).unref();
      }
    } catch (error) {
      onError(error);
    }
  }

  /** Calls `visit` with stretches of addresses, in the order of pages, that hold every page written before this call. */
  visitWritten(visit: VisitStretch): void {
    const { chunks, progress, lookedIn } = this.#shared;
    Atomics.store(progress, CHUNK, 0n);
    const scan = Atomics.add(progress, SCAN, 1n) + 1n;
    Atomics.notify(progress, SCAN);
    for (const [at, chunk] of chunks.entries()) {
      Atomics.store(progress, CHUNK, BigInt(at));
      if (Atomics.load(lookedIn, at) === scan) {
        visitMarked(chunk, marksOf(this.#shared, at), visit);
      } else {
        visit(chunk.block, chunk.from, chunk.to);
      }
    }
  }

  close(): void {
    Atomics.store(this.#shared.progress, SCAN, CLOSED);
    Atomics.notify(this.#shared.progress, SCAN);
  }
}

/** Runs one helper thread until the threads are closed. Node closes the descriptors of a thread that ends. */
export function helpWithScans(order: ScanThreadOrder): void {
  const { chunks, progress, lookedIn, index, count } = order;
  const pagemap = openSync(`/proc/${order.pid}/pagemap`, "r");
  const written = new PagemapScan(CHECK_WPASYNC, PAGE_IS_WRITTEN, 512);
  for (let scan = Atomics.load(progress, SCAN); scan !== CLOSED; scan = Atomics.load(progress, SCAN)) {
    const isAhead = (at: number): boolean =>
      Atomics.load(progress, SCAN) === scan && at > Atomics.load(progress, CHUNK);
    for (let at = chunks.length - 1 - index; isAhead(at); at -= count) {
      markWritten(chunks[at] as ScanChunk, marksOf(order, at), written, pagemap);
      Atomics.store(lookedIn, at, scan);
    }
    Atomics.wait(progress, SCAN, scan);
  }
}

function markWritten(chunk: ScanChunk, marks: Uint8Array, written: PagemapScan, pagemap: number): void {
  marks.fill(0);
  for (let from = chunk.from; from < chunk.to; from = written.walkedTo) {
    const count = written.run(pagemap, from, chunk.to);
    for (let at = 0; at < count; at += 1) {
      const first = Math.floor((written.start(at) - chunk.from) / REGION_BYTES);
      marks.fill(1, first, Math.ceil((written.end(at) - chunk.from) / REGION_BYTES));
    }
  }
}

function visitMarked({ block, from, to }: ScanChunk, marks: Uint8Array, visit: VisitStretch): void {
  for (let first = marks.indexOf(1); first >= 0;) {
    const unmarked = marks.indexOf(0, first);
    const end = unmarked < 0 ? CHUNK_REGIONS : unmarked;
    visit(block, from + first * REGION_BYTES, Math.min(to, from + end * REGION_BYTES));
    first = marks.indexOf(1, end);
  }
}

const marksOf = ({ marks }: SharedScan, chunk: number): Uint8Array =>
  marks.subarray(chunk * CHUNK_REGIONS, (chunk + 1) * CHUNK_REGIONS);

function listChunks(block: RamBlock): ScanChunk[] {
  return Array.from({ length: Math.ceil(block.bytes / CHUNK_BYTES) }, (_, at) => ({
    block,
    from: block.address + at * CHUNK_BYTES,
    to: block.address + Math.min(block.bytes, (at + 1) * CHUNK_BYTES),
  }));
}
