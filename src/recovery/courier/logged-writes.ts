/**
 * Reads and coalesces a segment's write log, so that only the last write to each range is sent.
 *
 * A log may be larger than memory, so only the positions of its writes are read first, {@link WINDOW_WRITES} at a time.
 * A range that is rewritten in a later window is sent twice.
 */
import type { FileHandle } from "node:fs/promises";
import { assert } from "../../lib/assert.ts";
import { FRAME_TYPES, HEADER_BYTES, MAGIC } from "../../replication/core/frames.ts";
import { PROTOCOL_VERSION } from "../../replication/core/messages.ts";
import type { DiskAddressSpace } from "./disk-space.ts";

/** A write, or what is left of one. */
export type LoggedWrite = {
  /** The write's address in the {@link DiskAddressSpace} of the guest. */
  readonly address: number;
  readonly bytes: number;
  /** Where the data begins in the log; null for zeros. */
  readonly dataAt: number | null;
};

export const WINDOW_WRITES = 32 * 1024;
/** How many writes are coalesced in one turn of the event loop. That takes 10 ms. */
const TURN_WRITES = 4 * 1024;
const CHUNK_BYTES = 64 * 1024;
const RECORD_HEADER_BYTES = HEADER_BYTES + 24;

export async function* readLoggedWrites(
  file: FileHandle,
  logBytes: number,
  space: DiskAddressSpace,
): AsyncGenerator<readonly LoggedWrite[]> {
  const chunk = Buffer.alloc(CHUNK_BYTES);
  let writes: LoggedWrite[] = [];
  let [chunkAt, filled] = [0, 0];
  for (let at = 0; at < logBytes;) {
    if (at + RECORD_HEADER_BYTES > chunkAt + filled && chunkAt + filled < logBytes) {
      chunkAt = at;
      filled = (await file.read(chunk, 0, Math.min(CHUNK_BYTES, logBytes - at), at)).bytesRead;
      assert(filled > 0, `the log ends after ${at} of ${logBytes} bytes`);
    }
    const { write, endAt } = parseRecord(chunk.subarray(at - chunkAt, filled), at, space);
    writes.push(write);
    at = endAt;
    if (writes.length === WINDOW_WRITES) {
      yield writes;
      writes = [];
    }
  }
  if (writes.length > 0) {
    yield writes;
  }
}

/** The engine that wrote the log is of the same build, so anything but a valid record is a bug. */
function parseRecord(
  header: Buffer,
  at: number,
  space: DiskAddressSpace,
): { readonly write: LoggedWrite; readonly endAt: number } {
  const type = header.readUInt8(3);
  const isRecord = header.readUInt16LE(0) === MAGIC && header.readUInt8(2) === PROTOCOL_VERSION;
  assert(
    isRecord && (type === FRAME_TYPES.diskWrite || type === FRAME_TYPES.diskZero),
    `no record at ${at} of the log`,
  );
  const payloadBytes = header.readUInt32LE(12);
  const disk = header.readUInt8(HEADER_BYTES);
  const offset = Number(header.readBigUInt64LE(HEADER_BYTES + 8));
  const isZero = type === FRAME_TYPES.diskZero;
  const bytes = isZero ? Number(header.readBigUInt64LE(HEADER_BYTES + 16)) : payloadBytes - 16;
  const dataAt = isZero ? null : at + HEADER_BYTES + 16;
  return {
    write: { address: space.addressOf(disk, offset, bytes), bytes, dataAt },
    endAt: at + HEADER_BYTES + payloadBytes,
  };
}

/**
 * Returns the parts of these writes that no later one covers: disjoint, in log order.
 *
 * The edges of all writes divide the address space into intervals. From last to first, each write claims the intervals
 * that are still free; `next` skips those that are taken.
 */
export async function coalesceWrites(writes: readonly LoggedWrite[]): Promise<readonly LoggedWrite[]> {
  const edges = new Float64Array(2 * writes.length);
  for (const [index, { address, bytes }] of writes.entries()) {
    edges[2 * index] = address;
    edges[2 * index + 1] = address + bytes;
  }
  edges.sort();
  const next = new Uint32Array(edges.length + 1).map((_, index) => index);
  const remaining: LoggedWrite[] = [];
  for (let end = writes.length; end > 0; end -= TURN_WRITES) {
    await new Promise((resolve) => setImmediate(resolve));
    for (const write of writes.slice(Math.max(0, end - TURN_WRITES), end).reverse()) {
      remaining.push(...takeFree(write, edges, next));
    }
  }
  return remaining.reverse();
}

/** The parts of a write that no later write covers, the last part first. */
function takeFree(write: LoggedWrite, edges: Float64Array, next: Uint32Array): readonly LoggedWrite[] {
  const end = findEdge(edges, write.address + write.bytes);
  const parts: { from: number; to: number }[] = [];
  for (
    let interval = findFree(next, findEdge(edges, write.address));
    interval < end;
    interval = findFree(next, interval)
  ) {
    const [from = 0, to = 0] = [edges[interval], edges[interval + 1]];
    const last = parts.at(-1);
    if (last?.to === from) {
      last.to = to;
    } else if (to > from) {
      parts.push({ from, to });
    }
    next[interval] = interval + 1;
  }
  return parts.reverse().map(({ from, to }) => sliceWrite(write, from, to));
}

function sliceWrite({ address, dataAt }: LoggedWrite, from: number, to: number): LoggedWrite {
  return { address: from, bytes: to - from, dataAt: dataAt === null ? null : dataAt + from - address };
}

/** The first edge at or after `address`. */
function findEdge(edges: Float64Array, address: number): number {
  let [low, high] = [0, edges.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((edges[middle] ?? Infinity) < address) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low;
}

/** Finds the first free interval at or after `from`, with path compression. */
function findFree(next: Uint32Array, from: number): number {
  let at = from;
  for (let following = next[at] ?? at; following !== at; following = next[at] ?? at) {
    next[at] = next[following] ?? following;
    at = following;
  }
  return at;
}

/** Parts that are read from the log at once. */
export type LogRead = { readonly at: number; readonly bytes: number; readonly writes: readonly LoggedWrite[] };

const READ_BYTES_MAX = 1024 * 1024;
/** Two parts that are at most this far apart in the log are read together, along with the gap. */
const GAP_BYTES_MAX = 4 * 1024;

/** Puts parts with data, in the order of the log, into as few reads as make sense. */
export function* planReads(writes: Iterable<LoggedWrite>): Generator<LogRead> {
  let batch: LoggedWrite[] = [];
  let [at, endAt] = [0, 0];
  for (const { dataAt, bytes, address } of writes) {
    for (let done = 0; dataAt !== null && done < bytes; done += READ_BYTES_MAX) {
      const part = { address: address + done, bytes: Math.min(READ_BYTES_MAX, bytes - done), dataAt: dataAt + done };
      if (batch.length > 0 && (part.dataAt - endAt > GAP_BYTES_MAX || part.dataAt + part.bytes - at > READ_BYTES_MAX)) {
        yield { at, bytes: endAt - at, writes: batch };
        batch = [];
      }
      at = batch.length === 0 ? part.dataAt : at;
      batch.push(part);
      endAt = part.dataAt + part.bytes;
    }
  }
  if (batch.length > 0) {
    yield { at, bytes: endAt - at, writes: batch };
  }
}
