/** Packs data from a log or a disk into wire frames: sorts it, merges adjacent runs and detects zeros. */
import type { DiskRun } from "../core/wire/vault-wire.ts";

export type DiskBlocks = { readonly disk: number; readonly offset: number; readonly data: Buffer };
export type DiskZeros = { readonly disk: number } & DiskRun;

/** The content of one frame. `parts` are the runs' bytes in order; empty for zeros. */
export type PackedRuns = {
  readonly disk: number;
  readonly runs: readonly DiskRun[];
  readonly parts: readonly Buffer[];
};

/** The shortest run of zeros within other data that is sent as zeros. */
export const BLOCK_BYTES = 4096;
const ZEROS = Buffer.alloc(BLOCK_BYTES);

type Extent = { readonly disk: number; readonly offset: number; readonly bytes: number; readonly data: Buffer | null };

/** Packs one frame of data and one of zeros for each disk. The given blocks and zeros must not overlap. */
export function packRuns(
  blocks: readonly DiskBlocks[],
  zeros: readonly DiskZeros[],
): { readonly blocks: readonly PackedRuns[]; readonly zeros: readonly PackedRuns[] } {
  const extents = [...blocks.flatMap(splitZeros), ...zeros.map((run): Extent => ({ ...run, data: null }))];
  extents.sort((a, b) => a.disk - b.disk || a.offset - b.offset);
  const ofKind = (isZero: boolean): readonly PackedRuns[] =>
    [
      ...Map.groupBy(
        extents.filter(({ data }) => (data === null) === isZero),
        ({ disk }) => disk,
      ),
    ].map(([disk, diskExtents]) => ({
      disk,
      runs: joinRuns(diskExtents),
      parts: diskExtents.flatMap(({ data }) => data ?? []),
    }));
  return { blocks: ofKind(false), zeros: ofKind(true) };
}

function splitZeros({ disk, offset, data }: DiskBlocks): readonly Extent[] {
  const extents: Extent[] = [];
  let [start, isZero] = [0, false];
  const end = (at: number): void => {
    if (at > start) {
      const part = isZero ? null : data.subarray(start, at);
      extents.push({ disk, offset: offset + start, bytes: at - start, data: part });
    }
  };
  for (let at = 0; at < data.length;) {
    const next = Math.min(data.length, at + BLOCK_BYTES - ((offset + at) % BLOCK_BYTES));
    if (isZeroBlock(data, at, next) !== isZero) {
      end(at);
      [start, isZero] = [at, !isZero];
    }
    at = next;
  }
  end(data.length);
  return extents;
}

function isZeroBlock(data: Buffer, from: number, to: number): boolean {
  return data[from] === 0 && data.compare(ZEROS, 0, to - from, from, to) === 0;
}

function joinRuns(extents: readonly Extent[]): readonly DiskRun[] {
  const runs: { offset: number; bytes: number }[] = [];
  for (const { offset, bytes } of extents) {
    const last = runs.at(-1);
    if (last !== undefined && last.offset + last.bytes === offset) {
      last.bytes += bytes;
    } else {
      runs.push({ offset, bytes });
    }
  }
  return runs;
}
