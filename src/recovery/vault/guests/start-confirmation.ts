/**
 * Guard against a vault that was restored from a backup. Its record of a failover may have been ended by a failback that it has
 * forgotten, so acting on it could stop a healthy VM. Such a start is pending until an administrator confirms or ends it. Meanwhile
 * the vault refuses to name the VM's location: as without a vault, a running VM continues and a paused one stays paused.
 *
 * There are two signs of a restore: the record is in a copy of its file, or a site reports that it was released from the start. The
 * second one also reveals a volume snapshot, which preserves the identity of files.
 */
import type { StartRef } from "../../../replication/core/journal/recovery-spec.ts";
import { type GuestRecord, isStartUnconfirmed, withStartConfirmation } from "./guest-record.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { VaultRefusal } from "./vault-refusal.ts";

type Guest = Pick<VaultGuest, "label" | "record">;

/** Undefined unless the start is pending. */
export function explainPendingStart({ label, record }: Guest): string | undefined {
  const name = `${record.site}:${label}`;
  return isStartUnconfirmed(record)
    ? `the vault may have been restored from a backup, so its record of the failover of ${label} may be outdated: if the VM is ` +
        `back at ${record.site}, run \`twinrun vault stop ${name} --give-back\` at the vault, ` +
        `otherwise \`twinrun vault confirm ${name}\``
    : undefined;
}

export function assertStartNotPending(guest: Guest): void {
  const message = explainPendingStart(guest);
  if (message !== undefined) {
    throw new VaultRefusal("NotAllowed", message);
  }
}

/**
 * Checks a site's report that it was released from a start. A start since `openedAtMs` is never in doubt, because a restore
 * restarts the vault, and a site can mistake a late response for a release.
 */
export async function checkReleasedStart(guest: VaultGuest, released: StartRef, openedAtMs: number): Promise<void> {
  const isOutdated = ({ start }: GuestRecord): boolean =>
    start !== null &&
    start.confirmation === undefined &&
    start.generation <= released.generation &&
    Date.parse(start.at) <= Math.min(Date.parse(released.at), openedAtMs);
  if (isOutdated(guest.record)) {
    await guest.updateRecord((record) => (isOutdated(record) ? withStartConfirmation(record, "Pending") : record));
    logPendingStart(guest);
  }
}

export function logPendingStart(guest: VaultGuest): void {
  const message = explainPendingStart(guest);
  if (message !== undefined) {
    guest.log.error({}, message);
  }
}
