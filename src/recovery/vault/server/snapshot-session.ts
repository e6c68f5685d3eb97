/** Server side of a site's snapshot and restore requests (recovery/core/wire/vault-wire.ts). Throws a {@link VaultRefusal}. */
import { isPointNumber } from "../../../lib/snapshot-names.ts";
import type { RestorePoint, SnapshotChange, VaultSnapshots, ToVault } from "../../core/wire/vault-wire.ts";
import { confirmStop } from "../guests/planned-stop.ts";
import { assertIntact } from "../guests/point-selection.ts";
import { applySnapshotChange, listPointNames } from "../guests/snapshot-records.ts";
import type { VaultGuest } from "../guests/vault-guest.ts";
import { VaultRefusal } from "../guests/vault-refusal.ts";

export type SiteSnapshotRequest = Extract<ToVault, { readonly tag: "snapshotsWanted" | "restoreWanted" }>;

export async function serveSnapshotRequest(
  guest: VaultGuest,
  request: SiteSnapshotRequest,
  mayRestore: boolean,
): Promise<VaultSnapshots | RestorePoint> {
  if (request.name !== guest.name) {
    throw new VaultRefusal("NotFound", `there is no VM ${request.name} with the uid ${request.guest}`);
  }
  if (request.tag === "restoreWanted") {
    return grantRestore(guest, request.target, mayRestore);
  }
  if (request.change !== undefined) {
    await changeSnapshots(guest, request.change);
  }
  if (request.stoppedIn !== undefined) {
    await confirmStop(guest, request.stoppedIn);
  }
  const { record, points } = guest;
  const snapshots = points.flatMap(({ id, number, at, kind, damage }) =>
    listPointNames(record, id).map(({ name, task }) => ({
      name,
      task,
      point: number,
      at,
      kind,
      damaged: damage !== undefined,
    })),
  );
  return { tag: "snapshots", snapshots, disks: points[0]?.disks ?? [], mayRestore, nowMs: Date.now() };
}

function assertAtSite(guest: VaultGuest): void {
  if (guest.findLocation() !== null) {
    throw new VaultRefusal("NotAllowed", `${guest.name} was started at another site: fail it back first`);
  }
}

async function changeSnapshots(guest: VaultGuest, change: SnapshotChange): Promise<void> {
  assertAtSite(guest);
  await guest.updateRecord((record) => applySnapshotChange(record, guest.points, change, Date.now()));
  if (change.point !== undefined) {
    const message = change.tag === "add" ? "the site has taken a snapshot" : "the site has deleted a snapshot";
    guest.log.info({ snapshot: change.name, point: change.point }, message);
  }
}

async function grantRestore(guest: VaultGuest, target: string, mayRestore: boolean): Promise<RestorePoint> {
  const { record, points } = guest;
  if (!mayRestore) {
    const message = `site ${record.site} may not read its recovery points: set sites.${record.site}.restore to true in the vault's configuration`;
    throw new VaultRefusal("NotAllowed", message);
  }
  assertAtSite(guest);
  const point = points.find(
    ({ id, number }) => String(number) === target || listPointNames(record, id).some(({ name }) => name === target),
  );
  if (point === undefined) {
    const kind = isPointNumber(target) ? "recovery point" : "snapshot";
    throw new VaultRefusal("NotFound", `${guest.name} has no ${kind} ${target}: choose another`);
  }
  const { id, number, at, disks } = point;
  assertIntact(guest, number, "restore another point");
  await guest.updateRecord((before) => ({ ...before, restore: { id, number, at: new Date().toISOString() } }));
  guest.log.warn({ point: number }, "the site reads a recovery point, to restore the VM");
  return { tag: "restorePoint", number, id, at, disks };
}
