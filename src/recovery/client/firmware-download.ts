/** Reads the firmware image of a recovery point into memory, so that its keys reach no temporary file. */
import { FIRMWARE_IMAGE_BYTES_MAX } from "../../lib/firmware-image.ts";
import { type PointSource, writeFrame } from "./point-fill.ts";
import type { PointPart } from "./vault-reader.ts";

export async function downloadFirmwareImage(
  source: Pick<PointSource, "read">,
  disk: Omit<PointPart, "offset">,
): Promise<Buffer> {
  const image = Buffer.alloc(Math.min(disk.bytes, FIRMWARE_IMAGE_BYTES_MAX));
  const write = (offset: number, content: Uint8Array): Promise<void> => {
    image.set(content, offset);
    return Promise.resolve();
  };
  for await (const frame of source.read({ ...disk, offset: 0, bytes: image.length })) {
    await writeFrame({ write }, frame);
  }
  return image;
}
