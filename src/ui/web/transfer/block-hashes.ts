/** Block hashes, used to find the blocks that differ between the page and a volume. */
import type { TransferBlockRequest } from "../../api/transfer-protocol.ts";
import { joinBytes } from "../../../lib/join-bytes.ts";
import { VOLUME_BLOCK_BYTES } from "../../../transfer/core/volume-frames.ts";

export async function hashBlock(content: Uint8Array): Promise<Uint8Array> {
  return new Uint8Array(await crypto.subtle.digest("SHA-256", content as Uint8Array<ArrayBuffer>));
}

const zeroHashes = new Map<number, Promise<Uint8Array>>();

export function hashZeros(bytes: number): Promise<Uint8Array> {
  const hash = zeroHashes.get(bytes) ?? hashBlock(new Uint8Array(bytes));
  zeroHashes.set(bytes, hash);
  return hash;
}

/** Builds the response to a hash request. `findHash` returns undefined for a block of zeros. */
export async function buildHashResponse(
  { offset, count, diskBytes }: TransferBlockRequest & { readonly tag: "hash" },
  findHash: (at: number, bytes: number) => Promise<Uint8Array | undefined>,
): Promise<Uint8Array> {
  const hashes = Array.from({ length: count }, async (_, index) => {
    const at = offset + index * VOLUME_BLOCK_BYTES;
    const bytes = Math.min(VOLUME_BLOCK_BYTES, diskBytes - at);
    return (await findHash(at, bytes)) ?? hashZeros(bytes);
  });
  return joinBytes(await Promise.all(hashes));
}
