/** The layers of all disks of a guest, as the storage daemon has them open. */
import { readdir, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import { assert, present } from "../../../lib/assert.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { QmpFailure } from "../../../platform/qemu/qmp-failure.ts";
import { ChainMap, TableCache } from "./chain-map.ts";
import { ignoreMissing, removeDurably } from "./durable-files.ts";
import { type ArrangedLayers, type LayerDrop, type LayerMerge, planMerge } from "./layer-chains.ts";
import type { LayerClient } from "./layer-client.ts";
import {
  layerFile,
  LayerFactory,
  markVolatile,
  formatBackingName,
  parseLayerFile,
  readLayerHeader,
} from "./layer-file.ts";
import { LayerMerger, type MergeControl } from "./layer-merger.ts";
import { OpenDisk } from "./open-disk.ts";
import type { CurrentDisk, PointManifest } from "./point-manifest.ts";
import type { LayerOpenOptions, StoreStepHook, StorageDaemon } from "./storage-daemon.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";
import { readSafeHeader } from "./overlay-files.ts";
import { toLayerOpenFailure } from "./store-errors.ts";

const STAT_BLOCK_BYTES = 512;
/**
 * An open layer is volatile until it has this size: QEMU does not sync it, which saves three syncs for each new table. It holds no
 * point, so a crash only makes the courier send its data again. A larger layer, such as a first copy, is worth resuming.
 */
export const VOLATILE_BYTES_MAX = 256 * 1024 * 1024;

type ChainState = {
  readonly chain: number;
  sealed: readonly string[];
  open: string | undefined;
  /** The allocation map of the whole chain, including the open layer. */
  readonly map: ChainMap;
};
export type LayerExport = { readonly client: LayerClient; readonly end: () => Promise<void> };
export type WriteHold = { readonly reached: Promise<unknown>; readonly release: () => void };
export type LayersOptions = {
  readonly directory: string;
  readonly keyFile: string | undefined;
  readonly log: Log;
  readonly onStep: StoreStepHook;
};

export class StoreLayers {
  readonly #options: LayersOptions;
  readonly #daemon: StorageDaemon;
  readonly #factory: LayerFactory;
  readonly #tables: TableCache;
  readonly #merger: LayerMerger;
  readonly #volatile = new Set<string>();
  readonly #chains = new Map<number, ChainState>();
  #disks: readonly OpenDisk[] = [];
  /** The number of the next point. Open layers are named by this number or an earlier one. */
  #nextNumber = 1;
  #nextExport = 1;

  constructor(options: LayersOptions, daemon: StorageDaemon) {
    this.#options = options;
    this.#daemon = daemon;
    this.#factory = new LayerFactory(options.directory, options.keyFile);
    this.#tables = new TableCache(join(options.directory, "layers"));
    this.#merger = new LayerMerger({
      daemon,
      tables: this.#tables,
      mapOf: (layer) => this.#mapOf(layer),
      readDiskBytes: async (layer) => present(await readLayerHeader(this.#pathOf(layer)), "a layer's header").bytes,
    });
  }

  get disks(): readonly OpenDisk[] {
    return this.#disks;
  }

  get nextNumber(): number {
    return this.#nextNumber;
  }

  /** Removes orphaned layers, and opens the others. */
  async open({ chains, garbage }: ArrangedLayers, disks: readonly CurrentDisk[], newestPoint: number): Promise<void> {
    await this.#removeFiles(garbage);
    const files = chains.flatMap(({ sealed, open }) => [...sealed, ...(open === undefined ? [] : [open])]);
    const numbers = files.map((file) => parseLayerFile(file)?.number ?? 0);
    this.#nextNumber = Math.max(newestPoint + 1, ...numbers);
    for (const { chain, sealed, open } of chains) {
      // The daemon executes them in order.
      await Promise.all(
        sealed.map((file, index) => this.#openLayer(file, { backing: sealed[index - 1] ?? null, isWritable: false })),
      );
      this.#addChain(chain, sealed, open);
    }
    this.#disks = await mapSequentially(disks, (disk) => this.#openDisk(disk));
  }

  /** Makes all writes from now on wait until the returned hold is released. */
  holdWrites(): WriteHold {
    const barriers = this.#disks.map(({ writes }) => writes.barrier());
    return {
      reached: Promise.all(barriers),
      release: () => {
        for (const barrier of barriers) {
          void barrier.then((resume) => {
            resume();
          });
        }
      },
    };
  }

  /** Seals the open layers. Writes before the hold belong to the point, and later ones to the next. */
  async snapshot(hold: WriteHold): Promise<PointManifest["disks"]> {
    const disks = this.#disks;
    const snapshots = disks.map(({ chain }) => {
      const chainState = this.#chainState(chain);
      return {
        chainState,
        open: present(chainState.open, "a disk that is written to has an open layer"),
        next: this.#nextFile(chain),
      };
    });
    try {
      for (const [index, { open, next }] of snapshots.entries()) {
        await this.#createLayer(next, present(disks[index], "a snapshot for each disk").bytes, open);
        await this.#openVolatile(next, null);
      }
      await this.#options.onStep("layersCreated");
      await hold.reached;
      throwFirstWriteFailure(disks);
      await Promise.all(disks.map(({ client }) => client.flush()));
      await this.#daemon.snapshot(snapshots);
    } catch (error) {
      await this.#discardLayers(snapshots.map(({ next }) => next));
      throw error;
    }
    const sealed = snapshots.map(({ open }) => open);
    await this.#makeDurable(sealed);
    await this.#tables.invalidate(sealed, () => {
      for (const { chainState, open, next } of snapshots) {
        chainState.sealed = [...chainState.sealed, open];
        chainState.open = next;
        chainState.map.reset();
      }
      return Promise.resolve();
    });
    hold.release();
    this.#nextNumber += 1;
    await syncPath(join(this.#options.directory, "layers"));
    await this.#options.onStep("snapshotTaken");
    return disks.map(({ id, bytes }, index) => ({
      id,
      bytes,
      layer: present(snapshots[index], "a snapshot for each disk").open,
    }));
  }

  /** Makes the open layers that have outgrown {@link VOLATILE_BYTES_MAX} survive a crash from now on. */
  async persistLargeLayers(): Promise<void> {
    for (const { open, sealed } of this.#chains.values()) {
      if (open !== undefined && this.#volatile.has(open) && (await this.storedBytes([open])) >= VOLATILE_BYTES_MAX) {
        await this.#daemon.reopenLayer(open, { backing: sealed.at(-1) ?? null, isWritable: true });
        await this.#makeDurable([open]);
      }
    }
  }

  /** Changes the open disks to `disks`. Unchanged disks stay open. */
  async setDisks(disks: readonly CurrentDisk[]): Promise<void> {
    const isSame = (disk: OpenDisk): boolean =>
      disks.some(({ chain, bytes }) => chain === disk.chain && bytes === disk.bytes);
    for (const disk of this.#disks.filter((each) => !isSame(each))) {
      (await disk.writes.barrier())();
      await this.#daemon.endExport(exportName(disk.chain), disk.client);
      if (!disks.some(({ chain }) => chain === disk.chain)) {
        await this.#dropOpen(disk.chain);
      }
    }
    const same = this.#disks.filter(isSame);
    this.#disks = await mapSequentially(disks, async (disk) => {
      const open = same.find(({ chain }) => chain === disk.chain);
      if (open !== undefined) {
        return open;
      }
      const chainState = this.#chains.get(disk.chain);
      return chainState?.open === undefined ? this.#openDisk(disk) : this.#exportDisk(disk, chainState.open);
    });
  }

  /** Drops what was written since the newest point. */
  async dropWritten(): Promise<void> {
    this.#disks = await mapSequentially(this.#disks, async (disk) => {
      await this.#daemon.endExport(exportName(disk.chain), disk.client);
      await this.#dropOpen(disk.chain);
      return this.#openDisk(disk);
    });
  }

  /** Plans all merges and drops that are due. Each is outdated once another is done. `inUse` are the layers that are being read. */
  plan(needed: ReadonlySet<string>, inUse: ReadonlySet<string>): readonly (LayerMerge | LayerDrop)[] {
    const plans: (LayerMerge | LayerDrop)[] = [];
    for (const chainState of this.#chains.values()) {
      let plan = planMerge(chainState, { needed, floor: chainState.sealed.findLast((file) => inUse.has(file)) });
      while (plan !== undefined) {
        plans.push(plan);
        plan = plan.tag === "merge" ? planMerge(chainState, { needed, floor: plan.top }) : undefined;
      }
    }
    return plans;
  }

  /** Afterwards `base` has the point of `top`, and the merged layers are still there as files. */
  async merge(plan: LayerMerge, control: MergeControl): Promise<void> {
    await this.#merger.fillBase(plan, control);
    await syncPath(this.#pathOf(plan.base)); // QEMU does not sync what a killed predecessor wrote.
    await this.#options.onStep("layersMerged");
    await this.#daemon.relink(plan, this.#options.onStep);
    this.#forget(plan.merged);
  }

  async drop({ files }: LayerDrop): Promise<void> {
    for (const file of files.toReversed()) {
      await this.#daemon.closeLayer(file);
    }
    this.#forget(files);
    await this.#removeFiles(files);
  }

  /** See {@link StorageDaemon.orAbort}. */
  orAbort(change: () => Promise<void>): Promise<void> {
    return this.#daemon.orAbort(change);
  }

  async removeMerged(files: readonly string[]): Promise<void> {
    await this.#removeFiles(files);
  }

  /** The space that the merge needs before it frees any. */
  measureMerge(plan: LayerMerge): Promise<number> {
    return this.#merger.measure(plan);
  }

  /** Exports the layer, with all below it, for reading. */
  export(layer: string): Promise<LayerExport> {
    return this.#export(layer, this.#mapOf(layer));
  }

  /** Exports overlays of a layer, given the lowest first, for reading. Nobody may write to them meanwhile. */
  async exportOverlays(paths: readonly string[], layer: string): Promise<LayerExport> {
    const opened: string[] = [];
    const close = async (): Promise<void> => {
      for (const file of opened.splice(0).reverse()) {
        await this.#daemon.closeLayer(file);
      }
      await this.#tables.invalidate(paths);
    };
    try {
      for (const path of paths) {
        await readSafeHeader(path);
        const file = `overlay-${this.#nextExport++}`;
        await this.#openLayer(file, { path, backing: opened.at(-1) ?? layer, isWritable: false });
        opened.push(file);
      }
      const { client, end } = await this.#export(opened.at(-1) ?? layer, this.#mapOf(layer, paths));
      return { client, end: () => end().then(close) };
    } catch (error) {
      await close();
      throw error;
    }
  }

  /** The number of layers after `from`, up to `to`; undefined if `to` is not above `from` in one chain. */
  countBetween(from: string, to: string): number | undefined {
    for (const { sealed } of this.#chains.values()) {
      const [first, last] = [sealed.indexOf(from), sealed.indexOf(to)];
      if (first >= 0 && last >= first) {
        return last - first;
      }
    }
    return undefined;
  }

  /** Creates a new file over a layer, for a guest to write to. It names the layer by its absolute path. */
  async createOverlay(
    path: string,
    { layer, bytes }: { readonly layer: string; readonly bytes: number },
  ): Promise<void> {
    const below = resolve(this.#options.directory, "layers", layer);
    await this.#factory.create(path, { bytes, backing: formatBackingName(below, this.#isEncrypted) });
  }

  /** Creates a new file over an overlay. */
  async createTopOverlay(path: string, below: string): Promise<void> {
    const bytes = (await readLayerHeader(below))?.bytes ?? 0;
    await this.#factory.create(path, { bytes, backing: formatBackingName(below, this.#isEncrypted) });
  }

  /** The space that these layers take on the volume; by default that of all layers. */
  async storedBytes(files?: readonly string[]): Promise<number> {
    const directory = join(this.#options.directory, "layers");
    const found = await Promise.all(
      (files ?? (await readdir(directory))).map((file) => stat(join(directory, file)).catch(ignoreMissing)),
    );
    return found.reduce((sum, file) => sum + (file?.blocks ?? 0) * STAT_BLOCK_BYTES, 0);
  }

  async close(): Promise<void> {
    try {
      await Promise.all(this.#disks.map(({ client }) => client.flush()));
      await this.#makeDurable(this.#disks.flatMap(({ chain }) => this.#chainState(chain).open ?? []));
    } catch (error) {
      this.#options.log.warn({ error }, "an unfinished point was not saved; its data will be sent again");
    }
    await this.#daemon.stop();
  }

  async #export(file: string, map: ChainMap): Promise<LayerExport> {
    const name = `read-${this.#nextExport++}`;
    const client = await this.#daemon.exportLayer(file, name, false, map);
    return { client, end: () => this.#daemon.endExport(name, client) };
  }

  #mapOf(layer: string, overlays: readonly string[] = []): ChainMap {
    const chainState = this.#chainState(parseLayerFile(layer)?.chain ?? 0);
    return new ChainMap(this.#tables, () => {
      assert(chainState.sealed.includes(layer), "a layer that is being read is not merged");
      return [...chainState.sealed.slice(0, chainState.sealed.indexOf(layer) + 1), ...overlays];
    });
  }

  #addChain(chain: number, sealed: readonly string[], open: string | undefined): ChainState {
    const map = new ChainMap(this.#tables, () => chainState.sealed.concat(chainState.open ?? []));
    const chainState: ChainState = { chain, sealed, open, map };
    this.#chains.set(chain, chainState);
    return chainState;
  }

  #pathOf = (file: string): string => join(this.#options.directory, "layers", file);

  async #openVolatile(file: string, backing: string | null): Promise<void> {
    await this.#openLayer(file, { backing, isWritable: true, isVolatile: true });
    await markVolatile(this.#pathOf(file), true);
    this.#volatile.add(file);
  }

  /** A failed sync is not retried: the kernel reports lost writes only once. */
  async #makeDurable(files: readonly string[]): Promise<void> {
    await this.#daemon.orAbort(async () => {
      files.forEach((file) => this.#volatile.delete(file));
      await Promise.all(files.map((file) => markVolatile(this.#pathOf(file), false)));
    });
  }

  get #isEncrypted(): boolean {
    return this.#options.keyFile !== undefined;
  }

  #chainState(chain: number): ChainState {
    return present(this.#chains.get(chain), "a disk has a layer chain");
  }

  #nextFile = (chain: number): string => layerFile(chain, this.#nextNumber + 1);

  async #openDisk(disk: CurrentDisk): Promise<OpenDisk> {
    const chainState = this.#chains.get(disk.chain) ?? this.#addChain(disk.chain, [], undefined);
    const backing = chainState.sealed.at(-1) ?? null;
    const isOpen = chainState.open !== undefined && (await this.#tryOpen(chainState.open, backing, disk));
    if (chainState.open === undefined || !isOpen) {
      chainState.open = layerFile(disk.chain, this.#nextNumber);
      await this.#createLayer(chainState.open, disk.bytes, backing);
      await this.#openVolatile(chainState.open, backing);
      chainState.map.reset();
    }
    return this.#exportDisk(disk, chainState.open);
  }

  /**
   * Returns false if a kill or a loss of power has left the open layer volatile or damaged. It holds no point.
   *
   * A layer larger than its disk is left from an interrupted create or resize. It is not shrunk, because QEMU would write tables
   * for all that it cuts off: 512 MiB of them for the 2 TiB that a new layer begins with.
   */
  async #tryOpen(file: string, backing: string | null, disk: CurrentDisk): Promise<boolean> {
    const header = await readLayerHeader(this.#pathOf(file));
    if ((header?.bytes ?? 0) > disk.bytes) {
      this.#options.log.warn({ layer: file }, "an unfinished point is larger than its disk and is discarded");
      await this.#removeFiles([file]);
      return false;
    }
    try {
      const isLarge = (await this.storedBytes([file])) >= VOLATILE_BYTES_MAX;
      await (isLarge ? this.#openLayer(file, { backing, isWritable: true }) : this.#openVolatile(file, backing));
      return true;
    } catch (error) {
      if (error instanceof VaultStoreFailure && error.detail.code === "StoreUnreadable") {
        this.#options.log.warn(
          { layer: file },
          "an unfinished point did not survive a crash; its data will be sent again",
        );
        return false;
      }
      throw error;
    }
  }

  async #exportDisk(disk: CurrentDisk, open: string): Promise<OpenDisk> {
    const header = await readLayerHeader(this.#pathOf(open));
    if (header?.bytes !== disk.bytes) {
      await this.#tables.invalidate([open], () => this.#daemon.resizeLayer(open, disk.bytes));
    }
    return new OpenDisk(
      disk,
      await this.#daemon.exportLayer(open, exportName(disk.chain), true, this.#chainState(disk.chain).map),
    );
  }

  async #dropOpen(chain: number): Promise<void> {
    const chainState = this.#chainState(chain);
    const open = present(chainState.open, "a disk that is written to has an open layer");
    await this.#daemon.closeLayer(open);
    await this.#removeFiles([open]);
    chainState.open = undefined;
    if (chainState.sealed.length === 0) {
      this.#chains.delete(chain);
    }
  }

  async #createLayer(file: string, bytes: number, below: string | null): Promise<void> {
    const backing = below === null ? null : formatBackingName(below, this.#isEncrypted);
    await this.#factory.create(this.#pathOf(file), { bytes, backing });
  }

  async #openLayer(file: string, openOptions: LayerOpenOptions): Promise<void> {
    try {
      await this.#daemon.openLayer(file, openOptions);
    } catch (error) {
      throw error instanceof QmpFailure && error.detail.code === "QmpRejected"
        ? toLayerOpenFailure(file, error.detail.description, error)
        : error;
    }
  }

  async #discardLayers(files: readonly string[]): Promise<void> {
    for (const file of files) {
      await this.#daemon.closeLayer(file).catch(() => undefined); // It may not have been opened yet.
    }
    await this.#removeFiles(files).catch(() => undefined); // The next start removes them.
  }

  #forget(files: readonly string[]): void {
    for (const [chain, chainState] of this.#chains) {
      chainState.sealed = chainState.sealed.filter((file) => !files.includes(file));
      if (chainState.sealed.length === 0 && chainState.open === undefined) {
        this.#chains.delete(chain);
      }
    }
  }

  async #removeFiles(files: readonly string[]): Promise<void> {
    files.forEach((file) => this.#volatile.delete(file));
    await this.#tables.invalidate(files);
    await removeDurably(files.map(this.#pathOf));
  }
}

const exportName = (chain: number): string => `disk-${chain}`;

async function mapSequentially<From, To>(
  list: readonly From[],
  map: (each: From) => Promise<To>,
): Promise<readonly To[]> {
  const results: To[] = [];
  for (const each of list) {
    results.push(await map(each));
  }
  return results;
}

export function throwFirstWriteFailure(disks: readonly OpenDisk[]): void {
  for (const disk of disks) {
    disk.throwFailure();
  }
}
