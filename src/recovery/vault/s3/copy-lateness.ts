/** Decides whether a VM's copy in the S3 store is overdue. Pure. */
import type { StoredPoint } from "../store/stored-point.ts";
import { LOCKED_POINT_WAIT_MS } from "./copy-plan.ts";
import type { CopiedPoint } from "./copy-record.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** Renewal begins when half of the lock has passed. */
const RENEWAL_DEADLINE_FRACTION = 3 / 4;

export function isCopyLate(
  points: readonly Pick<StoredPoint, "number" | "keptAt" | "lockedUntil">[],
  newest: Pick<CopiedPoint, "number" | "copiedAt" | "lockedUntil"> | null,
  everyMs: number,
  nowMs: number,
): boolean {
  const hasLocked = points.some(({ lockedUntil }) => lockedUntil !== undefined);
  const hasLatePoint = points.some(({ number, keptAt: committedAt, lockedUntil }) => {
    const waitMs = hasLocked && lockedUntil === undefined ? LOCKED_POINT_WAIT_MS : 0;
    return number > (newest?.number ?? 0) && elapsedSince(Date.parse(committedAt), nowMs) > 2 * everyMs + waitMs;
  });
  if (hasLatePoint || newest === null) {
    return hasLatePoint;
  }
  const copiedAtMs = Date.parse(newest.copiedAt);
  return (
    nowMs - copiedAtMs >
    Math.max(2 * everyMs, RENEWAL_DEADLINE_FRACTION * (Date.parse(newest.lockedUntil) - copiedAtMs))
  );
}
