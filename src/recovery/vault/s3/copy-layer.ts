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
import { writeSize } from "../../../lib/size.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import { type DiskPart, joinParts, splitParts } from "../store/disk-parts.ts";
import { FreeSpace } from "../store/free-space.ts";
import { type LayerClient } from "../store/layer-client.ts";
import { LayerMaker, nameBacking } from "../store/layer-file.ts";
import { StorageDaemon } from "../store/storage-daemon.ts";
import { CopyFailure } from "./copy-failure.ts";
import { type CopiedLayer, type CopyPart } from "./copy-plan.ts";
import { runSideBySide } from "./concurrent-map.ts";
import { type PointReader } from "../store/point-reader.ts";

export type LayerOrder = {
  readonly part: CopyPart;
  readonly file: string;
  /** The disk's previous layer; undefined for the first one. */
  readonly below: string | undefined;
};
export type LayerPlace = {
  readonly folder: string;
  readonly keyFile: string | undefined;
  readonly reader: PointReader;
  readonly signal: AbortSignal;
};
export type MadeLayer = Omit<CopiedLayer, "versionId">;

export const layersFolder = (folder: string): string => join(folder, "layers");

const EXPORT = "copy";
const PIECES_AT_A_TIME = 4;
const READ_BYTES = 8 * 1024 * 1024;
/**
 * Changes are copied in units of this size: smaller writes would have to be completed from the layers below, which are
 * not here.
 */
const GRAIN_BYTES = 4096;
const ZEROS = Buffer.alloc(GRAIN_BYTES);

/** Creates a layer for each part, in order, or undefined where nothing has changed. Overwrites files of the same name. */
export async function makeCopyLayers(
  place: LayerPlace,
  orders: readonly LayerOrder[],
): Promise<readonly (MadeLayer | undefined)[]> {
  const { folder, keyFile, reader } = place;
  await mkdir(layersFolder(folder), { recursive: true, mode: 0o700 });
  const changes = await Promise.all(orders.map(({ part }) => listGrains(reader, part)));
  await assertRoom(place, orders, changes);
  const maker = new LayerMaker(folder, keyFile);
  const isNeeded = orders.map(({ below }, index) => below === undefined || (changes[index] ?? []).length > 0);
  const daemon = await StorageDaemon.start(folder, keyFile);
  try {
    for (const [index, { part, file, below }] of orders.entries()) {
      if (isNeeded[index] === true) {
        const backing = below === undefined ? null : nameBacking(below, keyFile !== undefined);
        await maker.make(join(layersFolder(folder), file), { bytes: part.disk.bytes, backing });
        await daemon.openLayer(file, { backing: null, isWritable: true });
        const client = await daemon.exportLayer(file, EXPORT, true);
        await copyGrains(place, { part, client }, changes[index] ?? []);
        await client.flush();
        await daemon.endExport(EXPORT, client);
        await daemon.closeLayer(file);
      }
    }
  } finally {
    await daemon.stop();
  }
  return Promise.all(
    orders.map(async ({ file }, index) => (isNeeded[index] === true ? describe(folder, file) : undefined)),
  );
}

const indexOf = ({ disks }: PointReader, { disk }: CopyPart): number => disks.findIndex(({ id }) => id === disk.id);

/** The changed ranges, aligned to granules. */
async function listGrains(reader: PointReader, part: CopyPart): Promise<readonly DiskPart[]> {
  const changed = await reader.listChanged(indexOf(reader, part), part, part.since);
  return joinParts(
    changed.map(({ offset, bytes }) => {
      const start = Math.max(part.offset, Math.floor(offset / GRAIN_BYTES) * GRAIN_BYTES);
      const end = Math.min(part.offset + part.bytes, Math.ceil((offset + bytes) / GRAIN_BYTES) * GRAIN_BYTES);
      return { offset: start, bytes: end - start };
    }),
  );
}

async function assertRoom(
  place: LayerPlace,
  orders: readonly LayerOrder[],
  changes: readonly (readonly DiskPart[])[],
): Promise<void> {
  const { freeBytes } = await new FreeSpace(place.folder, undefined).measure();
  // The other half of the free space is left for points that arrive meanwhile.
  const allowedBytes = freeBytes / 2;
  if (changes.flat().reduce((sum, { bytes }) => sum + bytes, 0) <= allowedBytes) {
    return;
  }
  // A trim changes most of a disk, but zeros take no space.
  let neededBytes = 0;
  for (const [index, { part }] of orders.entries()) {
    await readRuns(place, part, changes[index] ?? [], ({ data }) => {
      neededBytes += data?.length ?? 0;
      if (neededBytes > allowedBytes) {
        const problem = `the vault's disk has ${writeSize(Math.max(0, freeBytes))} for new files, and preparing a copy takes more than half of it`;
        throw new CopyFailure("Local", `${problem}: enlarge it, or keep points for a shorter time`);
      }
    });
  }
}

async function copyGrains(
  place: LayerPlace,
  { part, client }: { readonly part: CopyPart; readonly client: LayerClient },
  grains: readonly DiskPart[],
): Promise<void> {
  await readRuns(place, part, grains, async ({ offset, bytes, data }) => {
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
  { reader, signal }: LayerPlace,
  part: CopyPart,
  grains: readonly DiskPart[],
  onRun: (run: Run) => Promise<void> | void,
): Promise<void> {
  const disk = indexOf(reader, part);
  const pieces = grains.flatMap((grain) => [...splitParts(grain, READ_BYTES)]);
  await runSideBySide(pieces, PIECES_AT_A_TIME, async ({ offset, bytes }) => {
    signal.throwIfAborted();
    const data = await reader.read(disk, offset, bytes);
    for (const run of data === "zeros" ? [{ offset, bytes, data: undefined }] : splitRuns(offset, data)) {
      await onRun(run);
    }
  });
}

function* splitRuns(offset: number, data: Buffer): Generator<Run> {
  const isZero = (at: number): boolean =>
    data.subarray(at, at + GRAIN_BYTES).equals(ZEROS.subarray(0, data.length - at));
  for (let start = 0, end = 0; start < data.length; start = end) {
    const isHole = isZero(start);
    while (end < data.length && isZero(end) === isHole) {
      end = Math.min(end + GRAIN_BYTES, data.length);
    }
    yield { offset: offset + start, bytes: end - start, data: isHole ? undefined : data.subarray(start, end) };
  }
}

async function describe(folder: string, file: string): Promise<MadeLayer> {
  const path = join(layersFolder(folder), file);
  await syncPath(path);
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path)) {
    hash.update(chunk as Buffer);
  }
  return { file, bytes: (await stat(path)).size, sha256: hash.digest("hex") };
}
