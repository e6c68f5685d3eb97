/**
 * Reads all points and says which are bad.
 *
 * Of each point only what it changed is read: the rest is in older ones, which are read as well. A point that has no hashes yet
 * (see early-hashing.ts) gets them for the next time; what cannot be read at all is seen at once.
 */
import { parseLayerFile } from "./layer-file.ts";
import { type NbdClient, NbdFailure } from "./nbd-client.ts";
import { checksumFile, type GranuleHashes, hasChecksum, readChecksums, writeChecksums } from "./checksums.ts";
import { isFile, removeDurably } from "./durable-files.ts";
import { HASHED_BYTES, hashParts } from "./open-disk.ts";
import { type PointManifest } from "./point-manifest.ts";
import { HASH_BYTES } from "../../core/wire/vault-wire.ts";
import { type LayerExport } from "./store-layers.ts";

export type VerifyProgress = { readonly readBytes: number; readonly donePoints: number; readonly allPoints: number };
export type VerifyResult = {
  readonly readBytes: number;
  /** The damaged points, the oldest first. */
  readonly badPoints: readonly { readonly number: number; readonly problem: string }[];
};

type Damage = { readonly point: number; readonly chain: number; readonly granule: number; readonly problem: string };
type Reading = {
  readonly client: NbdClient;
  readonly bytes: number;
  /** Called with the number of bytes of each part that was read. */
  readonly count: (bytes: number) => void;
  readonly report: (granule: number, problem: string) => void;
};

/** How many granules are read and hashed in one go. */
const GRANULES_AT_A_TIME = 64;
/** A verification stops after this many damaged granules. */
const DAMAGES_MAX = 1000;

export async function verifyPoints(
  directory: string,
  points: readonly PointManifest[],
  {
    openLayer,
    onProgress,
  }: {
    readonly openLayer: (layer: string) => Promise<LayerExport>;
    readonly onProgress: (progress: VerifyProgress) => void;
  },
): Promise<VerifyResult> {
  const damages: Damage[] = [];
  let readBytes = 0;
  for (const [index, point] of points.entries()) {
    for (const { id, layer, bytes } of point.disks) {
      const chain = parseLayerFile(layer)?.chain ?? 0;
      const path = checksumFile(directory, chain, point.number);
      const { client, end } = await openLayer(layer);
      const count = (more: number): void => {
        readBytes += more;
        onProgress({ readBytes, donePoints: index, allPoints: points.length });
      };
      const report = (granule: number, what: string): void => {
        const problem = `disk ${id}: the 64 KiB at ${granule * HASHED_BYTES} ${what}`;
        damages.push({ point: point.number, chain, granule, problem });
      };
      try {
        const reading = { client, bytes, count, report };
        await ((await isFile(path)) ? compareAll(path, reading) : hashAll(path, reading));
      } finally {
        await end();
      }
      if (damages.length > DAMAGES_MAX) {
        return { readBytes, badPoints: await spreadDamages(directory, points, damages) };
      }
    }
  }
  onProgress({ readBytes, donePoints: points.length, allPoints: points.length });
  return { readBytes, badPoints: await spreadDamages(directory, points, damages) };
}

/** Records the hashes of those disks of a point that have none. Throws if something cannot be read, or the signal is aborted. */
export async function recordHashes(
  directory: string,
  { number, disks }: PointManifest,
  { openLayer, signal }: { readonly openLayer: (layer: string) => Promise<LayerExport>; readonly signal: AbortSignal },
): Promise<void> {
  for (const { id, layer, bytes } of disks) {
    const path = checksumFile(directory, parseLayerFile(layer)?.chain ?? 0, number);
    if (await isFile(path)) {
      continue;
    }
    const report = (granule: number, what: string): never => {
      throw new Error(`disk ${id}: the 64 KiB at ${granule * HASHED_BYTES} ${what}`);
    };
    const { client, end } = await openLayer(layer);
    const breakOff = (): void => {
      client.close();
    };
    signal.addEventListener("abort", breakOff);
    try {
      signal.throwIfAborted();
      await writeChecksums(path, hashAllocated({ client, bytes, count: () => undefined, report }));
    } finally {
      signal.removeEventListener("abort", breakOff);
      await end();
    }
  }
}

