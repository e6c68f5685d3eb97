/** Overlays name their backing file by its absolute path, which changes when their point is merged or the store is moved. */
import { open } from "node:fs/promises";
import { basename, dirname, resolve, sep } from "node:path";
import { ignoreMissing } from "./durable-files.ts";
import { formatBackingName, readLayerHeader } from "./layer-file.ts";
import type { PointManifest } from "./point-manifest.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export type PointOverlay = {
  /** The disk's id. */
  readonly id: string;
  readonly path: string;
  readonly format: "qcow2";
};

export type DiskFile = Pick<PointOverlay, "id" | "path">;
/** A guest's writes on top of the point `base`: sets of one overlay per disk, the lowest first. */
export type WrittenOverlays = {
  readonly base: number;
  readonly files: readonly (readonly DiskFile[])[];
  /** The id of a point that already holds all but the last set of files; undefined if there is none. */
  readonly committedAs?: string | undefined;
  /** Data that replaces the start of one disk. */
  readonly prefix?: { readonly id: string; readonly data: Buffer } | undefined;
};

/** Offsets in a qcow2 header. */
const VERSION_AT = 4;
const NAME_OFFSET_AT = 8;
const NAME_LENGTH_AT = 16;
const ENCRYPTION_AT = 32;
const FEATURES_AT = 79;
const DATA_FILE_FEATURE = 1 << 2;
/** The header and the name of the backing file are in the first cluster. */
const CLUSTER_BYTES = 65_536;

/** The file to which a guest writes after a live snapshot of its overlay. */
export const topOverlayOf = (overlay: string): string => overlay.replace(/[.]qcow2$/, "+.qcow2");

/** Makes the overlays of a point name its present layers. It can be repeated after an interruption. */
export async function rebaseOverlays(directory: string, { disks, overlays }: PointManifest): Promise<void> {
  // A copy of a store may still list overlays of the original.
  for (const path of overlays.filter((each) => each.startsWith(dirname(resolve(directory)) + sep))) {
    const disk = disks.find((_, index) => basename(path) === `disk-${index}.qcow2`);
    if (disk !== undefined) {
      await setBacking(path, resolve(directory, "layers", disk.layer)).catch(ignoreMissing);
      await setBacking(topOverlayOf(path), path).catch(ignoreMissing);
    }
  }
}

/** A VM that has taken over its QEMU can rewrite its overlay's header, to have the vault open any file as a part of the disk. */
export async function readSafeHeader(overlay: string): Promise<Buffer> {
  const file = await open(overlay, "r");
  const { buffer: header } = await file.read(Buffer.alloc(CLUSTER_BYTES), { position: 0 }).finally(() => file.close());
  if (header.readUInt32BE(VERSION_AT) !== 3 || (header.readUInt8(FEATURES_AT) & DATA_FILE_FEATURE) !== 0) {
    throw foreignHeader(overlay);
  }
  return header;
}

/** Throws unless the overlay's header leads to a layer of the store in `directory`, and to no other file. */
export async function assertOwnBacking(directory: string, overlay: string): Promise<void> {
  const header = await readSafeHeader(overlay);
  const below = overlay.replace(/[+][.]qcow2$/, ".qcow2");
  const layer = (await readLayerHeader(overlay))?.backing ?? "none";
  const expected = below === overlay ? resolve(directory, "layers", layer) : below;
  const at = Number(header.readBigUInt64BE(NAME_OFFSET_AT));
  const name = header.toString("utf8", at, at + header.readUInt32BE(NAME_LENGTH_AT));
  const isTruncated = at + header.readUInt32BE(NAME_LENGTH_AT) > header.length;
  if (isTruncated || name !== formatBackingName(expected, header.readUInt32BE(ENCRYPTION_AT) !== 0)) {
    throw foreignHeader(overlay);
  }
  if (below !== overlay) {
    await assertOwnBacking(directory, below);
  }
}

const foreignHeader = (overlay: string): VaultStoreFailure =>
  new VaultStoreFailure(
    "StoreUnreadable",
    `the header of ${overlay} is damaged or names a foreign file; restore the run from a backup, or start from a point`,
  );

async function setBacking(path: string, backing: string): Promise<void> {
  if ((await readLayerHeader(path)) === undefined) {
    return;
  }
  const file = await open(path, "r+");
  try {
    const { buffer: header } = await file.read(Buffer.alloc(ENCRYPTION_AT + 4), { position: 0 });
    const position = Number(header.readBigUInt64BE(NAME_OFFSET_AT));
    const { buffer: old } = await file.read(Buffer.alloc(header.readUInt32BE(NAME_LENGTH_AT)), { position });
    const name = Buffer.from(formatBackingName(backing, header.readUInt32BE(ENCRYPTION_AT) !== 0));
    if (position > 0 && !name.equals(old)) {
      const { atime, mtime } = await file.stat();
      header.writeUInt32BE(name.length, NAME_LENGTH_AT);
      await file.write(name, 0, name.length, position);
      await file.write(header, NAME_LENGTH_AT, 4, NAME_LENGTH_AT);
      await file.utimes(atime, mtime); // `vault runs` shows it as the time of the guest's last write.
      await file.sync();
    }
  } finally {
    await file.close();
  }
}
