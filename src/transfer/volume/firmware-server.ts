/** Serves a volume with firmware state as a disk that holds a firmware image. */
import { readFile, writeFile } from "node:fs/promises";
import { type FirmwareOwner, packFirmwareVolume, unpackFirmwareVolume } from "../../platform/linux/firmware-volume.ts";
import { serveVolume, type VolumeServerOptions } from "./volume-server.ts";

/** `path` is a scratch file for the image. With an `owner` the image is received and unpacked; otherwise it is sent. */
export async function serveFirmwareVolume(
  root: string,
  owner: FirmwareOwner | undefined,
  options: Omit<VolumeServerOptions, "access">,
): Promise<boolean> {
  if (owner === undefined) {
    await writeFile(options.path, await packFirmwareVolume(root), { mode: 0o600 });
    return serveVolume({ ...options, access: "read" });
  }
  const onFlush = async (): Promise<void> => unpackFirmwareVolume(root, await readFile(options.path), owner);
  return serveVolume({ ...options, access: "write", onFlush });
}
