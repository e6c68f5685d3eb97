/** Server side of a site's snapshot and restore requests (recovery/core/wire/vault-wire.ts). Throws a {@link VaultRefusal}. */
import { GRANT_LIFETIME_MS, type RestoreTerms } from "../../../api/restore-grant.ts";
import { isPointNumber } from "../../../lib/snapshot-names.ts";
import type { RestorePoint, SnapshotChange, VaultSnapshots, ToVault } from "../../core/wire/vault-wire.ts";
import { confirmStop } from "../guests/planned-stop.ts";
import { assertIntact } from "../guests/point-selection.ts";
import { addGrant, evaluateGrant, isPointGranted, type RestoreSettings } from "../guests/restore-access.ts";
import { applySnapshotChange, listPointNames } from "../guests/snapshot-records.ts";
import type { VaultGuest } from "../guests/vault-guest.ts";
import { VaultRefusal } from "../guests/vault-refusal.ts";

export type SiteSnapshotRequest = Extract<ToVault, { readonly tag: "snapshotsWanted" | "restoreWanted" }>;
type RestoreRequest = Extract<ToVault, { readonly tag: "restoreWanted" }>;

export async function serveSnapshotRequest(
  guest: VaultGuest,
  request: SiteSnapshotRequest,
  settings: RestoreSettings,
): Promise<VaultSnapshots | RestorePoint> {
  if (request.name !== guest.name) {
    throw new VaultRefusal("NotFound", `there is no VM ${request.name} with the uid ${request.guest}`);
  }
  if (request.tag === "restoreWanted") {
    return openRestorePoint(guest, request, settings);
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
  const mayRestore = (settings.restoreKeys ?? []).length > 0;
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

async function openRestorePoint(
  guest: VaultGuest,
  { target, grant }: RestoreRequest,
  settings: RestoreSettings,
): Promise<RestorePoint> {
  const { record, points } = guest;
  assertAtSite(guest);
  const point = points.find(
    ({ id, number }) => String(number) === target || listPointNames(record, id).some(({ name }) => name === target),
  );
  if (point === undefined) {
    const kind = isPointNumber(target) ? "recovery point" : "snapshot";
    throw new VaultRefusal("NotFound", `${guest.name} has no ${kind} ${target}: choose another`);
  }
  const { id, number, at, disks } = point;
  const nowMs = Date.now();
  const terms = evaluateGrant(record, settings, { point: number, grant, nowMs });
  // A courier may still present the expired predecessor of a stored grant.
  if (typeof terms === "string" && !isPointGranted(record, settings, number, nowMs)) {
    throw new VaultRefusal("NotAllowed", `site ${record.site} may not read point ${number}, because ${terms}`);
  }
  assertIntact(guest, number, "restore another point");
  const restore = { id, number, at: new Date(nowMs).toISOString() };
  const valid = typeof terms === "string" ? undefined : terms;
  await guest.updateRecord((before) => ({ ...(valid ? addGrant(before, settings, valid, nowMs) : before), restore }));
  guest.log.warn({ point: number, by: valid?.by }, "the site reads a recovery point, to restore the VM");
  await (valid && recordGrant(guest, valid, nowMs));
  return { tag: "restorePoint", number, id, at, disks };
}

/** Both agents present a grant, and each of its renewals. */
async function recordGrant({ history }: VaultGuest, { point, by }: RestoreTerms, nowMs: number): Promise<void> {
  const isKnown = history.events.some(
    (event) =>
      event.tag === "restoreGranted" &&
      event.point === point &&
      event.by === by &&
      nowMs - Date.parse(event.at) < GRANT_LIFETIME_MS,
  );
  if (!isKnown) {
    await history.add({ tag: "restoreGranted", at: new Date(nowMs).toISOString(), by, point });
  }
}
