/**
 * Planned stops. A stopped VM's points are not late if the newest one has its last writes. Its site has to keep confirming the stop,
 * because the VM may be started while the vault is unreachable. The power cycle tells this stop from a later one.
 */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { VaultGuest } from "./vault-guest.ts";

/** Agents confirm a stop every 30 s. */
const VALID_MS = 180_000;

const confirmedAtMs = new WeakMap<VaultGuest, number>();

const isRecent = (guest: VaultGuest): boolean => monotonicMs() - (confirmedAtMs.get(guest) ?? -Infinity) < VALID_MS;

export function isStoppedAsPlanned(guest: VaultGuest): boolean {
  const { finalPoint } = guest.record;
  return isRecent(guest) && finalPoint?.cycle !== undefined && finalPoint.id === guest.points[0]?.id;
}

export async function recordFinalPoint(guest: VaultGuest, id: string): Promise<void> {
  await guest.updateRecord((record) => ({ ...record, finalPoint: { id } }));
  confirmedAtMs.set(guest, monotonicMs());
}

export async function confirmStop(guest: VaultGuest, cycle: number): Promise<void> {
  await guest.updateRecord((record) => {
    const { finalPoint } = record;
    const isFirst = finalPoint !== undefined && finalPoint.cycle === undefined && isRecent(guest);
    return isFirst ? { ...record, finalPoint: { ...finalPoint, cycle } } : record;
  });
  if (guest.record.finalPoint?.cycle === cycle) {
    confirmedAtMs.set(guest, monotonicMs());
  }
}
