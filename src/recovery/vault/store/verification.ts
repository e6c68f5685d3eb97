/**
 * Verification of all points against their checksums.
 *
 * Only each point's changes are read: the rest is in older points, which are read as well. A point without hashes (see
 * early-hashing.ts) gets them for the next time; unreadable data is reported at once.
 */
import { NbdFailure } from "../../../platform/qemu/nbd-client.ts";
import type { LayerClient } from "./layer-client.ts";
import { parseLayerFile } from "./layer-file.ts";
import { checksumFile, type GranuleHashes, readChecksums, writeChecksums } from "./checksums.ts";
import { isFile, removeDurably } from "./durable-files.ts";
import { HASHED_BYTES, hashParts } from "./open-disk.ts";
import { type PointManifest, toStoredPoint } from "./point-manifest.ts";
import { HASH_BYTES } from "../../core/wire/vault-wire.ts";
import type { LayerExport, StoreLayers } from "./store-layers.ts";
import { listChangedParts } from "./changed-parts.ts";
import { clipParts, type DiskPart, subtractParts } from "./disk-parts.ts";
import type { StoredPoint } from "./stored-point.ts";

export type VerifyProgress = { readonly readBytes: number; readonly donePoints: number; readonly allPoints: number };
export type VerifyResult = {
  readonly readBytes: number;
  /** The damaged points, the oldest first. */
  readonly badPoints: readonly { readonly number: number; readonly problem: string }[];
  readonly damage: readonly ChainDamage[];
};

/** Damage in the layers of one disk. It shows in all points from `fromPoint` on, until `healedPoint` has overwritten it. */
export type ChainDamage = {
  readonly chain: number;
  readonly fromPoint: number;
  readonly healedPoint?: number | undefined;
  readonly problem: string;
};

/** A disk as one point has it. */
export type DiskVersion = PointManifest["disks"][number] & { readonly point: number; readonly chain: number };
export type DamageFinding = {
  readonly version: DiskVersion;
  readonly parts: readonly DiskPart[];
  readonly problem: string;
};

type ReadContext = {
  readonly client: LayerClient;
  readonly bytes: number;
  /** Called with the number of bytes of each part that was read. */
  readonly count: (bytes: number) => void;
  readonly report: (part: DiskPart, problem: string) => void;
};

const GRANULE_BATCH_SIZE = 64;
/** With more damaged parts than this, a whole disk counts as damaged. */
const DAMAGED_PARTS_MAX = 1000;
const NBD_SHUTDOWN = 108;

export const listVersions = (points: readonly PointManifest[]): readonly DiskVersion[] =>
  points.flatMap(({ number, disks }) =>
    disks.map((disk) => ({ ...disk, point: number, chain: parseLayerFile(disk.layer)?.chain ?? 0 })),
  );

export const showsDamage = (
  { chain, fromPoint, healedPoint = Infinity }: ChainDamage,
  { number, chains = [] }: StoredPoint,
): boolean => chains.includes(chain) && number >= fromPoint && number < healedPoint;

export const formatPartProblem = (
  { id }: { readonly id: string },
  { offset, bytes }: DiskPart,
  detail: string,
): string => `disk ${id}: the ${Math.ceil(bytes / 1024)} KiB at ${offset} ${detail}`;

/** True if a read failed because of the layers, and not because the storage daemon ended. */
export const isUnreadable = (error: unknown): boolean =>
  error instanceof NbdFailure && ![0, NBD_SHUTDOWN].includes(error.detail.errno);

export async function verifyPoints(
  directory: string,
  points: readonly PointManifest[],
  { layers, onProgress }: { readonly layers: StoreLayers; readonly onProgress: (progress: VerifyProgress) => void },
): Promise<VerifyResult> {
  const damage: ChainDamage[] = [];
  let readBytes = 0;
  for (const [index, point] of points.entries()) {
    for (const version of listVersions([point])) {
      const finding = await verifyDisk(directory, layers, version, (more) => {
        readBytes += more;
        onProgress({ readBytes, donePoints: index, allPoints: points.length });
      });
      if (finding !== undefined) {
        damage.push(await traceDamage(layers, points, finding));
      }
    }
  }
  onProgress({ readBytes, donePoints: points.length, allPoints: points.length });
  const badPoints = points.map(toStoredPoint).flatMap((point) => {
    const found = damage.find((each) => showsDamage(each, point));
    return found === undefined ? [] : [{ number: point.number, problem: found.problem }];
  });
  return { readBytes, badPoints, damage };
}

