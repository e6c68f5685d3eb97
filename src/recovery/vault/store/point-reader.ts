/** Reader of a stored recovery point. It validates data against the checksums and reports any damage. */
import { NBD_REQUEST_BYTES_MAX } from "../../../platform/qemu/nbd-client.ts";
import { clipParts, type DiskPart } from "./disk-parts.ts";
import { listChangedParts } from "./changed-parts.ts";
import type { Compactor } from "./compaction.ts";
import type { StoredDisk } from "./stored-point.ts";
import { parseLayerFile } from "./layer-file.ts";
import { checkRange, hashDiskGranules } from "./open-disk.ts";
import type { PointFiles } from "./point-files.ts";
import type { PointManifest } from "./point-manifest.ts";
import type { LayerExport, StoreLayers } from "./store-layers.ts";
import { type ChainDamage, type DiskVersion, type DamageFinding, listVersions, traceDamage } from "./verification.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";
import { CheckedDisk } from "./checked-disk.ts";
import type { WrittenOverlays } from "./overlay-files.ts";
import { rethrow, toStoreFailure } from "./store-errors.ts";

export type PointReader = {
  readonly disks: readonly StoredDisk[];
  /** Reads 32 MiB at most. Resolves with "zeros" if the whole range is a hole. Rejects with PointDamaged on wrong data. */
  read(disk: number, offset: number, bytes: number): Promise<Buffer | "zeros">;
  /** Lists, in order, the parts that have to be read. The rest is zeros. */
  listData(disk: number, part: DiskPart): Promise<readonly DiskPart[]>;
  /** See `GuestStore.hashes`. */
  hashes(disk: number, firstGranule: number, count: number): Promise<Buffer>;
  /** Lists, in order, the parts that may differ from the point `since`, or from an empty disk if that is null. */
  listChanged(disk: number, part: DiskPart, since: number | null): Promise<readonly DiskPart[]>;
  /**
   * Lists the changed parts of the whole disk since the newest of these points that still exists. Points are given by
   * id or number, and may also be newer than this one. Resolves with undefined if none of them exists.
   */
  listChangedSince(disk: number, points: readonly string[]): Promise<readonly DiskPart[] | undefined>;
  close(): Promise<void>;
};

export type ReaderOptions = {
  /** Files over the point that are read with it, the lowest first. Nobody may write to them meanwhile. */
  readonly overlays?: WrittenOverlays["files"] | undefined;
  /** Data is not compared with its hashes. */
  readonly allowsDamage?: boolean | undefined;
};

/** The parts of an open GuestStore that give access to its existing points. */
export type StoreContents = {
  readonly directory: string;
  readonly layers: StoreLayers;
  readonly points: PointFiles;
  readonly compactor: Compactor;
  readonly onDamage: (damage: ChainDamage) => Promise<void> | undefined;
};

type DiskReader = LayerExport & { readonly checked: CheckedDisk; readonly source: Pick<CheckedDisk, "read"> };

