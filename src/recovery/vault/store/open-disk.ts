/** A disk of the guest as a courier writes it: the open layer over all that was kept before. */
import { createHash } from "node:crypto";
import { type DiskPart, type NbdClient, NBD_REQUEST_BYTES_MAX, splitParts } from "./nbd-client.ts";
import { OrderedWrites } from "./ordered-writes.ts";
import { HASH_BYTES, SECTOR_BYTES } from "../../core/wire/vault-wire.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export const HASHED_BYTES = 64 * 1024;
const READ_BYTES = 4 * 1024 * 1024;
const ZERO_GRANULE = Buffer.alloc(HASHED_BYTES);
const ZERO_HASH = Buffer.alloc(HASH_BYTES);
/** What a request without data takes of the memory that writes may hold. */
const REQUEST_BYTES = 512;
/** A layer notes zeros in its tables, with 16 bytes for 64 KiB. */
const ZEROS_PER_TABLE_BYTE = 4096;
const ZEROS_AT_A_TIME = 2 ** 32;

export class OpenDisk {
  readonly id: string;
  readonly bytes: number;
  readonly chain: number;
  readonly writes = new OrderedWrites();
  readonly client: NbdClient;

  constructor({ id, chain }: { readonly id: string; readonly chain: number }, client: NbdClient) {
    this.id = id;
    this.bytes = client.bytes;
    this.chain = chain;
    this.client = client;
  }

  write(offset: number, data: Buffer): void {
    checkRange(this, offset, data.length);
    for (const part of splitParts({ offset, bytes: data.length }, NBD_REQUEST_BYTES_MAX)) {
      const from = part.offset - offset;
      const own = data.subarray(from, from + part.bytes);
      this.writes.add({ ...part, bufferedBytes: part.bytes, run: () => this.client.write(part.offset, own) });
    }
  }

  zero(offset: number, bytes: number): void {
    checkRange(this, offset, bytes);
    // Their tables count as well, so that zeros get no further ahead of the check for room than data does.
    const bufferedBytes = REQUEST_BYTES + Math.floor(bytes / ZEROS_PER_TABLE_BYTE);
    this.writes.add({ offset, bytes, bufferedBytes, run: () => this.client.zero(offset, bytes) });
  }

  /** Hashes granules after all earlier writes have ended. */
  async hash(firstGranule: number, count: number): Promise<Buffer> {
    const goOn = await this.writes.barrier();
    goOn();
    return hashDiskGranules(this, this.client, firstGranule, count);
  }
}

/** Zeros take room as well, 256 MiB for a TiB. They are written in parts, so that the room can be checked in between. */
export function* splitZeros(zeros: DiskPart): Generator<DiskPart & { readonly tableBytes: number }> {
  for (const part of splitParts(zeros, ZEROS_AT_A_TIME)) {
    yield { ...part, tableBytes: Math.ceil(part.bytes / ZEROS_PER_TABLE_BYTE) };
  }
}

/** Hashes `count` granules, or fewer if the disk ends before them. */
export async function hashDiskGranules(
  disk: { readonly id: string; readonly bytes: number },
  client: NbdClient,
  firstGranule: number,
  count: number,
): Promise<Buffer> {
  const offset = firstGranule * HASHED_BYTES;
  const bytes = Math.min(count * HASHED_BYTES, disk.bytes - offset);
  checkRange(disk, offset, bytes);
  return hashParts(client, offset, bytes);
}

/** Returns 16 bytes of hash for each granule. The last granule may be shorter than the others. */
export async function hashParts(client: NbdClient, offset: number, bytes: number): Promise<Buffer> {
  const hashes: Buffer[] = [];
  for (const part of splitParts({ offset, bytes }, READ_BYTES)) {
    const data = await client.read(part.offset, part.bytes);
    for (let at = 0; at < part.bytes; at += HASHED_BYTES) {
      hashes.push(data === "zeros" ? ZERO_HASH : hashGranule(data.subarray(at, at + HASHED_BYTES)));
    }
  }
  return Buffer.concat(hashes);
}

export function checkRange(disk: { readonly id: string; readonly bytes: number }, offset: number, bytes: number): void {
  const isWhole = offset % SECTOR_BYTES === 0 && bytes % SECTOR_BYTES === 0;
  if (!isWhole || offset < 0 || bytes <= 0 || offset + bytes > disk.bytes) {
    const range = `${bytes} bytes at ${offset}`;
    throw new VaultStoreFailure(
      "BadRange",
      `disk ${disk.id} has ${disk.bytes} bytes, and no whole sectors that are ${range}; ask for a part of it in multiples of ${SECTOR_BYTES}`,
    );
  }
}

function hashGranule(data: Buffer): Buffer {
  return data.equals(ZERO_GRANULE.subarray(0, data.length))
    ? ZERO_HASH
    : createHash("sha256").update(data).digest().subarray(0, HASH_BYTES);
}
