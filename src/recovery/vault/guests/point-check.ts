/** Integrity check of a point. QEMU reads the layers directly, so the vault verifies their hashes in parallel. */
import { splitParts } from "../store/disk-parts.ts";
import type { VaultGuest } from "./vault-guest.ts";

const READ_BYTES = 32 * 1024 * 1024;

/** Reads the whole point. If it is damaged, it is marked and this rejects. */
export function checkPoint(guest: VaultGuest, point: number, signal: AbortSignal): Promise<void> {
  return guest.store.use(async (store) => {
    const reader = await store.openPoint(point);
    try {
      for (const [disk, { bytes }] of reader.disks.entries()) {
        for (const part of splitParts({ offset: 0, bytes }, READ_BYTES)) {
          signal.throwIfAborted();
          await reader.read(disk, part.offset, part.bytes);
        }
      }
    } finally {
      await reader.close();
    }
  });
}