async function compareAll(path: string, reading: Reading): Promise<void> {
  for await (const { firstGranule, hashes } of readChecksums(path)) {
    for (let at = 0; at < hashes.length; at += GRANULES_AT_A_TIME * HASH_BYTES) {
      const kept = hashes.subarray(at, at + GRANULES_AT_A_TIME * HASH_BYTES);
      const first = firstGranule + at / HASH_BYTES;
      const found = await hashRange(reading, first, kept.length / HASH_BYTES);
      for (const granule of found === undefined ? [] : listDifferences(kept, found)) {
        reading.report(first + granule, "are not what was kept");
      }
    }
  }
}

function listDifferences(kept: Buffer, found: Buffer): readonly number[] {
  const isSame = (at: number): boolean => kept.compare(found, at, at + HASH_BYTES, at, at + HASH_BYTES) === 0;
  return Array.from({ length: kept.length / HASH_BYTES }, (_, granule) => granule).filter(
    (granule) => !isSame(granule * HASH_BYTES),
  );
}

/** Keeps no checksums if something could not be read, so that the next verification looks again. */
async function hashAll(path: string, reading: Reading): Promise<void> {
  const unread: number[] = [];
  const report = (granule: number, problem: string): void => {
    unread.push(granule);
    reading.report(granule, problem);
  };
  await writeChecksums(path, hashAllocated({ ...reading, report }));
  if (unread.length > 0) {
    await removeDurably([path]);
  }
}

async function* hashAllocated(reading: Reading): AsyncGenerator<GranuleHashes> {
  let done = 0;
  for (const { offset, bytes } of await reading.client.listAllocated({ offset: 0, bytes: reading.bytes })) {
    const end = Math.ceil((offset + bytes) / HASHED_BYTES);
    for (let first = Math.max(done, Math.floor(offset / HASHED_BYTES)); first < end; first += GRANULES_AT_A_TIME) {
      const hashes = await hashRange(reading, first, Math.min(GRANULES_AT_A_TIME, end - first));
      if (hashes !== undefined) {
        yield { firstGranule: first, hashes };
      }
    }
    done = Math.max(done, end);
  }
}

/** Reports a range that cannot be read, and returns undefined for it. */
async function hashRange(reading: Reading, first: number, count: number): Promise<Buffer | undefined> {
  const offset = first * HASHED_BYTES;
  const bytes = Math.min(count * HASHED_BYTES, reading.bytes - offset);
  try {
    const hashes = await hashParts(reading.client, offset, bytes);
    reading.count(bytes);
    return hashes;
  } catch (error) {
    if (!(error instanceof NbdFailure) || error.detail.errno === 0) {
      throw error;
    }
    reading.report(first, "cannot be read");
    return undefined;
  }
}

/** Younger points show the same damage, up to the one that wrote over it. */
async function spreadDamages(
  directory: string,
  points: readonly PointManifest[],
  damages: readonly Damage[],
): Promise<VerifyResult["badPoints"]> {
  const problems = new Map<number, string>();
  for (const { point, chain, granule, problem } of damages) {
    for (const younger of points.slice(points.findIndex(({ number }) => number === point))) {
      const path = checksumFile(directory, chain, younger.number);
      const isThere = younger.disks.some(({ layer }) => parseLayerFile(layer)?.chain === chain);
      if (!isThere || (younger.number !== point && (await hasChecksum(path, granule)))) {
        break;
      }
      problems.set(younger.number, problems.get(younger.number) ?? problem);
    }
  }
  return [...problems].map(([number, problem]) => ({ number, problem })).sort((a, b) => a.number - b.number);
}
