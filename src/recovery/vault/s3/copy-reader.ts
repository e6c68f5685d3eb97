/**
 * Restore from the S3 store. It needs nothing from the vault except the key of encrypted copies. Downloads are verified
 * against the hashes in the manifest.
 */
import { createHash } from "node:crypto";
import { createReadStream, createWriteStream } from "node:fs";
import { mkdir, rename, rm, statfs } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { formatSize } from "../../../lib/size.ts";
import { isFile } from "../store/durable-files.ts";
import { CopyFailure } from "./copy-failure.ts";
import {
  type CopiedDisk,
  type CopyOwner,
  type CopyManifest,
  layerKey,
  COPY_MANIFEST_BYTES_MAX,
  parseCopyManifest,
  parseManifestKey,
  POINTS_PREFIX,
} from "./copy-manifest.ts";
import { sortNewestFirst } from "./copy-order.ts";
import type { CopiedLayer } from "./copy-plan.ts";
import { assertPlainLayer, convertLayers } from "./layer-image.ts";
import type { ListedObject, ObjectStore, StoredObject } from "./object-store.ts";
import { forEachWithConcurrency } from "./concurrent-map.ts";

/** A point in the store. */
export type FoundCopy = { readonly chain: string; readonly manifest: CopyManifest; readonly storedAtMs: number };
export type GuestCopies = {
  readonly newest: FoundCopy;
  readonly pointsCount: number;
  /** Reads the manifests of all points, the newest first. */
  readonly listPoints: () => Promise<readonly FoundCopy[]>;
};

export type DiskRestoreOptions = {
  readonly copy: FoundCopy;
  readonly disk: CopiedDisk;
  /** The directory that receives `NAME.raw`. It also holds a subdirectory `layers` until the restore has ended. */
  readonly directory: string;
  readonly keyFile: string | undefined;
  readonly onProgress: (message: string) => void;
};

const READ_CONCURRENCY = 8;

/** Lists the guests that have copies in the store, sorted by site and name. */
export async function findGuests(objects: ObjectStore): Promise<readonly GuestCopies[]> {
  const guests = new Map<string, Map<string, ListedObject[]>>();
  for (const object of await objects.list(POINTS_PREFIX)) {
    const location = parseManifestKey(object.key);
    if (location !== undefined) {
      const key = `${location.site}/${location.uid}`;
      const chains = guests.get(key) ?? new Map<string, ListedObject[]>();
      guests.set(key, chains.set(location.chain, [...(chains.get(location.chain) ?? []), object]));
    }
  }
  const found: GuestCopies[] = [];
  for (const chains of guests.values()) {
    const all = [...chains.values()];
    const last = all.flatMap((points) => points.sort((a, b) => (a.key < b.key ? -1 : 1)).at(-1) ?? []);
    const [newest] = await readManifests(objects, last);
    if (newest !== undefined) {
      const listPoints = (): Promise<readonly FoundCopy[]> => readManifests(objects, all.flat());
      found.push({ newest, pointsCount: all.flat().length, listPoints });
    }
  }
  const nameOf = ({ newest: { manifest } }: GuestCopies): string => `${manifest.site}\n${manifest.guest.name}`;
  return found.sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
}

/** Writes the disk as a sparse raw image. Layers that were downloaded before an interruption are reused. */
export async function restoreDisk(objects: ObjectStore, options: DiskRestoreOptions): Promise<string> {
  const { copy, disk, directory, keyFile, onProgress } = options;
  if (copy.manifest.isEncrypted && keyFile === undefined) {
    const message = "the copies are encrypted: set encryptionKeyPath in the configuration to the vault's key file";
    throw new CopyFailure("Local", message);
  }
  const image = join(directory, `${formatImageName(copy.manifest, disk)}.raw`);
  if (await isFile(image)) {
    throw new CopyFailure("Local", `${image} already exists: remove it, or choose another directory`);
  }
  const layersDirectory = join(directory, "layers");
  await mkdir(layersDirectory, { recursive: true, mode: 0o700 });
  await assertFreeSpace(layersDirectory, disk.layers);
  for (const [index, layer] of disk.layers.entries()) {
    onProgress(`disk ${disk.id}: layer ${index + 1} of ${disk.layers.length}, ${formatSize(layer.bytes)}`);
    const path = join(layersDirectory, layer.file);
    if (!(await isIntact(path, layer))) {
      await fetchLayer(objects, { copy, layer, path });
    }
    await assertPlainLayer(path);
  }
  onProgress(`disk ${disk.id}: writing ${image}`);
  const paths = disk.layers.map(({ file }) => join(layersDirectory, file));
  await convertLayers(paths, `${image}.new`, copy.manifest.isEncrypted ? keyFile : undefined);
  await rename(`${image}.new`, image);
  await rm(layersDirectory, { recursive: true });
  return image;
}

async function readManifests(objects: ObjectStore, requested: readonly ListedObject[]): Promise<readonly FoundCopy[]> {
  const found: FoundCopy[] = [];
  await forEachWithConcurrency(requested, READ_CONCURRENCY, async (object) => {
    const manifest = parseCopyManifest(await readSmall(objects, object), object.key);
    found.push({ chain: parseManifestKey(object.key)?.chain ?? "", manifest, storedAtMs: object.storedAtMs });
  });
  return sortNewestFirst(found);
}

async function readSmall(objects: ObjectStore, object: StoredObject): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of await objects.read(object)) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > COPY_MANIFEST_BYTES_MAX) {
      throw new CopyFailure("Damaged", `${object.key} is too large for a manifest: it was not written by a vault`);
    }
  }
  return Buffer.concat(chunks);
}

type Fetch = { readonly copy: FoundCopy; readonly layer: CopiedLayer; readonly path: string };

async function fetchLayer(objects: ObjectStore, { copy, layer, path }: Fetch): Promise<void> {
  const { chain, manifest } = copy;
  const guest: CopyOwner = { site: manifest.site, uid: manifest.guest.uid };
  const key = layerKey(guest, chain, layer.file);
  await pipeline(await objects.read({ key, versionId: layer.versionId }), createWriteStream(path, { mode: 0o600 }));
  if (!(await isIntact(path, layer))) {
    const message = `${key} is damaged: its hash differs. Restore another point`;
    throw new CopyFailure("Damaged", `${message}, preferably from a chain other than ${chain}`);
  }
}

async function isIntact(path: string, { sha256 }: CopiedLayer): Promise<boolean> {
  if (!(await isFile(path))) {
    return false;
  }
  const hash = createHash("sha256");
  for await (const chunk of createReadStream(path)) {
    hash.update(chunk as Buffer);
  }
  return hash.digest("hex") === sha256;
}

async function assertFreeSpace(layersDirectory: string, layers: readonly CopiedLayer[]): Promise<void> {
  const { bavail, bsize } = await statfs(layersDirectory);
  const neededBytes = layers.reduce((sum, { bytes }) => sum + bytes, 0);
  if (neededBytes > bavail * bsize) {
    const message = `the layers of the disk take ${formatSize(neededBytes)}, but the free space in ${layersDirectory} is`;
    throw new CopyFailure("Local", `${message} ${formatSize(bavail * bsize)}: choose a directory on a larger disk`);
  }
}

/** Returns the disk's id if that is safe as a file name, and otherwise a name made of its position. */
const formatImageName = ({ disks }: CopyManifest, disk: CopiedDisk): string =>
  /^[A-Za-z0-9][-A-Za-z0-9._]{0,200}$/.test(disk.id) ? disk.id : `disk-${disks.indexOf(disk)}`;
