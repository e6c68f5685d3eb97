/** Changed ranges of a disk between two points, from the layers' allocation tables alone. */
import type { DiskPart } from "./disk-parts.ts";
import type { StoreLayers } from "./store-layers.ts";

/** The parts that changed between two layers, in order; undefined if `from` was merged or belongs to another disk. */
export async function listChangedParts(
  layers: StoreLayers,
  from: string,
  to: string,
): Promise<readonly DiskPart[] | undefined> {
  const layersCount = layers.countBetween(from, to);
  if (layersCount === undefined) {
    return undefined;
  }
  const { client, end } = await layers.export(to);
  return client.listAllocated({ offset: 0, bytes: client.bytes }, layersCount).finally(end);
}