async function verifyDisk(
  directory: string,
  layers: StoreLayers,
  version: DiskVersion,
  count: ReadContext["count"],
): Promise<DamageFinding | undefined> {
  const found: { readonly part: DiskPart; readonly detail: string }[] = [];
  const report: ReadContext["report"] = (part, detail) => {
    if (found.length <= DAMAGED_PARTS_MAX) {
      found.push({ part: found.length < DAMAGED_PARTS_MAX ? part : { offset: 0, bytes: version.bytes }, detail });
    }
  };
  const path = checksumFile(directory, version.chain, version.point);
  const check = (await isFile(path)) ? compareAll : hashAll;
  const { client, end } = await layers.export(version.layer);
  await check(path, { client, bytes: version.bytes, count, report }).finally(end);
  const [first] = found;
  return (
    first && {
      version,
      parts: found.map(({ part }) => part),
      problem: formatPartProblem(version, first.part, first.detail),
    }
  );
}

/**
 * Finds the first of `points` that has overwritten all damaged parts. Hashes cannot tell: a point that changes part of a damaged
 * granule gets a hash that includes the damage.
 */
export async function traceDamage(
  layers: StoreLayers,
  points: readonly PointManifest[],
  { version, parts, problem }: DamageFinding,
): Promise<ChainDamage> {
  const { chain, point: fromPoint } = version;
  const fullDisk = { offset: 0, bytes: version.bytes };
  let [remaining, below] = [clipParts(parts, fullDisk), version.layer];
  for (const { point, layer } of listVersions(points).filter(
    (each) => each.chain === chain && each.point > fromPoint,
  )) {
    remaining = subtractParts(remaining, (await listChangedParts(layers, below, layer)) ?? []);
    below = layer;
    if (remaining.length === 0) {
      return { chain, fromPoint, healedPoint: point, problem };
    }
  }
  return { chain, fromPoint, problem };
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
    const report = (part: DiskPart, detail: string): never => {
      throw new Error(formatPartProblem({ id }, part, detail));
    };
    const { client, end } = await openLayer(layer);
    const abort = (): void => client.close();
    signal.addEventListener("abort", abort);
    try {
      signal.throwIfAborted();
      await writeChecksums(path, hashAllocated({ client, bytes, count: () => undefined, report }));
    } finally {
      signal.removeEventListener("abort", abort);
      await end();
    }
  }
}

async function compareAll(path: string, context: ReadContext): Promise<void> {
  for await (const { firstGranule, hashes } of readChecksums(path)) {
    for (let at = 0; at < hashes.length; at += GRANULE_BATCH_SIZE * HASH_BYTES) {
      const expected = hashes.subarray(at, at + GRANULE_BATCH_SIZE * HASH_BYTES);
      const first = firstGranule + at / HASH_BYTES;
      const found = await hashRange(context, first, expected.length / HASH_BYTES);
      for (const granule of found === undefined ? [] : listDifferences(expected, found)) {
        context.report(
          { offset: (first + granule) * HASHED_BYTES, bytes: HASHED_BYTES },
          "do not match their checksum",
        );
      }
    }
  }
}

function listDifferences(expected: Buffer, found: Buffer): readonly number[] {
  const isSame = (at: number): boolean => expected.compare(found, at, at + HASH_BYTES, at, at + HASH_BYTES) === 0;
  return Array.from({ length: expected.length / HASH_BYTES }, (_, granule) => granule).filter(
    (granule) => !isSame(granule * HASH_BYTES),
  );
}

/** Keeps no checksums if something could not be read, so that the next verification retries. */
async function hashAll(path: string, context: ReadContext): Promise<void> {
  const unread: DiskPart[] = [];
  const report: ReadContext["report"] = (part, problem) => {
    unread.push(part);
    context.report(part, problem);
  };
  await writeChecksums(path, hashAllocated({ ...context, report }));
  if (unread.length > 0) {
    await removeDurably([path]);
  }
}

async function* hashAllocated(context: ReadContext): AsyncGenerator<GranuleHashes> {
  let done = 0;
  for (const { offset, bytes } of await context.client.listAllocated({ offset: 0, bytes: context.bytes })) {
    const end = Math.ceil((offset + bytes) / HASHED_BYTES);
    for (let first = Math.max(done, Math.floor(offset / HASHED_BYTES)); first < end; first += GRANULE_BATCH_SIZE) {
      const hashes = await hashRange(context, first, Math.min(GRANULE_BATCH_SIZE, end - first));
      if (hashes !== undefined) {
        yield { firstGranule: first, hashes };
      }
    }
    done = Math.max(done, end);
  }
}

/** Reports a range that cannot be read, and returns undefined for it. */
async function hashRange(context: ReadContext, first: number, count: number): Promise<Buffer | undefined> {
  const offset = first * HASHED_BYTES;
  const bytes = Math.min(count * HASHED_BYTES, context.bytes - offset);
  try {
    const hashes = await hashParts(context.client, offset, bytes);
    context.count(bytes);
    return hashes;
  } catch (error) {
    if (!isUnreadable(error)) {
      throw error;
    }
    context.report({ offset, bytes }, "cannot be read");
    return undefined;
  }
}