export async function openPointReader(
  store: StoreContents,
  point: number,
  options: ReaderOptions = {},
): Promise<PointReader> {
  const release = await store.compactor.hold(point).catch(rethrow);
  const { disks } = store.points.find(point);
  const exports: DiskReader[] = [];
  const close = async (): Promise<void> => {
    for (const { end } of exports.splice(0)) {
      await end();
    }
    release();
  };
  try {
    for (const version of listVersions([store.points.find(point)])) {
      exports.push(await openReader(store, version, options));
    }
  } catch (error) {
    await close().catch(() => undefined);
    throw toStoreFailure(error);
  }
  const find = (index: number): DiskReader & { readonly disk: PointManifest["disks"][number] } => {
    const disk = disks[index];
    const open = exports[index];
    if (disk === undefined || open === undefined) {
      throw new VaultStoreFailure("NoSuchPoint", `point ${point} has no disk ${index}, or its reader is closed`);
    }
    return { ...open, disk };
  };
  return {
    disks: disks.map(({ id, bytes }) => ({ id, bytes })),
    listData: async (index, part) => find(index).checked.listData(part).catch(rethrow),
    hashes: async (index, firstGranule, count) => {
      const { disk, client } = find(index);
      return hashDiskGranules(disk, client, firstGranule, count).catch(rethrow);
    },
    listChanged: async (index, part, since) => {
      const { disk, client } = find(index);
      const below = since === null ? undefined : findLayer(store.points.find(since), disk);
      const layersCount = below === undefined ? Infinity : store.layers.countBetween(below, disk.layer);
      return client.listAllocated(part, layersCount ?? Infinity).catch(rethrow);
    },
    listChangedSince: async (index, since) => {
      const { disk } = find(index);
      const isNamed = ({ number, id }: PointManifest): boolean => since.includes(id) || since.includes(String(number));
      const base = store.points.all.findLast((each) => each.number <= point && isNamed(each));
      const newer = store.points.all.find(isNamed);
      if (base === undefined && newer !== undefined) {
        return listChangedUntil(store, disk, newer.number).catch(rethrow);
      }
      const from = base?.disks.find(({ id }) => id === disk.id)?.layer;
      return from === undefined ? undefined : listChangedParts(store.layers, from, disk.layer).catch(rethrow);
    },
    read: async (index, offset, bytes) => {
      const { disk, source } = find(index);
      checkRange(disk, offset, bytes);
      if (bytes > NBD_REQUEST_BYTES_MAX) {
        throw new VaultStoreFailure("BadRange", `${bytes} bytes at a time; request ${NBD_REQUEST_BYTES_MAX} at most`);
      }
      return source.read(offset, bytes).catch(rethrow);
    },
    close,
  };
}

/** The reader's own hold does not keep the layers of a newer point from being merged. */
async function listChangedUntil(
  store: StoreContents,
  { id, layer, bytes }: PointManifest["disks"][number],
  newer: number,
): Promise<readonly DiskPart[] | undefined> {
  const release = await store.compactor.hold(newer);
  try {
    const to = store.points.find(newer).disks.find((disk) => disk.id === id)?.layer;
    const parts = to === undefined ? undefined : await listChangedParts(store.layers, layer, to);
    return parts && clipParts(parts, { offset: 0, bytes });
  } finally {
    release();
  }
}

async function openReader(
  store: StoreContents,
  version: DiskVersion,
  { overlays = [], allowsDamage = false }: ReaderOptions,
): Promise<DiskReader> {
  const { layers } = store;
  const paths = overlays.flatMap((files) => files.find(({ id }) => id === version.id)?.path ?? []);
  const { client, end } = await (paths.length === 0
    ? layers.export(version.layer)
    : layers.exportOverlays(paths, version.layer));
  const checked = new CheckedDisk({
    directory: store.directory,
    layers,
    versions: listVersions(store.points.all).filter(
      ({ chain, point }) => chain === version.chain && point <= version.point,
    ),
    client,
    overlaysCount: paths.length,
    onDamage: (finding) => reportDamage(store, version.point, finding),
  });
  return { client, checked, source: allowsDamage ? client : checked, end: () => checked.close().finally(end) };
}

async function reportDamage(store: StoreContents, point: number, finding: DamageFinding): Promise<never> {
  const newest = store.points.all.at(-1)?.number ?? point;
  const release = await store.compactor.hold(newest);
  const held = store.points.all.filter(({ number }) => number <= newest);
  const damage = await traceDamage(store.layers, held, finding).finally(release);
  await store.onDamage(damage);
  const fix = "it is now marked and skipped by default; try again, or choose another point";
  throw new VaultStoreFailure("PointDamaged", `point ${point} is damaged (${finding.problem}): ${fix}`);
}

/** The layer that the same disk has at another point. */
function findLayer({ number, disks }: PointManifest, { id, layer }: PointManifest["disks"][number]): string {
  const found = disks.find((disk) => parseLayerFile(disk.layer)?.chain === parseLayerFile(layer)?.chain);
  if (found === undefined) {
    throw new VaultStoreFailure("NoSuchPoint", `point ${number} has no disk ${id}`);
  }
  return found.layer;
}
