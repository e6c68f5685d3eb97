/** Allocation map of a layer chain. Only regions for which a layer has a table are read. */
import { resolve } from "node:path";
import { clipParts, type DiskPart, joinParts, listUnits, subtractParts } from "./disk-parts.ts";
import { LayerTables, REGION_BYTES, SLICE_SPAN_BYTES } from "./layer-tables.ts";
import { RequestGate } from "./request-gate.ts";

/** The tables of a store's layers. Files are named relative to `directory`, or by an absolute path. */
export class TableCache {
  readonly #directory: string;
  readonly #tables = new Map<string, LayerTables>();
  readonly #gate = new RequestGate();

  constructor(directory: string) {
    this.#directory = directory;
  }

  use<Result>(
    listFiles: () => readonly string[],
    read: (layers: readonly LayerTables[]) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.#gate.pass(async () => {
      const layers: LayerTables[] = [];
      for (const file of listFiles()) {
        const tables = this.#tables.get(file) ?? (await LayerTables.read(resolve(this.#directory, file)));
        this.#tables.set(file, tables);
        layers.push(tables);
      }
      return read(layers);
    });
  }

  /** Call it when the files have changed, and before they are removed. No tables are read while `change` runs. */
  invalidate(files: readonly string[], change?: () => Promise<void>): Promise<void> {
    return this.#gate.whileClosed(async () => {
      files.forEach((file) => this.#tables.delete(file));
      await change?.();
    });
  }
}

export class ChainMap {
  readonly #cache: TableCache;
  readonly #listFiles: () => readonly string[];
  /** Slices of the top layer's tables that may be newer in QEMU's cache than in the file. They count as data. */
  readonly #writtenSlices = new Set<number>();
  /** Callers go through a disk in order, so one cached region is enough. */
  #last: { readonly region: number; readonly data: readonly DiskPart[] } | undefined;

  /** `listFiles` returns the layers, the lowest first. */
  constructor(cache: TableCache, listFiles: () => readonly string[]) {
    this.#cache = cache;
    this.#listFiles = listFiles;
  }

  /** Call it before data is written to the top layer. */
  recordWrite(part: DiskPart): void {
    for (const slice of listUnits(part, SLICE_SPAN_BYTES)) {
      this.#writtenSlices.add(slice);
    }
  }

  /** Call it when all writes are in the files, and the cache of their tables was invalidated. */
  reset(): void {
    this.#writtenSlices.clear();
    this.#last = undefined;
  }

  /** The ranges of `part` for which a layer has a table, one for each region. */
  listRegions(part: DiskPart): Promise<readonly DiskPart[]> {
    return this.#cache.use(this.#listFiles, (layers) =>
      findRegions(layers, part).flatMap((region) =>
        clipParts([{ offset: region * REGION_BYTES, bytes: REGION_BYTES }], part),
      ),
    );
  }

  /** The data and zeros of the uppermost `layersCount` layers, which must not be open for writing. */
  listAllocated(part: DiskPart, layersCount: number): Promise<readonly DiskPart[]> {
    const listUppermost = (): readonly string[] => this.#listFiles().toReversed().slice(0, layersCount);
    return this.#cache.use(listUppermost, async (layers) => {
      const lists: (readonly DiskPart[])[] = [];
      for (const region of findRegions(layers, part)) {
        const found: (readonly DiskPart[])[] = [];
        for (const layer of layers) {
          found.push((await layer.list(region)).allocated);
        }
        lists.push(joinParts(found.flat()));
      }
      return clipParts(lists.flat(), part);
    });
  }

  /** The parts that may hold data. Everything else reads as zeros. */
  listData(part: DiskPart): Promise<readonly DiskPart[]> {
    return this.#cache.use(this.#listFiles, async (layers) => {
      const slices = this.#writtenSlices.size === 0 ? [] : [...listUnits(part, SLICE_SPAN_BYTES)];
      const lists: (readonly DiskPart[])[] = [
        slices
          .filter((slice) => this.#writtenSlices.has(slice))
          .map((slice) => ({ offset: slice * SLICE_SPAN_BYTES, bytes: SLICE_SPAN_BYTES })),
      ];
      for (const region of findRegions(layers, part)) {
        if (this.#last?.region !== region) {
          this.#last = { region, data: await readData(layers, region) };
        }
        lists.push(clipParts(this.#last.data, part));
      }
      return clipParts(lists.flat(), part);
    });
  }
}

const findRegions = (layers: readonly LayerTables[], part: DiskPart): readonly number[] =>
  [...listUnits(part, REGION_BYTES)].filter((region) => layers.some((layer) => layer.has(region)));

async function readData(layers: readonly LayerTables[], region: number): Promise<readonly DiskPart[]> {
  let visible: readonly DiskPart[] = [];
  for (const layer of layers.filter((each) => each.has(region))) {
    const { allocated, data } = await layer.list(region);
    visible = joinParts([...subtractParts(visible, allocated), ...data]);
  }
  return visible;
}
