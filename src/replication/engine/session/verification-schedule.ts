/**
 * Verification schedule: one slot per period for each guest, at an offset hashed from its name, so that a node's guests
 * do not all start at once, whenever their engines started.
 */
import { createHash } from "node:crypto";
import { parseDuration } from "../../../lib/duration.ts";

/** These are times of the wall clock, because they must hold across restarts of engines and hosts. */
export type VerifiedSince = {
  /** When the last verification ended, or, where there was none, since when the schedule is known. */
  readonly lastAtMs: number;
  readonly nowMs: number;
};

/** `every` is a duration such as 24h; undefined: there is no schedule. */
export function isVerificationDue(guest: string, every: string | undefined, since: VerifiedSince): boolean {
  const everyMs = parseDuration(every ?? "") ?? 0;
  if (everyMs <= 0) {
    return false;
  }
  return since.lastAtMs < latestSlotMs(guest, everyMs, since.nowMs);
}

/** The guest's latest slot before `nowMs`. */
export function latestSlotMs(guest: string, everyMs: number, nowMs: number): number {
  const shareOfPeriod = createHash("sha256").update(guest).digest().readUInt32BE(0) / 2 ** 32;
  const shiftMs = Math.floor(shareOfPeriod * everyMs);
  return Math.floor((nowMs - shiftMs) / everyMs) * everyMs + shiftMs;
}
