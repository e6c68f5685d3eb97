/** A disk of the guest as a courier or a merge writes it: one writable layer over all below it. */
import { createHash } from "node:crypto";
import { NBD_REQUEST_BYTES_MAX } from "../../../platform/qemu/nbd-client.ts";
import { clipParts, type DiskPart, listUnits, splitParts, subtractParts } from "./disk-parts.ts";
import type { LayerClient } from "./layer-client.ts";
import { CLUSTER_BYTES, SLICE_SPAN_BYTES } from "./layer-tables.ts";
import { OrderedWrites } from "./ordered-writes.ts";
import { HASH_BYTES, SECTOR_BYTES } from "../../core/wire/vault-wire.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export const HASHED_BYTES = 64 * 1024;
const READ_BYTES = 4 * 1024 * 1024;
const ZERO_GRANULE = Buffer.alloc(HASHED_BYTES);
const ZERO_HASH = Buffer.alloc(HASH_BYTES);
/** The buffer size that is counted for a request without data. */
const REQUEST_BYTES = 512;
/** A layer records zeros in its tables, with 16 bytes for 64 KiB. */
const ZEROS_PER_TABLE_BYTE = 4096;
const ZERO_BATCH_BYTES = 2 ** 32;
/** QEMU syncs for each changed slice that its table cache evicts. One flush when half of the cache has changed replaces them all. */
const CHANGED_SLICES_MAX = 128;

export class OpenDisk {
  readonly id: string;
  readonly bytes: number;
  readonly chain: number;
  readonly writes = new OrderedWrites();
  readonly client: LayerClient;
  readonly #changedSlices = new Set<number>();

  constructor({ id, chain }: { readonly id: string; readonly chain: number }, client: LayerClient) {
    this.id = id;
    this.bytes = client.bytes;
    this.chain = chain;
    this.client = client;
  }

