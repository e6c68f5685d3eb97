/**
 * Merges layers by copying only what they hold into their base. QEMU's `block-commit` walks the whole disk instead, and in QEMU 7.2
 * it writes zeros as data.
 *
 * A crash at any moment damages no point. The base holds no point of its own, and it changes only where the merged layers hide it.
 * The layer above them gets the base as its backing file after the base is synced.
 */
import { present } from "../../../lib/assert.ts";
import { ChainMap, type TableCache } from "./chain-map.ts";
import { type DiskPart, subtractParts } from "./disk-parts.ts";
import type { FreeSpace } from "./free-space.ts";
import type { LayerMerge } from "./layer-chains.ts";
import type { LayerClient } from "./layer-client.ts";
import { CLUSTER_BYTES, TABLE_SLICE_BYTES } from "./layer-tables.ts";
import { OpenDisk } from "./open-disk.ts";
import type { StorageDaemon } from "./storage-daemon.ts";

export type MergeControl = {
  readonly space: FreeSpace;
  /** Called between chunks of the copy. It cancels the merge by throwing. */
  readonly onProgress: () => Promise<void>;
};
export type MergerOptions = {
  readonly daemon: StorageDaemon;
  readonly tables: TableCache;
  /** The map of a layer with all below it. */
  readonly mapOf: (layer: string) => ChainMap;
  readonly readDiskBytes: (layer: string) => Promise<number>;
};

/** A new part may begin a block of the file system, and a slice of a table. */
const BYTES_PER_PART = 2 * TABLE_SLICE_BYTES;

export class LayerMerger {
  readonly #options: MergerOptions;
  /** The resume offset of a cancelled merge. Frequent readers would otherwise keep a large one from ever ending. */
  readonly #resumeAt = new Map<string, { readonly merged: string; readonly offset: number }>();

  constructor(options: MergerOptions) {
    this.#options = options;
  }

  /** The space that the merge needs before it frees any. Overwriting data of the base needs none. */
  async measure(plan: LayerMerge): Promise<number> {
    const source = new ChainMap(this.#options.tables, () => plan.merged);
    let bytes = 0;
    for (const region of await source.listRegions({ offset: 0, bytes: await this.#options.readDiskBytes(plan.top) })) {
      bytes += await this.#measureRegion(plan, source, region);
    }
    return bytes;
  }

  /** Resolves when the base reads like the top layer. */
  async fillBase(plan: LayerMerge, control: MergeControl): Promise<void> {
    const { daemon, tables, readDiskBytes } = this.#options;
    const { base, below, merged, top } = plan;
    const bytes = await readDiskBytes(top);
    await daemon.reopenLayer(base, { backing: below, isWritable: true });
    try {
      if ((await readDiskBytes(base)) < bytes) {
        const above = present(merged[0], "a merge has a layer above its base");
        await tables.invalidate([base], () => daemon.resizeBacking(base, above, bytes));
      }
      await this.#copy(plan, control);
    } finally {
      await tables.invalidate([base], () => daemon.reopenLayer(base, { backing: below, isWritable: false }));
    }
  }

  async #copy(plan: LayerMerge, control: MergeControl): Promise<void> {
    const { daemon, tables, mapOf } = this.#options;
    const from = await daemon.exportLayer(plan.top, `from-${plan.top}`, false, new ChainMap(tables, () => plan.merged));
    try {
      const client = await daemon.exportLayer(plan.base, `into-${plan.base}`, true, mapOf(plan.base));
      await this.#copyRegions(plan, from, new OpenDisk({ id: plan.base, chain: 0 }, client), control).finally(() =>
        daemon.endExport(`into-${plan.base}`, client),
      );
    } finally {
      await daemon.endExport(`from-${plan.top}`, from);
    }
  }

  async #copyRegions(plan: LayerMerge, from: LayerClient, into: OpenDisk, control: MergeControl): Promise<void> {
    const merged = plan.merged.join();
    const resumed = this.#resumeAt.get(plan.base);
    // A merge that changes one of these layers also outdates the progress of merges that read it.
    for (const [base, other] of this.#resumeAt) {
      if (base === plan.base || plan.merged.includes(base) || other.merged.includes(plan.base)) {
        this.#resumeAt.delete(base);
      }
    }
    let offset = resumed?.merged === merged ? resumed.offset : 0;
    try {
      for (const region of await from.map.listRegions({ offset, bytes: from.bytes - offset })) {
        offset = region.offset;
        const parts = await from.listAllocated(region, Infinity);
        await control.space.claim(await this.#measureRegion(plan, from.map, region), () =>
          into.copy(from, parts, control.onProgress),
        );
      }
    } catch (error) {
      await into.flush();
      this.#resumeAt.set(plan.base, { merged, offset });
      throw error;
    }
    await into.flush();
  }

  async #measureRegion({ base }: LayerMerge, source: ChainMap, region: DiskPart): Promise<number> {
    const baseData = await new ChainMap(this.#options.tables, () => [base]).listData(region);
    const added = subtractParts(await source.listData(region), baseData);
    // Zeros take no space but a table, and that only over data of lower layers.
    const needsTable = baseData.length === 0 && (await this.#options.mapOf(base).listRegions(region)).length > 0;
    return added.reduce((sum, { bytes }) => sum + bytes + BYTES_PER_PART, needsTable ? CLUSTER_BYTES : 0);
  }
}
