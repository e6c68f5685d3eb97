/**
 * Makes the layers that are sent to the S3 store: qcow2 files as the vault has them, with the same encryption and key, each over the
 * one that was sent before. One holds all that has changed between two points that are copied, however many lie between them.
 *
 * They lie in `copies/layers` of the guest's store until they are sent. While one is made its point is pinned, so the vault merges
 * nothing up to it; that takes as long as reading what has changed, and not as long as sending it.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { writeSize } from "../../../lib/size.ts";
import { type DiskPart, joinParts, splitParts } from "../store/disk-parts.ts";
import { syncPath } from "../store/durable-files.ts";
import { FreeSpace } from "../store/free-space.ts";
import { type PointReader } from "../store/guest-store.ts";
import { LayerMaker, nameBacking } from "../store/layer-file.ts";
import { type NbdClient } from "../store/nbd-client.ts";
import { StorageDaemon } from "../store/storage-daemon.ts";
import { CopyFailure } from "./copy-failure.ts";
import { type CopiedLayer, type CopyPart } from "./copy-plan.ts";
import { runSideBySide } from "./concurrent-map.ts";

export type LayerOrder = {
  readonly part: CopyPart;
  readonly file: string;
  /** The layer of the disk that was made before; undefined: this is the first one. */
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
const PIECES_AT_A_TIME = 8;
const READ_BYTES = 1024 * 1024;
/**
 * Changes are copied in units of this size: smaller pieces would have to be completed from the layers below, which are
 * not here.
 */
const GRAIN_BYTES = 4096;
const ZEROS = Buffer.alloc(READ_BYTES);

/** Makes a layer for each part, in order, or undefined where nothing has changed. Overwrites files of the same name. */
export async function makeCopyLayers(
  place: LayerPlace,
  orders: readonly LayerOrder[],
): Promise<readonly (MadeLayer | undefined)[]> {
  const { folder, keyFile, reader } = place;
  await mkdir(layersFolder(folder), { recursive: true, mode: 0o700 });
  const changes = await Promise.all(orders.map(({ part }) => listGrains(reader, part)));
  await assertRoom(folder, changes.flat());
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

/** What has changed, in whole grains. */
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

async function assertRoom(folder: string, grains: readonly DiskPart[]): Promise<void> {
  const neededBytes = grains.reduce((sum, { bytes }) => sum + bytes, 0);
  const { freeBytes } = await new FreeSpace(folder, undefined).measure();
  // The other half of the free space is left for points that arrive meanwhile.
  if (neededBytes > freeBytes / 2) {
    const says = `the vault's disk has ${writeSize(Math.max(0, freeBytes))} for new files, and preparing a copy may take`;
    const remedy = "enlarge it, or keep points for a shorter time";
    throw new CopyFailure(
      "Local",
      `${says} ${writeSize(neededBytes)}, which has to be less than half of it: ${remedy}`,
    );
  }
}

async function copyGrains(
  { reader, signal }: LayerPlace,
  { part, client }: { readonly part: CopyPart; readonly client: NbdClient },
  grains: readonly DiskPart[],
): Promise<void> {
  const disk = indexOf(reader, part);
  const pieces = grains.flatMap((grain) => [...splitParts(grain, READ_BYTES)]);
  await runSideBySide(pieces, PIECES_AT_A_TIME, async ({ offset, bytes }) => {
    signal.throwIfAborted();
    const data = await reader.read(disk, offset, bytes);
    if (data !== "zeros" && !data.equals(ZEROS.subarray(0, bytes))) {
      await client.write(offset, data);
    } else if (part.since !== null) {
      await client.zero(offset, bytes); // The layers below may have something there.
    }
  });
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
