/** The header of a qcow2 file (docs/interop/qcow2.txt of QEMU): big-endian numbers, then extensions. */
import { ImageFailure } from "./image-failure.ts";

const HEADER_V2_BYTES = 72;
const HEADER_V3_BYTES = 104;
const INCOMPATIBLE = { dirty: 1n, corrupt: 2n, externalData: 4n, compression: 8n, extendedL2: 16n } as const;
const KNOWN = Object.values(INCOMPATIBLE).reduce((sum, bit) => sum | bit, 0n);
const EXTENSION_EXTERNAL_DATA = 0x44415441;

/** The size of the guest's disk in bytes. Throws an {@link ImageFailure}. */
export function parseQcow2Header(head: Uint8Array): number {
  const header = new DataView(head.buffer, head.byteOffset, head.byteLength);
  if (head.length < HEADER_V2_BYTES) {
    throw new ImageFailure("Damaged", "it is truncated within its header; fetch it again").withSubcode("Truncated");
  }
  const version = header.getUint32(4);
  if (version !== 2 && version !== 3) {
    const remedy = "convert it if you trust it: qemu-img convert -f qcow -O qcow2 FILE NEW.qcow2";
    throw new ImageFailure(
      "FormatRefused",
      `it is version ${version} of qcow, but only 2 and 3 are supported; ${remedy}`,
    ).withSubcode("Version");
  }
  if (header.getBigUint64(8) !== 0n) {
    throw new ImageFailure(
      "RefersToFiles",
      "it has a backing file, and only part of the disk is in this one; flatten the chain, if you " +
        "trust all its files: qemu-img convert -f qcow2 -O qcow2 FILE NEW.qcow2",
    ).withSubcode("BackingFile");
  }
  if (header.getUint32(32) !== 0) {
    throw new ImageFailure(
      "FormatRefused",
      "it is encrypted; decrypt it first, a guest may encrypt its own disk",
    ).withSubcode("Encrypted");
  }
  if (version === 3) {
    assertFeatures(header);
  }
  const clusterBits = header.getUint32(20);
  if (clusterBits < 9 || clusterBits > 21) {
    throw new ImageFailure(
      "Damaged",
      `its clusters have 2^${clusterBits} bytes, but qcow2 allows 2^9 to 2^21`,
    ).withSubcode("ClusterSize");
  }
  return Number(header.getBigUint64(24));
}

function assertFeatures(header: DataView): void {
  if (header.byteLength < HEADER_V3_BYTES) {
    throw new ImageFailure("Damaged", "it is truncated within its header; fetch it again").withSubcode("Truncated");
  }
  const features = header.getBigUint64(72);
  if ((features & INCOMPATIBLE.externalData) !== 0n || hasExternalDataName(header)) {
    throw new ImageFailure(
      "RefersToFiles",
      "its content is in another file (external data file); merge them, if you trust both: " +
        "qemu-img convert -f qcow2 -O qcow2 FILE NEW.qcow2",
    ).withSubcode("DataFile");
  }
  if ((features & (INCOMPATIBLE.dirty | INCOMPATIBLE.corrupt)) !== 0n) {
    throw new ImageFailure(
      "Damaged",
      "it was not closed cleanly; repair a copy of it: qemu-img check -f qcow2 -r all COPY",
    ).withSubcode("Dirty");
  }
  if ((features & ~KNOWN) !== 0n) {
    throw new ImageFailure("FormatRefused", "it needs an unsupported qcow2 feature; convert it to raw");
  }
}

/** The extension may be present even if its feature bit is not set. */
function hasExternalDataName(header: DataView): boolean {
  for (let at = header.getUint32(100); at + 8 <= header.byteLength;) {
    const type = header.getUint32(at);
    if (type === 0) {
      return false;
    }
    if (type === EXTENSION_EXTERNAL_DATA) {
      return true;
    }
    at += 8 + Math.ceil(header.getUint32(at + 4) / 8) * 8;
  }
  return false;
}
