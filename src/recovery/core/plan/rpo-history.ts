/**
 * RPO compliance history of a guest. The status stores only the violations (`lapses`), so it is written only when one
 * starts or ends, and any operator instance can continue it.
 *
 * Unobserved time is not a success. If the latest point is much later than the last known one, no operator was running,
 * and the gap is recorded as NotObserved, which counts neither way.
 */
import { type DisasterRecoveryStatus, type RpoViolation, RPO_VIOLATIONS_MAX } from "../../../api/recovery-schemas.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { isFromFuture } from "../../../lib/elapsed.ts";

export type RpoHistory = Pick<DisasterRecoveryStatus, "countedSince" | "lapses">;

export type RpoObservation = {
  /** Whether the condition RecoveryPointFresh is True. */
  readonly isFresh: boolean;
  readonly reason: string;
  readonly newestPoint: string | undefined;
  readonly objectiveSeconds: number;
  readonly nowMs: number;
};

/** Reports come about once a minute, and rarely later than after a few. */
const UNOBSERVED_MS = 600_000;
/** Periods in which the age of the points is unknown, or the guest ran elsewhere. */
const UNCOUNTED: readonly string[] = ["NotRunning", "NotReported", "NotObserved", "Superseded"];

const isCounted = ({ reason }: Pick<RpoViolation, "reason">): boolean => !UNCOUNTED.includes(reason);

export function updateRpoHistory(
  previous: DisasterRecoveryStatus | undefined,
  observation: RpoObservation,
): RpoHistory {
  const now = encodeTime(observation.nowMs);
  if (previous?.countedSince === undefined || isFromFuture(Date.parse(previous.countedSince), observation.nowMs)) {
    return observation.isFresh ? { countedSince: now } : {};
  }
  const { countedSince, lapses = [] } = previous;
  const all = observation.isFresh
    ? endViolation(previous, observation, now)
    : continueViolation(lapses, observation.reason, now);
  const [retained, dropped] = [all.slice(0, RPO_VIOLATIONS_MAX), all[RPO_VIOLATIONS_MAX]];
  return { countedSince: dropped?.until ?? countedSince, ...(retained.length === 0 ? {} : { lapses: [...retained] }) };
}

function endViolation(
  { lapses = [], newestPoint: known }: DisasterRecoveryStatus,
  { newestPoint, objectiveSeconds }: RpoObservation,
  now: string,
): readonly RpoViolation[] {
  const [latest, ...earlier] = lapses;
  if (latest !== undefined && latest.until === undefined) {
    return [{ ...latest, until: now }, ...earlier];
  }
  const unseenMs = Date.parse(newestPoint ?? "") - Date.parse(known ?? "");
  return known !== undefined &&
    newestPoint !== undefined &&
    unseenMs > Math.max(UNOBSERVED_MS, 3_000 * objectiveSeconds)
    ? [{ from: known, until: newestPoint, reason: "NotObserved" }, ...lapses]
    : lapses;
}

/** The reason may become known after the violation starts. Counted and uncounted time get separate entries. */
function continueViolation(violations: readonly RpoViolation[], reason: string, now: string): readonly RpoViolation[] {
  const [latest, ...earlier] = violations;
  if (latest === undefined || latest.until !== undefined) {
    return [{ from: now, reason }, ...violations];
  }
  if (isCounted(latest) !== isCounted({ reason })) {
    return [{ from: now, reason }, { ...latest, until: now }, ...earlier];
  }
  return latest.reason === "Late" ? [{ ...latest, reason }, ...earlier] : violations;
}

export type RpoSummary = {
  /** The start of the available data within the requested period. */
  readonly sinceMs: number;
  readonly metMs: number;
  readonly missedMs: number;
  readonly unknownMs: number;
  readonly missedCount: number;
  /** The maximum age of the latest point during a violation; undefined if there was none. */
  readonly worstAgeSeconds: number | undefined;
};

/** Undefined for a guest that never had a point. */
export function summarizeRpo(
  { countedSince, lapses = [], objectiveSeconds }: DisasterRecoveryStatus,
  { fromMs, nowMs }: { readonly fromMs: number; readonly nowMs: number },
): RpoSummary | undefined {
  if (countedSince === undefined) {
    return undefined;
  }
  const sinceMs = Math.max(fromMs, Date.parse(countedSince));
  const spans = lapses.flatMap((violation) => {
    const [beginMs, endMs] = [
      Date.parse(violation.from),
      violation.until === undefined ? nowMs : Date.parse(violation.until),
    ];
    const overlapMs = Math.min(endMs, nowMs) - Math.max(beginMs, sinceMs);
    return overlapMs <= 0 ? [] : [{ isMissed: isCounted(violation), overlapMs, durationMs: endMs - beginMs }];
  });
  const missed = spans.filter(({ isMissed }) => isMissed);
  const sum = (some: typeof spans): number => some.reduce((total, { overlapMs }) => total + overlapMs, 0);
  const [missedMs, unknownMs] = [sum(missed), sum(spans.filter(({ isMissed }) => !isMissed))];
  const longestMs = Math.max(...missed.map(({ durationMs }) => durationMs));
  return {
    sinceMs,
    metMs: Math.max(0, nowMs - sinceMs - missedMs - unknownMs),
    missedMs,
    unknownMs,
    missedCount: missed.length,
    // A violation starts when the latest point's age equals the RPO.
    worstAgeSeconds: missed.length === 0 ? undefined : Math.round(longestMs / 1_000) + objectiveSeconds,
  };
}

/** A percentage with two decimals; undefined without data. */
export function computeCompliancePercent(summaries: readonly RpoSummary[]): number | undefined {
  const [metMs, missedMs] = (["metMs", "missedMs"] as const).map((part) =>
    summaries.reduce((sum, summary) => sum + summary[part], 0),
  ) as [number, number];
  // Rounded down, so that 100 means all of the time.
  return metMs + missedMs === 0 ? undefined : Math.floor((10_000 * metMs) / (metMs + missedMs)) / 100;
}
