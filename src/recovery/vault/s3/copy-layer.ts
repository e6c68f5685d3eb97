/**
 * Staging of the layers for the S3 store: qcow2 files with the vault's encryption and key, each backed by the previous
 * upload. A layer holds all changes between two copied points, however many points are between them.
 *
 * They stay in `copies/layers` of the guest's store until they are sent. The point is pinned, which blocks merges up to
 * it, only while its changes are read, and not during the upload.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { formatSize } from "../../../lib/size.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import { type DiskPart, joinParts, splitParts } from "../store/disk-parts.ts";
import { FreeSpace } from "../store/free-space.ts";
import type { LayerClient } from "../store/layer-client.ts";
import { LayerFactory, formatBackingName } from "../store/layer-file.ts";
import { StorageDaemon } from "../store/storage-daemon.ts";
import { CopyFailure } from "./copy-failure.ts";
import type { CopiedLayer, CopyPart } from "./copy-plan.ts";
import { forEachWithConcurrency } from "./concurrent-map.ts";
import type { PointReader } from "../store/point-reader.ts";

export type CopyLayerSpec = {
  readonly part: CopyPart;
  readonly file: string;
  /** The disk's previous layer; undefined for the first one. */
  readonly below: string | undefined;
};
export type StagingContext = {
  readonly directory: string;
  readonly keyFile: string | undefined;
  readonly reader: PointReader;
  readonly signal: AbortSignal;
};
export type PreparedLayer = Omit<CopiedLayer, "versionId">;

export const stagedLayersDirectory = (directory: string): string => join(directory, "layers");

const EXPORT = "copy";
const READ_CONCURRENCY = 4;
const READ_BYTES = 8 * 1024 * 1024;
/**
 * Changes are copied in units of this size: smaller writes would have to be completed from the layers below, which are
 * not here.
 */
const GRANULE_BYTES = 4096;
const ZEROS = Buffer.alloc(GRANULE_BYTES);

/** Creates a layer for each part, in order, or undefined where nothing has changed. Overwrites files of the same name. */
export async function createCopyLayers(
  context: StagingContext,
  specs: readonly CopyLayerSpec[],
): Promise<readonly (PreparedLayer | undefined)[]> {
  const { directory, keyFile, reader } = context;
  await mkdir(stagedLayersDirectory(directory), { recursive: true, mode: 0o700 });
  const changes = await Promise.all(specs.map(({ part }) => listChangedGranules(reader, part)));
  await assertFreeSpace(context, specs, changes);
  const factory = new LayerFactory(directory, keyFile);
  const isNeeded = specs.map(({ below }, index) => below === undefined || (changes[index] ?? []).length > 0);
  const daemon = await StorageDaemon.start(directory, keyFile);
  try {
    for (const [index, { part, file, below }] of specs.entries()) {
      if (isNeeded[index] === true) {
        const backing = below === undefined ? null : formatBackingName(below, keyFile !== undefined);
        await factory.create(join(stagedLayersDirectory(directory), file), { bytes: part.disk.bytes, backing });
        await daemon.openLayer(file, { backing: null, isWritable: true });
        const client = await daemon.exportLayer(file, EXPORT, true);
        await copyGranules(context, { part, client }, changes[index] ?? []);
        await client.flush();
        await daemon.endExport(EXPORT, client);
        await daemon.closeLayer(file);
      }
    }
  } finally {
    await daemon.stop();
  }
  return Promise.all(
    specs.map(async ({ file }, index) => (isNeeded[index] === true ? describe(directory, file) : undefined)),
  );
}

const indexOf = ({ disks }: PointReader, { disk }: CopyPart): number => disks.findIndex(({ id }) => id === disk.id);

/** The changed ranges, aligned to granules. */
async function listChangedGranules(reader: PointReader, part: CopyPart): Promise<readonly DiskPart[]> {
  const changed = await reader.listChanged(indexOf(reader, part), part, part.since);
  return joinParts(
    changed.map(({ offset, bytes }) => {
      const start = Math.max(part.offset, Math.floor(offset / GRANULE_BYTES) * GRANULE_BYTES);
      const end = Math.min(part.offset + part.bytes, Math.ceil((offset + bytes) / GRANULE_BYTES) * GRANULE_BYTES);
      return { offset: start, bytes: end - start };
    }),
  );
}

async function assertFreeSpace(
  context: StagingContext,
  specs: readonly CopyLayerSpec[],
  changes: readonly (readonly DiskPart[])[],
): Promise<void> {
  const { freeBytes } = await new FreeSpace(context.directory, undefined).measure();
  // The other half of the free space is left for points that arrive meanwhile.
  const allowedBytes = freeBytes / 2;
  if (changes.flat().reduce((sum, { bytes }) => sum + bytes, 0) <= allowedBytes) {
    return;
  }
  // A trim changes most of a disk, but zeros take no space.
  let neededBytes = 0;
  for (const [index, { part }] of specs.entries()) {
    await readRuns(context, part, changes[index] ?? [], ({ data }) => {
      neededBytes += data?.length ?? 0;
      if (neededBytes > allowedBytes) {
        const problem = `the vault's disk has ${formatSize(Math.max(0, freeBytes))} for new files, and preparing a copy takes more than half of it`;
        throw new CopyFailure("Local", `${problem}: enlarge it, or keep points for a shorter time`);
      }
    });
  }
}

async function copyGranules(
  context: StagingContext,
  { part, client }: { readonly part: CopyPart; readonly client: LayerClient },
  granules: readonly DiskPart[],
): Promise<void> {
  await readRuns(context, part, granules, async ({ offset, bytes, data }) => {
    if (data !== undefined) {
      await client.write(offset, data);
    } else if (part.since !== null) {
      await client.zero(offset, bytes); // The layers below may have something there.
    }
  });
}

/** Consecutive granules that all hold data, or all hold zeros; then `data` is undefined. */
type Run = DiskPart & { readonly data: Buffer | undefined };

async function readRuns(
  { reader, signal }: StagingContext,
  part: CopyPart,
  granules: readonly DiskPart[],
  onRun: (run: Run) => Promise<void> | void,
): Promise<void> {
  const disk = indexOf(reader, part);
  const chunks = granules.flatMap((granule) => [...splitParts(granule, READ_BYTES)]);
  await forEachWithConcurrency(chunks, READ_CONCURRENCY, async ({ offset, bytes }) => {
    signal.throwIfAborted();
    const data = await reader.read(disk, offset, bytes);
    for (const run of data === "zeros" ? [{ offset, bytes, data: undefined }] : splitRuns(offset, data)) {
      await onRun(run);
    }
  });
}

function* splitRuns(offset: number, data: Buffer): Generator<Run> {
  const isZero = (at: number): boolean =>
    data.subarray(at, at + GRANULE_BYTES).equals(ZEROS.subarray(0, data.length - at));
  for (let start = 0, end = 0; start < data.length; start = end) {
    const isHole = isZero(start);
    while (end < data.length && isZero(end) === isHole) {
      end = Math.min(end + GRANULE_BYTES, data.length);
    }
    yield { offset: offset + start, bytes: end - start, data: isHole ? undefined : data.subarray(start, end) };
  }
}

async function describe(directory: string, file: string): Promise<PreparedLayer> {
  const path = join(stagedLayersDirectory(directory), file);
  await syncPath(path);
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path)) {
    hash.update(chunk as Buffer);
  }
  return { file, bytes: (await stat(path)).size, sha256: hash.digest("hex") };
}
