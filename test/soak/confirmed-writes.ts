/**
 * The soak's data oracle: every write that a client saw confirmed is on both replicas. Equal replicas do not prove that, because a
 * resync also copies a loss.
 *
 * A connection's numbers continue across reboots, so no earlier write can stand in for a lost one. A sector is reused only after
 * 16,384 writes of its connection, which take many rounds.
 */
import { findMissingInImage } from "../lab/clients/synced-disk.ts";

/**
 * Sectors between two writes of a connection. It moves to another 64 KiB granule after eight writes, and returns after about a
 * thousand, so a resync of only the latest changes does not repair an earlier loss by chance.
 */
export const WRITE_STRIDE = 17;

/** `images` are the disks of one replica, in order. `counts` has the number of confirmed writes of each connection. */
export function listMissingWrites(images: readonly string[], counts: readonly number[]): readonly string[] {
  return counts.flatMap((count, connection) => {
    const verdict = findMissingInImage(images, connection, count, WRITE_STRIDE);
    return verdict === undefined ? [] : [`connection ${connection}: ${verdict.detail}`];
  });
}
