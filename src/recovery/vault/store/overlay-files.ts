/** Overlays name their backing file by its absolute path, which changes when their point is merged or the store is moved. */
import { open } from "node:fs/promises";
import { basename, dirname, resolve, sep } from "node:path";
import { ignoreMissing } from "./durable-files.ts";
import { nameBacking, readLayerHeader } from "./layer-file.ts";
import { type PointManifest } from "./point-manifest.ts";

/** Offsets in a qcow2 header. */
const NAME_OFFSET_AT = 8;
const NAME_LENGTH_AT = 16;
const ENCRYPTION_AT = 32;

/** The file to which a guest writes after its overlay was cut. */
export const followerOf = (overlay: string): string => overlay.replace(/[.]qcow2$/, "+.qcow2");

/** Makes the overlays of a point name its present layers. It can be repeated after an interruption. */
export async function rebaseOverlays(directory: string, { disks, overlays }: PointManifest): Promise<void> {
  // A copy of a store may still list overlays of the original.
  for (const path of overlays.filter((each) => each.startsWith(dirname(resolve(directory)) + sep))) {
    const disk = disks.find((_, index) => basename(path) === `disk-${index}.qcow2`);
    if (disk !== undefined) {
      await setBacking(path, resolve(directory, "layers", disk.layer)).catch(ignoreMissing);
      await setBacking(followerOf(path), path).catch(ignoreMissing);
    }
  }
}

async function setBacking(path: string, backing: string): Promise<void> {
  if ((await readLayerHeader(path)) === undefined) {
    return;
  }
  const file = await open(path, "r+");
  try {
    const { buffer: head } = await file.read(Buffer.alloc(ENCRYPTION_AT + 4), { position: 0 });
    const position = Number(head.readBigUInt64BE(NAME_OFFSET_AT));
    const { buffer: old } = await file.read(Buffer.alloc(head.readUInt32BE(NAME_LENGTH_AT)), { position });
    const name = Buffer.from(nameBacking(backing, head.readUInt32BE(ENCRYPTION_AT) !== 0));
    if (position > 0 && !name.equals(old)) {
      const { atime, mtime } = await file.stat();
      head.writeUInt32BE(name.length, NAME_LENGTH_AT);
      await file.write(name, 0, name.length, position);
      await file.write(head, NAME_LENGTH_AT, 4, NAME_LENGTH_AT);
      await file.utimes(atime, mtime); // `vault runs` shows it as the time of the guest's last write.
      await file.sync();
    }
  } finally {
    await file.close();
  }
}
