/** Snapshot of the firmware state as a disk of a recovery point. */
import { writeFile } from "node:fs/promises";
import {
  encodeFirmwareImage,
  FIRMWARE_DISK,
  type FirmwareImage,
  TPM_FIRMWARE_DISK,
} from "../../../lib/firmware-image.ts";
import type { LoggedDisk } from "../../core/journal/source-port.ts";

/** Returns the state that belongs to the disks at this instant, or undefined if the guest has none. Throws if it is unknown. */
export type FirmwareReader = () => FirmwareImage | undefined;

export type FirmwareDisk = { readonly id: string; readonly content: Uint8Array };

export function captureFirmwareDisk(read: FirmwareReader | undefined): FirmwareDisk | undefined {
  const state = read?.();
  return (
    state && { id: state.tpm === undefined ? FIRMWARE_DISK : TPM_FIRMWARE_DISK, content: encodeFirmwareImage(state) }
  );
}

/** `path` must be in the run directory, which only root can read. */
export async function writeFirmwareDisk({ id, content }: FirmwareDisk, path: string): Promise<LoggedDisk> {
  await writeFile(path, content, { mode: 0o600 });
  return { id, bytes: content.length, path };
}
