/**
 * Firmware image: a VM's UEFI variables and TPM state as a small disk. Recovery points and OVAs carry it after the VM's own disks, so
 * it is encrypted, checksummed, retained and copied like them. It holds keys: never log it.
 *
 *   offset   content; numbers are little-endian
 *        0   the letters "TWFIRM01"
 *        8   u32 flags: 1 the firmware needs SMM, as for Secure Boot; 2 the TPM has the CRB interface, not TIS
 *       12   u32 length of the TPM state; 0 without a TPM
 *       16   u32 length of the variables; 0 with a BIOS
 *     4096   swtpm's tpm2-00.permall
 *   262144   the UEFI variable store. Its offset is fixed, so that QEMU can use this part of the disk as its flash
 */
import { Failure } from "./failure.ts";

export type FirmwareImage = {
  readonly variables?: Uint8Array | undefined;
  readonly tpm?: Uint8Array | undefined;
  readonly needsSmm: boolean;
  readonly isCrb: boolean;
};

export class FirmwareImageFailure extends Failure<{ readonly code: "BadFirmwareImage" }> {
  constructor(message: string) {
    super({ code: "BadFirmwareImage" }, message);
  }
}

/** The image's disk ids. The second shows a TPM to those who only see the list of disks. */
export const FIRMWARE_DISK = "twinrun-firmware";
export const TPM_FIRMWARE_DISK = "twinrun-firmware-tpm";
/** Variables that began as the defaults of a recovery site. A failback must not replace the VM's own with them. */
export const INTERIM_FIRMWARE_DISK = "twinrun-firmware-interim";
export const isFirmwareDisk = (id: string): boolean =>
  [FIRMWARE_DISK, TPM_FIRMWARE_DISK, INTERIM_FIRMWARE_DISK].includes(id);

export const IMAGE_VARIABLES_OFFSET = 256 * 1024;
export const FIRMWARE_IMAGE_BYTES_MAX = 5 * 2 ** 20;
const MAGIC = "TWFIRM01";
const TPM_OFFSET = 4096;
const ALIGNMENT = 64 * 1024;
const NOTHING = new Uint8Array(0);

/** Throws a {@link FirmwareImageFailure} if the state is too large. */
export function encodeFirmwareImage({
  variables = NOTHING,
  tpm = NOTHING,
  needsSmm,
  isCrb,
}: FirmwareImage): Uint8Array {
  assertLengths(tpm.length, variables.length, FIRMWARE_IMAGE_BYTES_MAX);
  const image = new Uint8Array(IMAGE_VARIABLES_OFFSET + Math.ceil(variables.length / ALIGNMENT) * ALIGNMENT);
  const view = new DataView(image.buffer);
  image.set(new TextEncoder().encode(MAGIC));
  view.setUint32(8, (needsSmm ? 1 : 0) | (isCrb ? 2 : 0), true);
  view.setUint32(12, tpm.length, true);
  view.setUint32(16, variables.length, true);
  image.set(tpm, TPM_OFFSET);
  image.set(variables, IMAGE_VARIABLES_OFFSET);
  return image;
}

export const isFirmwareImage = (head: Uint8Array): boolean => new TextDecoder().decode(head.subarray(0, 8)) === MAGIC;

/** Ignores padding after the image. Throws a {@link FirmwareImageFailure}. */
export function parseFirmwareImage(image: Uint8Array): FirmwareImage {
  if (image.length < IMAGE_VARIABLES_OFFSET || !isFirmwareImage(image)) {
    throw new FirmwareImageFailure("the firmware state is damaged, or was written by a newer version of Twinrun");
  }
  const view = new DataView(image.buffer, image.byteOffset, image.byteLength);
  const [flags, tpmBytes, variablesBytes] = [
    view.getUint32(8, true),
    view.getUint32(12, true),
    view.getUint32(16, true),
  ];
  assertLengths(tpmBytes, variablesBytes, image.length);
  const slice = (at: number, bytes: number): Uint8Array | undefined =>
    bytes === 0 ? undefined : image.subarray(at, at + bytes);
  return {
    variables: slice(IMAGE_VARIABLES_OFFSET, variablesBytes),
    tpm: slice(TPM_OFFSET, tpmBytes),
    needsSmm: (flags & 1) !== 0,
    isCrb: (flags & 2) !== 0,
  };
}

function assertLengths(tpmBytes: number, variablesBytes: number, imageBytes: number): void {
  if (TPM_OFFSET + tpmBytes > IMAGE_VARIABLES_OFFSET || IMAGE_VARIABLES_OFFSET + variablesBytes > imageBytes) {
    throw new FirmwareImageFailure(
      `a TPM state of ${tpmBytes} bytes and UEFI variables of ${variablesBytes} bytes do not fit into the firmware image`,
    );
  }
}
