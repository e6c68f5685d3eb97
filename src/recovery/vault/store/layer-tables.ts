/**
 * Reads from a layer's qcow2 tables which parts of the disk it holds (https://www.qemu.org/docs/master/interop/qcow2.html). The
 * tables are never encrypted. QEMU can report the same, but only by walking the whole disk through every layer.
 */
import { type FileHandle, open } from "node:fs/promises";
import type { DiskPart } from "./disk-parts.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export type LayerParts = {
  /** Data, and zeros that hide the layers below. */
  readonly allocated: readonly DiskPart[];
  readonly data: readonly DiskPart[];
};

const CLUSTER_BITS = 16;
export const CLUSTER_BYTES = 2 ** CLUSTER_BITS;
const SUBCLUSTERS = 32;
const SUBCLUSTER_BYTES = CLUSTER_BYTES / SUBCLUSTERS;
const ALL_SUBCLUSTERS = -1;
const L1_ENTRY_BYTES = 8;
const L2_ENTRY_BYTES = 16;
/** A region is the part of a disk that one L2 table describes: 256 MiB. */
export const REGION_BYTES = (CLUSTER_BYTES / L2_ENTRY_BYTES) * CLUSTER_BYTES;
/** Tables are cached and stored in slices of one file system block. A slice describes 16 MiB of the disk. */
export const TABLE_SLICE_BYTES = 4096;
export const SLICE_SPAN_BYTES = (TABLE_SLICE_BYTES / L2_ENTRY_BYTES) * CLUSTER_BYTES;

const HEADER = { bytes: 80, clusterBitsAt: 20, diskBytesAt: 24, l1CountAt: 36, l1At: 40, featuresAt: 79 } as const;
const EXTENDED_L2 = 1 << 4;
const COMPRESSED = 1 << 30;
/** QEMU's own limit. */
const L1_COUNT_MAX = 4 * 1024 * 1024;

export class LayerTables {
  readonly #path: string;
  /** The position of each region's table in the file. */
  readonly #positions: ReadonlyMap<number, number>;

  private constructor(path: string, positions: ReadonlyMap<number, number>) {
    this.#path = path;
    this.#positions = positions;
  }

  static async read(path: string): Promise<LayerTables> {
    const file = await open(path, "r");
    try {
      const header = await readAt(file, 0, HEADER.bytes);
      const count = Math.ceil(Number(header.getBigUint64(HEADER.diskBytesAt)) / REGION_BYTES);
      const isExtended = (header.getUint8(HEADER.featuresAt) & EXTENDED_L2) !== 0;
      const isCovered = count <= Math.min(L1_COUNT_MAX, header.getUint32(HEADER.l1CountAt));
      if (header.getUint32(HEADER.clusterBitsAt) !== CLUSTER_BITS || !isExtended || !isCovered) {
        const problem = `${path} is not a qcow2 image with cluster_size=64k and extended_l2=on`;
        throw new VaultStoreFailure("StoreUnreadable", `${problem}; restore the file from a backup of the store`);
      }
      const l1 = await readAt(file, Number(header.getBigUint64(HEADER.l1At)), count * L1_ENTRY_BYTES);
      const positions = new Map<number, number>();
      for (let region = 0; region < count; region++) {
        const at = region * L1_ENTRY_BYTES;
        const position = (l1.getUint32(at) & 0xffffff) * 2 ** 32 + l1.getUint32(at + 4);
        if (position !== 0) {
          positions.set(region, position);
        }
      }
      return new LayerTables(path, positions);
    } finally {
      await file.close();
    }
  }

  has(region: number): boolean {
    return this.#positions.has(region);
  }

  /** Invalid entries count as data, so that QEMU reads them and reports the damage. */
  async list(region: number): Promise<LayerParts> {
    const position = this.#positions.get(region);
    if (position === undefined) {
      return { allocated: [], data: [] };
    }
    if (position % CLUSTER_BYTES !== 0 || !Number.isSafeInteger(position)) {
      const fullRegion = [{ offset: region * REGION_BYTES, bytes: REGION_BYTES }];
      return { allocated: fullRegion, data: fullRegion };
    }
    const file = await open(this.#path, "r");
    const table = await readAt(file, position, CLUSTER_BYTES).finally(() => file.close());
    const parts: Record<keyof LayerParts, GrowingPart[]> = { allocated: [], data: [] };
    for (let at = 0; at < CLUSTER_BYTES; at += L2_ENTRY_BYTES) {
      const offset = region * REGION_BYTES + (at / L2_ENTRY_BYTES) * CLUSTER_BYTES;
      const dataBits = (table.getInt32(at) & COMPRESSED) === 0 ? table.getInt32(at + 12) : ALL_SUBCLUSTERS;
      appendSubclusters(parts.data, offset, dataBits);
      appendSubclusters(parts.allocated, offset, dataBits | table.getInt32(at + 8));
    }
    return parts;
  }
}

type GrowingPart = { readonly offset: number; bytes: number };

function appendSubclusters(parts: GrowingPart[], clusterOffset: number, bits: number): void {
  if (bits === ALL_SUBCLUSTERS) {
    append(parts, clusterOffset, CLUSTER_BYTES);
    return;
  }
  for (let rest = bits, offset = clusterOffset; rest !== 0; rest >>>= 1, offset += SUBCLUSTER_BYTES) {
    if ((rest & 1) !== 0) {
      append(parts, offset, SUBCLUSTER_BYTES);
    }
  }
}

function append(parts: GrowingPart[], offset: number, bytes: number): void {
  const last = parts.at(-1);
  if (last !== undefined && last.offset + last.bytes === offset) {
    last.bytes += bytes;
  } else {
    parts.push({ offset, bytes });
  }
}

/** Anything past the end of the file reads as zeros, as it does for QEMU. */
async function readAt(file: FileHandle, position: number, bytes: number): Promise<DataView> {
  const view = new DataView(new ArrayBuffer(bytes));
  for (let filled = 0; filled < bytes;) {
    const { bytesRead } = await file.read(view, filled, bytes - filled, position + filled);
    filled = bytesRead === 0 ? bytes : filled + bytesRead;
  }
  return view;
}
