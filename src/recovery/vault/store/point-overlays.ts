/** Overlays of a recovery point: creates the files that a VM runs on at the vault, and imports its writes into the next point. */
import { mkdir } from "node:fs/promises";
import { resolve } from "node:path";
import { NBD_REQUEST_BYTES_MAX } from "../../../platform/qemu/nbd-client.ts";
import { type DiskPart, joinParts, splitParts } from "./disk-parts.ts";
import { listChangedParts } from "./changed-parts.ts";
import { isFile } from "./durable-files.ts";
import { parseLayerFile } from "./layer-file.ts";
import type { OpenDisk } from "./open-disk.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";
import type { PointOverlay, WrittenOverlays } from "./overlay-files.ts";
import { rethrow, toStoreFailure } from "./store-errors.ts";
import { openPointReader, type StoreContents } from "./point-reader.ts";

/** Files over the layer `below`; `top` is that of the newest point, which has all but the last file if `isCommitted`. */
type FoundOverlays = {
  readonly base: number;
  readonly paths: readonly string[];
  readonly below: string;
  readonly top: string;
  readonly isCommitted: boolean;
};

export async function createPointOverlays(
  store: StoreContents,
  point: number,
  directory: string,
): Promise<readonly PointOverlay[]> {
  const release = await store.compactor.hold(point).catch(rethrow);
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const overlays: PointOverlay[] = [];
    for (const [index, disk] of store.points.find(point).disks.entries()) {
      const path = resolve(directory, `disk-${index}.qcow2`);
      if (await isFile(path)) {
        throw new VaultStoreFailure("StoreOptions", `${path} already exists; remove it, or choose another directory`);
      }
      await store.layers.createOverlay(path, disk);
      overlays.push({ id: disk.id, path, format: "qcow2" });
    }
    const paths = overlays.map(({ path }) => path);
    await store.points.change(point, (old) => ({ ...old, overlays: [...old.overlays, ...paths] }));
    return overlays;
  } catch (error) {
    throw toStoreFailure(error);
  } finally {
    release();
  }
}

function findOverlays(
  store: StoreContents,
  { id }: OpenDisk,
  { base, files, committedAs }: WrittenOverlays,
): FoundOverlays {
  const below = store.points.find(base).disks.find((disk) => disk.id === id);
  const paths = files.flatMap((disks) => disks.find((disk) => disk.id === id)?.path ?? []);
  if (below === undefined || paths.length < files.length) {
    const message = `the run has no file for disk ${id}; restore its directory from a backup`;
    throw new VaultStoreFailure("StoreOptions", message);
  }
  const newest = store.points.all.at(-1);
  const top = newest?.disks.find((disk) => disk.id === id)?.layer ?? below.layer;
  return { base, paths, below: below.layer, top, isCommitted: committedAs !== undefined && newest?.id === committedAs };
}

/** Resolves with the number of bytes copied. */
export async function importOverlays(store: StoreContents, disk: OpenDisk, written: WrittenOverlays): Promise<number> {
  const { base, paths, below, top, isCommitted } = findOverlays(store, disk, written);
  const all = { offset: 0, bytes: disk.bytes };
  const since = isCommitted ? [] : await listChangedParts(store.layers, below, top);
  const isEmpty = parseLayerFile(top)?.chain !== disk.chain;
  const parts = isEmpty || since === undefined ? [all] : [...since];
  await checkParts(store, base, disk.id, parts);
  for (let count = isCommitted ? paths.length : 1; count <= paths.length; count += 1) {
    const { client, end } = await store.layers.exportOverlays(paths.slice(0, count), below);
    parts.push(...(await client.listAllocated(all).finally(end)));
  }
  const { client, end } = await store.layers.exportOverlays(paths, below);
  const bytes = await disk.copy(client, joinParts(parts)).finally(end);
  if (written.prefix?.id === disk.id) {
    disk.write(0, written.prefix.data);
  }
  return bytes;
}

/** Reports damage before it is copied and gets new hashes. The copy continues, because it saves the guest's work. */
async function checkParts(
  store: StoreContents,
  point: number,
  disk: string,
  parts: readonly DiskPart[],
): Promise<void> {
  const reader = await openPointReader(store, point);
  const index = reader.disks.findIndex(({ id }) => id === disk);
  try {
    for (const { offset, bytes } of parts.flatMap((part) => [...splitParts(part, NBD_REQUEST_BYTES_MAX)])) {
      await reader.read(index, offset, bytes);
    }
  } catch (error) {
    if (!(error instanceof VaultStoreFailure && error.detail.code === "PointDamaged")) {
      throw error;
    }
  } finally {
    await reader.close();
  }
}
