/**
 * Verification schedule: one slot per period for each guest, at an offset hashed from its name, so that a node's guests
 * do not all start at once, whenever their engines started.
 *
 * A guest that was not protected at its slot catches up at one of several later slots with the same offset. Catching up
 * as soon as possible would make all guests start together after an outage.
 */
import { createHash } from "node:crypto";
import { parseDuration } from "../../../lib/duration.ts";
import type { CheckpointLimits } from "../../core/assignment.ts";

const DEFAULT_PERIOD = "7d";
/** A prime, so that the slots drift through the day, and reach a guest that runs only at certain hours. */
const CATCH_UP_SLOTS = 41;

/** These are times of the wall clock, because they must hold across restarts of engines and hosts. */
export type VerifiedSince = {
  /** When the last verification ended, or, where there was none, since when the schedule is known. */
  readonly lastAtMs: number;
  /** Since when the replicas have been in sync without interruption. */
  readonly inSyncSinceMs: number;
  readonly nowMs: number;
};

/** The period of the schedule, such as 24h; undefined if it is turned off. */
export function decideVerificationPeriod({
  verifyEvery = DEFAULT_PERIOD,
  verifyOnSchedule = true,
}: Pick<CheckpointLimits, "verifyEvery" | "verifyOnSchedule">): string | undefined {
  return verifyOnSchedule ? verifyEvery : undefined;
}

/** `every` is a duration such as 24h; undefined: there is no schedule. */
export function isVerificationDue(guest: string, every: string | undefined, since: VerifiedSince): boolean {
  const everyMs = parseDuration(every ?? "") ?? 0;
  if (everyMs <= 0) {
    return false;
  }
  const slotMs = latestSlotMs(guest, everyMs, since.nowMs);
  const catchUpMs = since.nowMs - ((since.nowMs - slotMs) % (everyMs / CATCH_UP_SLOTS));
  return since.lastAtMs < slotMs && since.inSyncSinceMs < catchUpMs;
}

/** The guest's latest slot before `nowMs`. */
export function latestSlotMs(guest: string, everyMs: number, nowMs: number): number {
  const shareOfPeriod = createHash("sha256").update(guest).digest().readUInt32BE(0) / 2 ** 32;
  const shiftMs = Math.floor(shareOfPeriod * everyMs);
  return Math.floor((nowMs - shiftMs) / everyMs) * everyMs + shiftMs;
}
