/** Reads the engine's dirty bitmap (MarksFile in source-port.ts), of any size, as runs of granules. */
import type { FileHandle } from "node:fs/promises";
import { countBits } from "../../lib/bits.ts";
import type { MarksFile } from "../../replication/core/journal/source-port.ts";
import { openSourceFile } from "./source-file.ts";

/** The size of a granule, which one mark or one hash covers. */
export const MARK_GRANULE_BYTES = 64 * 1024;

/** Granules of one disk. */
export type MarkedRun = { readonly first: number; readonly count: number };

const CHUNK_BYTES = 64 * 1024;

/** Yields the runs of set bits. `firstGranule` is the granule that the lowest bit stands for. */
export function* listRuns(bits: Uint8Array, firstGranule: number): Generator<MarkedRun> {
  let start: number | undefined;
  for (let index = 0; index < bits.length; index += 1) {
    const byte = bits[index] ?? 0;
    if (byte === (start === undefined ? 0 : 0xff)) {
      continue; // Most bytes are like the one before them.
    }
    for (let bit = 0; bit < 8; bit += 1) {
      const granule = firstGranule + index * 8 + bit;
      const isMarked = ((byte >> bit) & 1) === 1;
      if (isMarked) {
        start ??= granule;
      } else if (start !== undefined) {
        yield { first: start, count: granule - start };
        start = undefined;
      }
    }
  }
  if (start !== undefined) {
    yield { first: start, count: firstGranule + bits.length * 8 - start };
  }
}

/** Runs of at most `countMax` granules each. */
export function* splitRun({ first, count }: MarkedRun, countMax: number): Generator<MarkedRun> {
  for (let at = first; at < first + count; at += countMax) {
    yield { first: at, count: Math.min(countMax, first + count - at) };
  }
}

/** Yields the marked runs of one disk in ascending order. */
export async function* readMarks({ path, granuleCounts }: MarksFile, disk: number): AsyncGenerator<MarkedRun> {
  const file = await openSourceFile(path);
  try {
    const start = granuleCounts.slice(0, disk).reduce((sum, count) => sum + Math.ceil(count / 8), 0);
    const bytes = Math.ceil((granuleCounts[disk] ?? 0) / 8);
    for (let at = 0; at < bytes; at += CHUNK_BYTES) {
      yield* listRuns(await readBits(file, start + at, Math.min(CHUNK_BYTES, bytes - at)), at * 8);
    }
  } finally {
    await file.close();
  }
}

/** The bits of each disk, which take 2 MiB for a TiB. */
export type LoadedMarks = readonly Uint8Array[];

/** Reads marks into memory, for a copy that outlasts their file. The result includes the `earlier` marks. */
export async function loadMarks({ path, granuleCounts }: MarksFile, earlier?: LoadedMarks): Promise<LoadedMarks> {
  const file = await openSourceFile(path);
  try {
    const disks: Uint8Array[] = [];
    let at = 0;
    for (const [disk, count] of granuleCounts.entries()) {
      const bits = await readBits(file, at, Math.ceil(count / 8));
      const others = earlier?.[disk];
      disks.push(others === undefined ? bits : bits.map((byte, index) => byte | (others[index] ?? 0)));
      at += bits.length;
    }
    return disks;
  } finally {
    await file.close();
  }
}

/** How many granules are marked on all disks. */
export const countMarks = (marks: LoadedMarks): number =>
  marks.reduce((all, bits) => bits.reduce((sum, byte) => sum + countBits(byte), all), 0);

async function readBits(file: FileHandle, position: number, length: number): Promise<Uint8Array> {
  const bits = new Uint8Array(length);
  const { bytesRead } = await file.read(bits, 0, length, position);
  return bits.subarray(0, bytesRead);
}
