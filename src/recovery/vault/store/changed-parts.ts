/** Where a disk is not what it was at an earlier point. Layers know it without a look at the content. */
import { type DiskPart, type NbdClient, splitParts } from "./nbd-client.ts";
import { type OpenDisk } from "./open-disk.ts";
import { type StoreLayers } from "./store-layers.ts";

const COPIED_BYTES = 4 * 1024 * 1024;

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
  return joinParts(await client.listAllocated({ offset: 0, bytes: client.bytes }, layersCount).finally(end));
}

/** Sorts the parts, and joins those that touch or overlap. */
export function joinParts(parts: readonly DiskPart[]): readonly DiskPart[] {
  const joined: { offset: number; bytes: number }[] = [];
  for (const { offset, bytes } of [...parts].sort((one, other) => one.offset - other.offset)) {
    const last = joined.at(-1);
    if (last !== undefined && offset <= last.offset + last.bytes) {
      last.bytes = Math.max(last.bytes, offset + bytes - last.offset);
    } else {
      joined.push({ offset, bytes });
    }
  }
  return joined;
}

/** Copies the parts and returns their total size in bytes. */
export async function copyParts(from: NbdClient, to: OpenDisk, parts: readonly DiskPart[]): Promise<number> {
  let copiedBytes = 0;
  for (const { offset, bytes } of parts.flatMap((part) => [...splitParts(part, COPIED_BYTES)])) {
    const data = await from.read(offset, bytes);
    if (data === "zeros") {
      to.zero(offset, bytes);
    } else {
      to.write(offset, data);
    }
    await to.writes.room();
    copiedBytes += bytes;
  }
  return copiedBytes;
}
