/**
 * Verification schedule: one slot per period for each guest, at an offset hashed from its name, so that a node's guests
 * do not all start at once, whenever their engines started.
 *
 * A guest that was not protected at its slot catches up at one of several later slots with the same offset. Catching up
 * as soon as possible would make all guests start together after an outage.
 *
 * With a daily window, a guest waits after its slot for the next window. One that misses every window for a whole period, for
 * example because it is off at night, catches up at any time, or it would never be verified.
 */
import { createHash } from "node:crypto";
import { countOpenMinutes, type DailyWindow } from "../../../lib/daily-window.ts";
import { parseDuration } from "../../../lib/duration.ts";
import type { CheckpointLimits, EngineConfig } from "../../core/assignment.ts";

const DEFAULT_PERIOD = "7d";
/** A prime, so that the slots drift through the day, and reach a guest that runs only at certain hours. */
const CATCH_UP_SLOTS = 41;
const MINUTE_MS = 60_000;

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

/** The node's window does not apply to a guest with its own period, which may be shorter than a day. */
export const decideVerificationWindow = ({
  checkpoint,
  verifyWindow,
}: Pick<EngineConfig, "checkpoint" | "verifyWindow">): DailyWindow | undefined =>
  checkpoint.verifyEvery === undefined ? verifyWindow : undefined;

/** `every` is a duration such as 24h; undefined: there is no schedule. */
export function isVerificationDue(
  guest: string,
  every: string | undefined,
  since: VerifiedSince,
  window?: DailyWindow,
): boolean {
  const everyMs = parseDuration(every ?? "") ?? 0;
  if (everyMs <= 0) {
    return false;
  }
  const slotMs = latestSlotMs(guest, everyMs, since.nowMs);
  if (window !== undefined && since.lastAtMs >= slotMs - everyMs) {
    return (
      since.lastAtMs < slotMs && hasTurnInWindow(guest, window, Math.max(slotMs, since.inSyncSinceMs), since.nowMs)
    );
  }
  const catchUpMs = since.nowMs - ((since.nowMs - slotMs) % (everyMs / CATCH_UP_SLOTS));
  return since.lastAtMs < slotMs && since.inSyncSinceMs < catchUpMs;
}

/** True from the guest's turn until the window closes, if it was ready by then. */
function hasTurnInWindow(guest: string, window: DailyWindow, readyAtMs: number, nowMs: number): boolean {
  // In the first half, to leave time to finish.
  const turnMinute = Math.floor((hashToShare(`window ${guest}`) * window.lengthMinutes) / 2);
  const minutesSinceTurn = (countOpenMinutes(window, nowMs) ?? -1) - turnMinute;
  return minutesSinceTurn >= 0 && readyAtMs < (Math.floor(nowMs / MINUTE_MS) - minutesSinceTurn) * MINUTE_MS;
}

const hashToShare = (text: string): number => createHash("sha256").update(text).digest().readUInt32BE(0) / 2 ** 32;

/** The guest's latest slot before `nowMs`. */
export function latestSlotMs(guest: string, everyMs: number, nowMs: number): number {
  const shiftMs = Math.floor(hashToShare(guest) * everyMs);
  return Math.floor((nowMs - shiftMs) / everyMs) * everyMs + shiftMs;
}
