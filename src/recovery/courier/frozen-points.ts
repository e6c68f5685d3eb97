/**
 * Schedules application-consistent points. Pure. One per hour is enough for backups, and the guest cannot write while
 * its file systems are frozen.
 */
import type { PointKind, PointSummary } from "../../replication/core/journal/recovery-spec.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type FrozenPointView = {
  readonly consistency: PointKind;
  readonly objectiveSeconds: number;
  /** The points as the vault last listed them. */
  readonly points: readonly PointSummary[];
  /** The time since the last attempt to freeze; Infinity if this courier has made none. */
  readonly sinceAttemptMs: number;
  /** The wall clock; milliseconds since 1970. */
  readonly nowMs: number;
};

const INTERVAL_MS = 3_600_000;
/** The time between attempts to freeze, so that a guest without an agent is not asked at every point. */
const RETRY_MS = 600_000;
/** Limits the wait for a freeze, so that it does not make the point late. */
const TIMEOUT_MS_MAX = 10_000;
const TIMEOUT_RPO_FRACTION = 1 / 3;
/** A long RPO allows more, up to the time that the guest agent gives VSS on Windows. */
export const VSS_TIMEOUT_MS = 60_000;
const VSS_RPO_FRACTION = 1 / 6;

/** For how long the next point may wait for the guest to be frozen; undefined when it needs no frozen file systems. */
export function decideFreezeTimeoutMs(view: FrozenPointView): number | undefined {
  const { consistency, objectiveSeconds, points, sinceAttemptMs, nowMs } = view;
  const newest = points.find(({ kind }) => kind === "Application");
  const isDue = newest === undefined || elapsedSince(Date.parse(newest.at), nowMs) >= INTERVAL_MS;
  return consistency === "Application" && isDue && sinceAttemptMs >= RETRY_MS
    ? Math.max(
        Math.min(TIMEOUT_MS_MAX, objectiveSeconds * 1000 * TIMEOUT_RPO_FRACTION),
        Math.min(VSS_TIMEOUT_MS, objectiveSeconds * 1000 * VSS_RPO_FRACTION),
      )
    : undefined;
}

/** For how long a point may wait for those of the other guests in its group. */
export const decideGroupTimeoutMs = (objectiveSeconds: number): number =>
  Math.min(TIMEOUT_MS_MAX / 2, objectiveSeconds * 1000 * TIMEOUT_RPO_FRACTION);
