/** Limits for untrusted images. Each is far above what guests need, and far below what is harmful. */

const KIB = 1024;
const GIB = 2 ** 30;

/** The largest disk of a guest, unless the user allows more. */
export const VIRTUAL_BYTES_MAX = 2 * 2 ** 40;
/**
 * The maximum ratio of content to file size, with 1 GiB of slack. Compressed OS images reach about 4; a table that
 * refers to one compressed cluster a million times reaches thousands.
 */
const EXPANSION_MAX = 64;
const EXPANSION_SLACK_BYTES = GIB;

/** The limit for the descriptor inside a VMDK, which usually has three to twenty lines. */
export const DESCRIPTOR_BYTES_MAX = 64 * KIB;
/** The limit for the OVF of an OVA, which usually has some tens of kilobytes, more with translations. */
export const OVF_BYTES_MAX = 1024 * KIB;
/** The most elements that an OVF may have. */
export const OVF_ELEMENTS_MAX = 10_000;
export const MANIFEST_BYTES_MAX = 64 * KIB;
/** The most files that an OVA may have. */
export const OVA_FILES_MAX = 64;
/** The most disks that a guest may have. */
export const DISKS_MAX = 8;
/** How many bytes are read from the start of a file to find out its format. */
export const HEAD_BYTES = 64 * KIB;

/** Detects a decompression bomb. */
export const isDecompressionBomb = (fileBytes: number, contentBytes: number): boolean =>
  contentBytes > fileBytes * EXPANSION_MAX + EXPANSION_SLACK_BYTES;

export function formatImageBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"] as const;
  const step = bytes < 1024 ? 0 : Math.min(units.length - 1, Math.floor(Math.log2(bytes) / 10));
  const value = bytes / 1024 ** step;
  return `${value < 10 && step > 0 && !Number.isInteger(value) ? value.toFixed(1) : Math.round(value)} ${units[step] ?? ""}`;
}
