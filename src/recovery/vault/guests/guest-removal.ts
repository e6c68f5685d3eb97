/** Removal of a VM from a running vault: what prevents it, and the deletion of its directory. */
import { randomUUID } from "node:crypto";
import { glob, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { formatAge } from "../../../lib/age.ts";
import { syncPath } from "../../../platform/linux/atomic-file.ts";
import { isPinRenewed } from "./point-pins.ts";
import { findRestorePoint, listPointNames } from "./snapshot-records.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { VaultRefusal } from "./vault-refusal.ts";

/** The activity of the vault's other parts. */
type GuestUse = { readonly isRunning: boolean; readonly isRead: boolean };

/** DR senders and agents retry within this time. */
const CONTACT_MS = 60_000;
/** A vault loads no directory whose name begins with a dot. */
const REMOVED_PREFIX = ".removed-";

/** Throws a {@link VaultRefusal} while the VM's points are in use. No flag overrides this. */
export function assertGuestUnused(guest: VaultGuest, { isRunning, isRead }: GuestUse, nowMs: number): void {
  const { label, record, store, memory } = guest;
  const refuse = (message: string): never => {
    throw new VaultRefusal("NotAllowed", `${label} ${message}`);
  };
  if (guest.isConnected || nowMs - guest.lastSeenAtMs < CONTACT_MS) {
    refuse(
      `is still replicated by ${record.site}: delete the VM there or disable its disaster recovery, and wait a minute`,
    );
  }
  if (isRunning || guest.isChangingRun) {
    refuse("is running here: stop it first");
  }
  if (isPinRenewed(record, nowMs)) {
    refuse("is being recovered or tested in a cluster: try again a few minutes after that has finished");
  }
  if (isRead || store.isInUse || memory.store.isInUse) {
    refuse("is being read by a test, export, verification, restore or S3 copy: try again when that has finished");
  }
}

/** The reasons to retain a VM that an administrator may override. */
export function listRemovalHolds(guest: VaultGuest, runsCount: number, nowMs: number): readonly string[] {
  const { record, points, failbackPolledAtMs } = guest;
  const { site, start } = record;
  const locks = points.flatMap(({ lockedUntil = "" }) =>
    Date.parse(lockedUntil) > nowMs ? [Date.parse(lockedUntil)] : [],
  );
  const snapshots = points.flatMap(({ id }) => listPointNames(record, id).map(({ name }) => name));
  return [
    nowMs - failbackPolledAtMs < CONTACT_MS && `${site} still has the VM`,
    locks.length > 0 && `points are locked for another ${formatAge(Math.max(...locks) - nowMs)}`,
    snapshots.length > 0 && `it has the snapshots ${snapshots.join(", ")}`,
    findRestorePoint(record, nowMs) !== undefined && "a recent restore may still need its point",
    start !== null && `it was failed over, and without this record it cannot fail back, nor be stopped at ${site}`,
    runsCount > 0 && "its runs may be the only copy of what it wrote here",
  ].filter((hold) => hold !== false);
}

/** Once this resolves, the VM is gone also after a crash. Its space is freed by {@link purgeRemovedGuests}. */
export async function discardGuestDirectory(guest: VaultGuest): Promise<void> {
  await Promise.all([guest.store.retire(), guest.memory.store.retire()]);
  await guest.close().catch(() => undefined); // Its history need not be saved, and the volume may be full.
  const siteDirectory = dirname(guest.directory);
  await rename(guest.directory, join(siteDirectory, REMOVED_PREFIX + randomUUID()));
  await syncPath(siteDirectory);
}

export async function purgeRemovedGuests(vaultDirectory: string): Promise<void> {
  for await (const path of glob(`*/${REMOVED_PREFIX}*`, { cwd: vaultDirectory })) {
    await rm(join(vaultDirectory, path), { recursive: true, force: true });
  }
}
