/** Firmware state of stored points and of the runs on them. */
import { dirname } from "node:path";
import {
  encodeFirmwareImage,
  FIRMWARE_IMAGE_BYTES_MAX,
  type FirmwareImage,
  IMAGE_VARIABLES_OFFSET,
  isFirmwareDisk,
  parseFirmwareImage,
  TPM_FIRMWARE_DISK,
} from "../../../lib/firmware-image.ts";
import { readRunTpm } from "../machine/run-tpm.ts";
import type { GuestStore } from "../store/guest-store.ts";
import type { WrittenOverlays } from "../store/overlay-files.ts";
import type { Hello } from "./point-sink.ts";
import { VaultRefusal } from "./vault-refusal.ts";

const TPM_REMEDIES = {
  vault: "use a vault with encryptionKeyPath (in the chart: vault.encryptionSecret or snapshots.enabled)",
  store: "its points predate the vault's key, so remove the VM from the vault, which then stores it again",
} as const;

/** A readable TPM state would unlock the encrypted disks that are stored next to it. */
export function assertTpmEncrypted(
  { guest, disks }: Hello,
  isEncrypted: boolean,
  scope: keyof typeof TPM_REMEDIES,
): void {
  if (!isEncrypted && disks.some(({ id }) => id === TPM_FIRMWARE_DISK)) {
    const message = `${guest.name} has a TPM, whose keys a vault stores only encrypted: ${TPM_REMEDIES[scope]}`;
    throw new VaultRefusal("NotAllowed", message).withSubcode("NotEncrypted");
  }
}

/** The point must have a firmware image. */
export async function readStoredFirmware(store: GuestStore, point: number): Promise<FirmwareImage> {
  const reader = await store.openPoint(point);
  try {
    const index = reader.disks.findIndex(({ id }) => isFirmwareDisk(id));
    const data = await reader.read(index, 0, Math.min(reader.disks[index]?.bytes ?? 0, FIRMWARE_IMAGE_BYTES_MAX));
    return parseFirmwareImage(data === "zeros" ? new Uint8Array(0) : data);
  } finally {
    await reader.close();
  }
}

/** Adds the run's TPM state, which swtpm stores outside the overlays. */
export async function withRunTpm(store: GuestStore, written: WrittenOverlays): Promise<WrittenOverlays> {
  const overlay = written.files[0]?.find(({ id }) => id === TPM_FIRMWARE_DISK);
  if (overlay === undefined) {
    return written;
  }
  const base = await readStoredFirmware(store, written.base);
  const tpm = base.tpm && (await readRunTpm(dirname(overlay.path), base.tpm));
  const data = Buffer.from(encodeFirmwareImage({ ...base, tpm }).subarray(0, IMAGE_VARIABLES_OFFSET));
  return { ...written, prefix: { id: overlay.id, data } };
}
