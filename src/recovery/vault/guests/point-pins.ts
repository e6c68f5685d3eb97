/** Pins in a guest's record, which protect a point from retention while a cluster reads it. Pure. */
import type { GuestRecord } from "./guest-record.ts";

/** The lifetime of a pin. An operator renews it every minute, for as long as it needs the point. */
const PINNED_MS = 60 * 60_000;
const RENEWAL_MS_MAX = 3 * 60_000;

export function listValidPins({ pinned = [] }: GuestRecord, nowMs: number): NonNullable<GuestRecord["pinned"]> {
  // A pin that lasts far longer than it can was set under a wrong clock.
  const isValid = (leftMs: number): boolean => leftMs > 0 && leftMs < 2 * PINNED_MS;
  return pinned.filter(({ until }) => isValid(Date.parse(until) - nowMs));
}

/** True if an operator still needs a point. A pin outlasts that by up to an hour. */
export const isPinRenewed = (record: GuestRecord, nowMs: number): boolean =>
  listValidPins(record, nowMs).some(({ until }) => Date.parse(until) - nowMs > PINNED_MS - RENEWAL_MS_MAX);

/** Adds or renews the pin of a point, and drops expired pins. */
export function withPin(record: GuestRecord, id: string, nowMs: number): GuestRecord {
  const until = new Date(nowMs + PINNED_MS).toISOString();
  return { ...record, pinned: [...listValidPins(record, nowMs).filter((pin) => pin.id !== id), { id, until }] };
}
