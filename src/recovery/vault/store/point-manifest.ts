/**
 * On-disk layout of a store, format version 1:
 *
 *   store.json               {@link StoreRecord}: its guest, and the disks that are written to now
 *   points/NNNNNNNNNN.json   {@link PointManifest}: a point is committed if and only if this file exists
 *   layers/CCCC-NNNNNNNNNN.qcow2   a disk's changes up to a point, over the layer that is its backing file
 *   checksums/CCCC-NNNNNNNNNN      see checksums.ts
 *   empty.qcow2              the template for new layers; see layer-file.ts
 *   daemon.sock, nbd.sock    of the storage daemon, while the store is open
 *
 * CCCC counts the disks that the guest ever had, in four digits or more. A point is read through its layer and all those below.
 * Stock tools open it as well, also while the store is open (-U). `layer` is in the point's manifest:
 *
 *   qemu-img convert -U -O raw layers/LAYER disk.raw
 *   qemu-nbd --read-only -f qcow2 layers/LAYER
 *
 * and for an encrypted store, in the directory `layers`:
 *
 *   qemu-img convert -U -O raw --object secret,id=twinrun-vault,file=KEY-FILE \
 *     --image-opts driver=qcow2,encrypt.key-secret=twinrun-vault,file.filename=LAYER disk.raw
 */
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  aStringOf,
  optional,
  type Parse,
  type ParsedBy,
  parseJsonText,
} from "../../../lib/message-parsers.ts";
import { aPointGroup, aPointKind, aPointTest } from "../../../replication/core/journal/recovery-spec.ts";
import type { StoredPoint } from "./stored-point.ts";
import { aPointTier } from "./retention.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";
import { parseLayerFile } from "./layer-file.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

const FORMAT_VERSION = 1;
/** The wire numbers disks with one byte. */
export const STORED_DISKS_MAX = 256;
const TEXT_LENGTH_MAX = 4096;
/** Limits the overlays of one point: those of tests that run at the same time, and leftovers of earlier tests. */
const OVERLAYS_MAX = 4096;

const aLongText = aStringOf(TEXT_LENGTH_MAX);
const aVersion: Parse<1> = () => FORMAT_VERSION; // The version was checked before anything else.

export type CurrentDisk = ParsedBy<typeof aCurrentDisk>;
const aCurrentDisk = anObject({ id: aName, bytes: aNumber, chain: aNumber });

export type StoreRecord = ParsedBy<typeof aRecord>;
const aRecord = anObject({
  version: aVersion,
  guest: aName,
  isEncrypted: aBoolean,
  disks: aList(aCurrentDisk, STORED_DISKS_MAX),
  /** The number that the next new disk gets. */
  nextChain: aNumber,
});

/** AgedPoint in retention.ts documents the fields that retention reads. */
export type PointManifest = ParsedBy<typeof aManifest>;
const aManifest = anObject({
  version: aVersion,
  number: aNumber,
  id: aName,
  at: aName,
  keptAt: aName,
  epoch: aNumber,
  kind: aPointKind,
  group: optional(aPointGroup),
  bytes: aNumber,
  disks: aList(anObject({ id: aName, bytes: aNumber, layer: aName }), STORED_DISKS_MAX),
  /** The size of the whole store when this point was committed. */
  storedBytes: aNumber,
  ranMs: aNumber,
  /**
   * With `uptimeMs`, the time at which the point was committed, by the clock that `ranMs` is counted with; see run-time.ts.
   */
  bootId: aName,
  uptimeMs: aNumber,
  tier: aPointTier,
  lockedForMs: aNumber,
  test: optional(aPointTest),
  /** The overlays of runs and tests on this point. */
  overlays: aList(aLongText, OVERLAYS_MAX),
});

export const parseStoreRecord = (bytes: Uint8Array, path: string): StoreRecord => parseFile(aRecord, bytes, path);
export const parsePointManifest = (bytes: Uint8Array, path: string): PointManifest => parseFile(aManifest, bytes, path);
export const encodeStoreFile = (content: StoreRecord | PointManifest): string =>
  `${JSON.stringify(content, undefined, 2)}\n`;

export const pointFile = (number: number): string => `${String(number).padStart(10, "0")}.json`;

export function toStoredPoint(manifest: PointManifest): StoredPoint {
  const { number, id, at, keptAt, epoch, kind, group, bytes, lockedForMs, test } = manifest;
  return {
    number,
    id,
    at,
    keptAt,
    epoch,
    kind,
    bytes,
    ...omitUndefined({ group }),
    disks: manifest.disks.map((disk) => ({ id: disk.id, bytes: disk.bytes })),
    chains: manifest.disks.map(({ layer }) => parseLayerFile(layer)?.chain ?? 0),
    ...(lockedForMs === 0 ? {} : { lockedUntil: new Date(Date.parse(keptAt) + lockedForMs).toISOString() }),
    ...omitUndefined({ test }),
  };
}

/** Updates the point's layer names after a merge. */
export function moveLayers(point: PointManifest, moved: ReadonlyMap<string, string>): PointManifest {
  return { ...point, disks: point.disks.map((disk) => ({ ...disk, layer: moved.get(disk.layer) ?? disk.layer })) };
}

function parseFile<Content>(parse: Parse<Content>, bytes: Uint8Array, path: string): Content {
  let version: unknown;
  try {
    const content = parseJsonText(bytes) as { readonly version?: unknown } | null;
    version = content?.version;
    if (version === FORMAT_VERSION) {
      return parse(content, "file");
    }
  } catch (error) {
    const remedy = "restore it from a backup of the store, or remove it if its point is not needed";
    throw new VaultStoreFailure("StoreUnreadable", `${path} is damaged; ${remedy}`, error);
  }
  throw new VaultStoreFailure(
    "StoreUnreadable",
    `${path} has version ${JSON.stringify(version)}, but this vault supports version ${FORMAT_VERSION}; run the version of Twinrun that wrote it, or a newer one`,
  );
}