  write(offset: number, data: Buffer): void {
    checkRange(this, offset, data.length);
    for (const part of splitParts({ offset, bytes: data.length }, NBD_REQUEST_BYTES_MAX)) {
      const from = part.offset - offset;
      const chunk = data.subarray(from, from + part.bytes);
      this.writes.add({ ...part, bufferedBytes: part.bytes, run: () => this.#write(part, chunk) });
    }
  }

  zero(offset: number, bytes: number): void {
    checkRange(this, offset, bytes);
    // Their tables count as well, so that zeros get no further ahead of the free space check than data does.
    const bufferedBytes = REQUEST_BYTES + Math.floor(bytes / ZEROS_PER_TABLE_BYTE);
    this.writes.add({ offset, bytes, bufferedBytes, run: () => this.#zero({ offset, bytes }) });
  }

  /** Copies these parts of another disk, and returns their total size in bytes. Holes are not read. */
  async copy(from: LayerClient, parts: readonly DiskPart[], onProgress?: () => Promise<void>): Promise<number> {
    const [first, last] = [parts[0], parts.at(-1)];
    if (first === undefined || last === undefined) {
      return 0;
    }
    const span = { offset: first.offset, bytes: last.offset + last.bytes - first.offset };
    const zeros = subtractParts(parts, await from.map.listData(span));
    const awaitCapacity = async (): Promise<void> => {
      await this.writes.awaitCapacity();
      this.throwFailure();
      await onProgress?.();
    };
    for (const { offset, bytes } of zeros.flatMap((part) => [...splitZeros(part)])) {
      this.zero(offset, bytes);
      await awaitCapacity();
    }
    for (const { offset, bytes } of subtractParts(parts, zeros).flatMap((part) => [...splitParts(part, READ_BYTES)])) {
      const data = await from.read(offset, bytes);
      if (data === "zeros") {
        this.zero(offset, bytes);
      } else {
        this.write(offset, data);
      }
      await awaitCapacity();
    }
    return parts.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Flushes all earlier writes. Throws if one of them failed. */
  async flush(): Promise<void> {
    (await this.writes.barrier())();
    this.throwFailure();
    await this.client.flush();
  }

  throwFailure(): void {
    if (this.writes.failure !== undefined) {
      throw this.writes.failure as Error;
    }
  }

  /** Hashes granules after all earlier writes have ended. */
  async hash(firstGranule: number, count: number): Promise<Buffer> {
    const resume = await this.writes.barrier();
    resume();
    return hashDiskGranules(this, this.client, firstGranule, count);
  }

  async #write(part: DiskPart, data: Buffer): Promise<void> {
    await this.client.write(part.offset, data);
    await this.#recordChanged(part);
  }

  /** Records zeros only over data, so a trim of free space stores nothing. QEMU frees only clusters that are fully zeroed. */
  async #zero(range: DiskPart): Promise<void> {
    for (const part of clipParts(await this.client.map.listData(range), range, CLUSTER_BYTES)) {
      await this.client.zero(part.offset, part.bytes);
      await this.#recordChanged(part);
    }
  }

  async #recordChanged(part: DiskPart): Promise<void> {
    for (const slice of listUnits(part, SLICE_SPAN_BYTES)) {
      this.#changedSlices.add(slice);
    }
    if (this.#changedSlices.size >= CHANGED_SLICES_MAX) {
      this.#changedSlices.clear();
      await this.client.flush();
    }
  }
}

/** Zeros over data take space, 256 MiB for a TiB. They are written in parts, so that the space can be checked in between. */
export function* splitZeros(zeros: DiskPart): Generator<DiskPart & { readonly tableBytes: number }> {
  for (const part of splitParts(zeros, ZERO_BATCH_BYTES)) {
    yield { ...part, tableBytes: Math.ceil(part.bytes / ZEROS_PER_TABLE_BYTE) };
  }
}

/** Hashes `count` granules, or fewer if the disk ends before them. */
export async function hashDiskGranules(
  disk: { readonly id: string; readonly bytes: number },
  client: LayerClient,
  firstGranule: number,
  count: number,
): Promise<Buffer> {
  const offset = firstGranule * HASHED_BYTES;
  const bytes = Math.min(count * HASHED_BYTES, disk.bytes - offset);
  checkRange(disk, offset, bytes);
  return hashParts(client, offset, bytes);
}

/** Returns 16 bytes of hash for each granule. The last granule may be shorter than the others. */
export async function hashParts(client: LayerClient, offset: number, bytes: number): Promise<Buffer> {
  const hashes = Buffer.alloc(Math.ceil(bytes / HASHED_BYTES) * HASH_BYTES);
  const range = { offset, bytes };
  const filled = bytes > READ_BYTES ? clipParts(await client.map.listData(range), range, HASHED_BYTES) : [range];
  for (const part of filled.flatMap((each) => [...splitParts(each, READ_BYTES)])) {
    const data = await client.read(part.offset, part.bytes);
    for (let at = 0; data !== "zeros" && at < part.bytes; at += HASHED_BYTES) {
      const granule = (part.offset + at - offset) / HASHED_BYTES;
      hashStoredGranule(data.subarray(at, at + HASHED_BYTES)).copy(hashes, granule * HASH_BYTES);
    }
  }
  return hashes;
}

export function checkRange(disk: { readonly id: string; readonly bytes: number }, offset: number, bytes: number): void {
  const isAligned = offset % SECTOR_BYTES === 0 && bytes % SECTOR_BYTES === 0;
  if (!isAligned || offset < 0 || bytes <= 0 || offset + bytes > disk.bytes) {
    const range = `${bytes} bytes at ${offset}`;
    throw new VaultStoreFailure(
      "BadRange",
      `invalid range of ${range} for disk ${disk.id}, which has ${disk.bytes} bytes; request a range within it, in multiples of ${SECTOR_BYTES}`,
    );
  }
}

export function hashStoredGranule(data: Buffer): Buffer {
  return data.equals(ZERO_GRANULE.subarray(0, data.length))
    ? ZERO_HASH
    : createHash("sha256").update(data).digest().subarray(0, HASH_BYTES);
}
