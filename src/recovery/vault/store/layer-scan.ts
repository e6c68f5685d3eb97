/** Scan of a store's layer files when the store is opened. layer-chains.ts has the rules that arrange them. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { type ArrangedLayers, arrangeLayers } from "./layer-chains.ts";
import { parseLayerFile, readLayerHeader } from "./layer-file.ts";
import type { CurrentDisk, PointManifest } from "./point-manifest.ts";

/** Works out which layers in the directory belong to which disk, without changing anything. */
export async function findLayers(
  directory: string,
  disks: readonly CurrentDisk[],
  points: readonly PointManifest[],
): Promise<ArrangedLayers> {
  const layersDirectory = join(directory, "layers");
  const files = (await readdir(layersDirectory)).filter((file) => parseLayerFile(file) !== undefined);
  const headers = await Promise.all(files.map((file) => readLayerHeader(join(layersDirectory, file))));
  const layers = new Map(
    files.flatMap((file, index) => {
      const header = headers[index];
      return header === undefined ? [] : [[file, header.backing] as const];
    }),
  );
  const broken = files.filter((file) => !layers.has(file));
  const arranged = arrangeLayers({
    layers,
    points: points.map((point) => point.disks.map(({ layer }) => layer)),
    currentChains: disks.map(({ chain }) => chain),
  });
  return { ...arranged, garbage: [...arranged.garbage, ...broken] };
}
