/**
 * Reconstruction of the layer chains from the files alone, so that all points survive any kill or power loss.
 *
 * A chain is one disk's sequence of layers, from the oldest to the open one, which is written to. Each layer names its
 * backing file. The open layer is the one above that of the newest point; anything that an interrupted snapshot has put
 * above it is discarded, because its point was never committed.
 *
 * A merge that was killed at its end has given the layers above it their new backing file, while the manifest still
 * names the old layer. Then the point is in the first layer below that one that is still in the chain.
 */
import { parseLayerFile } from "./layer-file.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export type LayerChain = {
  readonly chain: number;
  /** The finished layers, the oldest first. The last one holds the newest point of the disk. */
  readonly sealed: readonly string[];
  /** The layer that is written to; undefined if there is none that can be continued. */
  readonly open: string | undefined;
};

export type FoundFiles = {
  /** The backing file of each layer. */
  readonly layers: ReadonlyMap<string, string | null>;
  /** The layers of each point, the oldest point first. */
  readonly points: readonly (readonly string[])[];
  /** The disks that are written to. */
  readonly currentChains: readonly number[];
};

export type ArrangedLayers = {
  readonly chains: readonly LayerChain[];
  /** For each merged layer that a manifest still names, the layer that now has its content. */
  readonly moved: ReadonlyMap<string, string>;
  readonly garbage: readonly string[];
};

export function arrangeLayers({ layers, points, currentChains }: FoundFiles): ArrangedLayers {
  const named = points.flat();
  const chainOf = (file: string): number | undefined => parseLayerFile(file)?.chain;
  const numbers = new Set([...currentChains, ...named.map(chainOf).filter((chain) => chain !== undefined)]);
  const moved = new Map<string, string>();
  const chains = [...numbers].map((chain): LayerChain => {
    const chainFiles = named.filter((file) => chainOf(file) === chain);
    const sealed = listBackingChain(layers, chainFiles.at(-1));
    for (const file of chainFiles.filter((each) => !sealed.includes(each))) {
      const target = listBackingChain(layers, file).findLast((each) => sealed.includes(each));
      if (target === undefined || named.includes(target)) {
        throw damaged(file, "is in no chain of layers");
      }
      moved.set(file, target);
    }
    const top = sealed.at(-1) ?? null;
    const open = [...layers.keys()]
      .filter((file) => chainOf(file) === chain && layers.get(file) === top && !named.includes(file))
      .sort()[0];
    return { chain, sealed, open: currentChains.includes(chain) ? open : undefined };
  });
  const used = new Set(chains.flatMap(({ sealed, open }) => [...sealed, open]));
  return { chains, moved, garbage: [...layers.keys()].filter((file) => !used.has(file)) };
}

/** The layer and all below it, the lowest first. */
function listBackingChain(layers: ReadonlyMap<string, string | null>, top: string | undefined): string[] {
  const found: string[] = [];
  for (let file = top ?? null; file !== null;) {
    const below = layers.get(file);
    if (below === undefined || found.includes(file)) {
      throw damaged(file, "is missing or damaged");
    }
    found.unshift(file);
    file = below;
  }
  return found;
}

export type LayerMerge = {
  readonly tag: "merge";
  /** The layer that receives the content of those above it, up to `top`. Afterwards it holds the point of `top`. */
  readonly base: string;
  readonly below: string | null;
  /** The layers from the one above `base` up to `top`, which are gone afterwards. */
  readonly merged: readonly string[];
  readonly top: string;
  /** The layer above `top`, which gets `base` as its backing file. */
  readonly above: string;
};
/** Layers of a removed disk that no point needs any more. */
export type LayerDrop = { readonly tag: "drop"; readonly files: readonly string[] };

/**
 * Plans the next step for layers that are not the own layer of any point. Returns undefined if there is none for now.
 *
 * `floor` is the newest layer that is being read. It and the layers below it are left as they are.
 */
export function planMerge(
  { sealed, open }: LayerChain,
  { needed, floor }: { readonly needed: ReadonlySet<string>; readonly floor: string | undefined },
): LayerMerge | LayerDrop | undefined {
  const first = sealed.findIndex(
    (file, index) => index > (floor === undefined ? -1 : sealed.indexOf(floor)) && !needed.has(file),
  );
  const base = sealed[first];
  if (base === undefined) {
    return undefined;
  }
  const next = sealed.findIndex((file, index) => index > first && needed.has(file));
  if (next < 0) {
    return open === undefined ? { tag: "drop", files: sealed.slice(first) } : undefined;
  }
  const [top, above] = sealed.slice(next);
  return top === undefined || above === undefined
    ? undefined
    : { tag: "merge", base, below: sealed[first - 1] ?? null, merged: sealed.slice(first + 1, next + 1), top, above };
}

function damaged(file: string, problem: string): VaultStoreFailure {
  return new VaultStoreFailure(
    "StoreUnreadable",
    `layers/${file} ${problem}, and points need it; restore it from a backup of the store, or move the store's directory away: the DR sender then sends a full copy into a new one`,
  );
}
