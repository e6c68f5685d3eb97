/** How much room a merge takes before it gives any back. What overwrites data of its base takes none. */
import { joinParts } from "./changed-parts.ts";
import { type LayerMerge } from "./layer-chains.ts";
import { type DiskPart } from "./nbd-client.ts";
import { type LayerExport, type StoreLayers } from "./store-layers.ts";

/** A new part may begin a block of the file system, and one of the layer's tables. */
const BYTES_PER_PART = 2 * 4096;

/** Goes through the tables of all layers up to the top one, which takes a while for large disks. */
export async function measureMerge(layers: StoreLayers, { base, top, merged }: LayerMerge): Promise<number> {
  const whole = ({ client }: LayerExport): DiskPart => ({ offset: 0, bytes: client.bytes });
  const ofTop = await layers.export(top);
  const copied = await ofTop.client.listAllocated(whole(ofTop), merged.length).finally(ofTop.end);
  const ofBase = await layers.export(base);
  const own = await ofBase.client.listAllocated(whole(ofBase)).finally(ofBase.end);
  const ofHoles = await layers.export(base, "holes");
  const holes = await ofHoles.client.listHoles(whole(ofHoles)).finally(ofHoles.end);
  const added = subtractParts(joinParts(copied), subtractParts(own, holes));
  return added.reduce((sum, { bytes }) => sum + bytes + BYTES_PER_PART, 0);
}

/** Both lists are in order, and no parts of one list overlap. */
function subtractParts(parts: readonly DiskPart[], others: readonly DiskPart[]): readonly DiskPart[] {
  const rest: DiskPart[] = [];
  let next = 0;
  for (const { offset, bytes } of parts) {
    const end = offset + bytes;
    for (let at = offset; at < end;) {
      const other = others[next] ?? { offset: end, bytes: 0 };
      if (other.offset > at) {
        rest.push({ offset: at, bytes: Math.min(other.offset, end) - at });
      }
      at = Math.max(at, other.offset + other.bytes);
      next += Number(other.offset + other.bytes <= end);
    }
  }
  return rest;
}
