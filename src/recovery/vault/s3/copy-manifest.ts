/**
 * Layout of the S3 store, format version 1. All objects are immutable.
 *
 *   points/SITE/UID/CHAIN/NNNNNNNNNN.json          {@link CopyManifest}: a point exists if and only if this object does
 *   layers/SITE/UID/CHAIN/CCCC-NNNNNNNNNN.qcow2    a layer of a disk; each names the one below it as its backing file
 *
 * A point is in its disks' last layers. With all layers of the chain in one directory, stock tools read it:
 *
 *   qemu-img convert -O raw LAYER disk.raw
 *
 * and where `isEncrypted`, with the vault's key:
 *
 *   qemu-img convert -O raw --object secret,id=twinrun-vault,file=KEY-FILE \
 *     --image-opts driver=qcow2,encrypt.key-secret=twinrun-vault,file.filename=LAYER disk.raw
 *
 * Anyone with the vault's credentials can write other objects over these. So the first version of a manifest counts,
 * and it names the version and the hash of each layer.
 */
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  MessageFailure,
  type ParsedBy,
  parseJsonText,
} from "../../../lib/message-parsers.ts";
import { aPointKind, aRecoveredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import { parseLayerFile } from "../store/layer-file.ts";
import { pointFile, STORED_DISKS_MAX } from "../store/point-manifest.ts";
import { CopyFailure } from "./copy-failure.ts";
import { aCopiedLayer } from "./copy-plan.ts";

const FORMAT_VERSION = 1;
const LAYERS_MAX = 1_024;

export type CopiedDisk = ParsedBy<typeof aCopiedDisk>;
const aCopiedDisk = anObject({
  id: aName,
  bytes: aNumber,
  /** The disk's layers, the lowest first. */
  layers: aList(aCopiedLayer, LAYERS_MAX),
});

export type CopyManifest = ParsedBy<typeof aManifest>;
const aManifest = anObject({
  version: (): 1 => FORMAT_VERSION, // The version was checked before anything else.
  site: aName,
  guest: aRecoveredGuest,
  number: aNumber,
  at: aName,
  keptAt: aName,
  kind: aPointKind,
  copiedAt: aName,
  lockedUntil: aName,
  isEncrypted: aBoolean,
  disks: aList(aCopiedDisk, STORED_DISKS_MAX),
});

/** Names the guest that copies belong to, and so their prefix under both `points/` and `layers/`. */
export type CopyOwner = { readonly site: string; readonly uid: string };

/** The largest manifest that is read. A manifest names every layer. */
export const COPY_MANIFEST_BYTES_MAX = 64 * 1024 ** 2;

export const POINTS_PREFIX = "points/";
export const layerKey = ({ site, uid }: CopyOwner, chain: string, file: string): string =>
  `layers/${site}/${uid}/${chain}/${file}`;
export const manifestKey = ({ site, uid }: CopyOwner, chain: string, point: number): string =>
  `${POINTS_PREFIX}${site}/${uid}/${chain}/${pointFile(point)}`;

/** Undefined for an object that is not a manifest. */
export function parseManifestKey(key: string): (CopyOwner & { readonly chain: string }) | undefined {
  const [, site, uid, chain] = /^points\/([^/]+)\/([^/]+)\/([^/]+)\/[0-9]{10}[.]json$/.exec(key) ?? [];
  return site === undefined || uid === undefined || chain === undefined ? undefined : { site, uid, chain };
}

export const encodeCopyManifest = (manifest: CopyManifest): Buffer =>
  Buffer.from(`${JSON.stringify(manifest, undefined, 2)}\n`, "utf8");

/** Throws a {@link CopyFailure} for an invalid manifest. */
export function parseCopyManifest(bytes: Uint8Array, key: string): CopyManifest {
  let version: unknown;
  try {
    const content = parseJsonText(bytes) as { readonly version?: unknown } | null;
    version = content?.version;
    if (version === FORMAT_VERSION) {
      const manifest = aManifest(content, "manifest");
      assertFiles(manifest, key);
      return manifest;
    }
  } catch (error) {
    if (!(error instanceof MessageFailure)) {
      throw error;
    }
    throw new CopyFailure("Damaged", `${key} was not written by a vault, or is damaged: ${error.message}`, error);
  }
  const message = `${key} has version ${JSON.stringify(version)}, but this release supports version ${FORMAT_VERSION}; use a newer one`;
  throw new CopyFailure("Damaged", message);
}

/** Layer names become file names, so they must not escape their directory. */
function assertFiles({ disks }: CopyManifest, key: string): void {
  const invalid = disks.flatMap(({ layers }) => layers).find(({ file }) => parseLayerFile(file) === undefined);
  if (invalid !== undefined) {
    throw new CopyFailure("Damaged", `${key} names ${JSON.stringify(invalid.file)}, which is not a layer`);
  }
}
