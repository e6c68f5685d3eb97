/**
 * What an agent writes of the courier that sends a guest's recovery points from its node.
 *
 * The courier repeats what a vault at another site says. A word of it that the API server does not take would cost the whole report,
 * and with it what the operator knows of the guest; so each is checked here.
 */
import { type GuestPairStatus } from "../../../api/guest-pair.ts";
import { LISTED_POINTS_MAX, type ListedPoint, RECOVERY_SENTENCE_MAX } from "../../../api/recovery-schemas.ts";
import { type CourierReport, type PointSummary } from "../../../replication/core/journal/recovery-order.ts";

type CourierStatus = NonNullable<NonNullable<GuestPairStatus["sides"]>[number]["courier"]>;

export type CourierContext = {
  /** Undefined while nobody wants any points. */
  readonly objectiveSeconds: number | undefined;
  /** Whether the engine's log takes no more. */
  readonly isLogFull: boolean;
  readonly before: CourierStatus | undefined;
};

export function encodeCourierStatus(report: CourierReport, context: CourierContext): CourierStatus {
  const { state, ageSeconds, backlogBytes, neededMiBPerSecond } = report;
  const fresh = isFresh(report, context);
  const trouble = findTrouble(report, fresh === false && context.isLogFull);
  return {
    state,
    ...(fresh === undefined ? {} : { fresh }),
    ...(ageSeconds === null ? {} : { ageSeconds: encodeCount(ageSeconds) }),
    backlogBytes: encodeCount(backlogBytes),
    ...(trouble === undefined ? {} : { trouble }),
    ...encodeFailed("notFrozen", report),
    ...encodeFailed("notTogether", report),
    ...encodeOutlook(report),
    ...(neededMiBPerSecond === undefined ? {} : { neededMiBPerSecond: Math.max(0, neededMiBPerSecond) }),
    points: report.points.slice(0, LISTED_POINTS_MAX).flatMap(encodePoint),
  };
}

/**
 * On a line that is too slow each point is in time for a moment. That is no end of the delay, or the status would be written twice
 * for every point.
 */
function isFresh(
  { ageSeconds, neededMiBPerSecond }: CourierReport,
  { objectiveSeconds, before }: CourierContext,
): boolean | undefined {
  if (ageSeconds === null || objectiveSeconds === undefined) {
    return undefined;
  }
  const isStillLate = before?.fresh === false && neededMiBPerSecond !== undefined;
  return ageSeconds <= objectiveSeconds && !isStillLate;
}

function findTrouble({ trouble }: CourierReport, isLogFull: boolean): CourierStatus["trouble"] {
  if (trouble !== undefined) {
    return { reason: trouble.reason, message: trouble.message.slice(0, RECOVERY_SENTENCE_MAX) };
  }
  const message = "the node's disk takes no more of what is not sent yet, so the guest's disks are read instead";
  return isLogFull ? { reason: "LogFull", message } : undefined;
}

/** Encodes why a point was not frozen, or not cut together with its group, although that was wanted. */
function encodeFailed<Wish extends "notFrozen" | "notTogether">(
  wish: Wish,
  report: CourierReport,
): Pick<CourierStatus, Wish> | object {
  const at = encodeTime(report[wish]?.at);
  const message = report[wish]?.message.slice(0, RECOVERY_SENTENCE_MAX) ?? "";
  return at === undefined || message === "" ? {} : { [wish]: { at, message } };
}

/** A point without a time that can be read is left out. */
function encodePoint(point: PointSummary): readonly ListedPoint[] {
  const { number, at, kind, group, bytes, hasMemory, lockedUntil, test } = point;
  const [time, lockTime] = [at, lockedUntil].map(encodeTime);
  const tested = encodeTest(test);
  if (time === undefined) {
    return [];
  }
  return [
    {
      number: encodeCount(number),
      at: time,
      kind,
      ...(group === undefined ? {} : { group: group.name }),
      bytes: encodeCount(bytes),
      ...(hasMemory === true ? { memory: true } : {}),
      ...(lockTime === undefined ? {} : { lockedUntil: lockTime }),
      ...(tested === undefined ? {} : { test: tested }),
    },
  ];
}

function encodeTest(test: PointSummary["test"]): ListedPoint["test"] {
  const at = encodeTime(test?.at);
  return test === undefined || at === undefined
    ? undefined
    : { at, passed: test.passed, message: test.message.slice(0, RECOVERY_SENTENCE_MAX) };
}

function encodeOutlook(report: CourierReport): Pick<CourierStatus, "lastTest" | "fullInDays"> {
  const lastTest = encodeTest(report.lastTest);
  return {
    ...(lastTest === undefined ? {} : { lastTest }),
    ...(report.fullInDays === undefined ? {} : { fullInDays: encodeCount(report.fullInDays) }),
  };
}

function encodeTime(text: string | undefined): string | undefined {
  const ms = Date.parse(text ?? "");
  const year = Number.isNaN(ms) ? 0 : new Date(ms).getUTCFullYear();
  return year >= 1970 && year <= 9_999 ? new Date(ms).toISOString() : undefined;
}

const encodeCount = (value: number): number =>
  Number.isFinite(value) ? Math.min(Number.MAX_SAFE_INTEGER, Math.max(0, Math.round(value))) : 0;
