/**
 * Encodes a courier's report for the GuestPair status.
 *
 * The report relays values from a remote vault. If the API server rejected one of them, the operator would lose the
 * guest's entire status, so each is sanitized here.
 */
import type { GuestPairStatus } from "../../../api/guest-pair.ts";
import { LISTED_POINTS_MAX, type ListedPoint, RECOVERY_MESSAGE_LENGTH_MAX } from "../../../api/recovery-schemas.ts";
import type { CourierReport, PointSummary } from "../../../replication/core/journal/recovery-spec.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { SideSnapshots } from "../../../api/snapshot-schemas.ts";
import type { VaultSnapshots } from "../wire/vault-wire.ts";
import { isSnapshotName } from "../../../lib/snapshot-names.ts";

type CourierStatus = NonNullable<NonNullable<GuestPairStatus["sides"]>[number]["courier"]>;

export type CourierContext = {
  /** Undefined while disaster recovery is disabled. */
  readonly objectiveSeconds: number | undefined;
  /** Whether the engine's write log is full. */
  readonly isLogFull: boolean;
  readonly previous: CourierStatus | undefined;
};

export function encodeCourierStatus(report: CourierReport, context: CourierContext): CourierStatus {
  const { state, ageSeconds, backlogBytes, neededMiBPerSecond } = report;
  const fresh = isFresh(report, context);
  const problem = findProblem(report, fresh === false && context.isLogFull);
  return {
    state,
    ...omitUndefined({ fresh }),
    ...(ageSeconds === null ? {} : { ageSeconds: encodeCount(ageSeconds) }),
    backlogBytes: encodeCount(backlogBytes),
    ...omitUndefined({ trouble: problem }),
    ...encodeFailed("notFrozen", report),
    ...encodeFailed("notTogether", report),
    ...encodeVaultHealth(report),
    ...(neededMiBPerSecond === undefined ? {} : { neededMiBPerSecond: Math.max(0, neededMiBPerSecond) }),
    points: report.points.slice(0, LISTED_POINTS_MAX).flatMap(encodePoint),
  };
}

/**
 * On a slow link each point briefly meets the RPO. That does not end the violation, or the status would be written
 * twice per point.
 */
function isFresh(
  { ageSeconds, neededMiBPerSecond }: CourierReport,
  { objectiveSeconds, previous }: CourierContext,
): boolean | undefined {
  if (ageSeconds === null || objectiveSeconds === undefined) {
    return undefined;
  }
  const isStillLate = previous?.fresh === false && neededMiBPerSecond !== undefined;
  return ageSeconds <= objectiveSeconds && !isStillLate;
}

function findProblem({ trouble: problem }: CourierReport, isLogFull: boolean): CourierStatus["trouble"] {
  if (problem !== undefined) {
    return { reason: problem.reason, message: problem.message.slice(0, RECOVERY_MESSAGE_LENGTH_MAX) };
  }
  const message = "the node has no disk space to buffer unsent writes, so the VM's disks are read instead";
  return isLogFull ? { reason: "LogFull", message } : undefined;
}

/** Encodes why a requested freeze or group snapshot failed. */
function encodeFailed<Field extends "notFrozen" | "notTogether">(
  field: Field,
  report: CourierReport,
): Pick<CourierStatus, Field> | object {
  const at = encodeTime(report[field]?.at);
  const message = report[field]?.message.slice(0, RECOVERY_MESSAGE_LENGTH_MAX) ?? "";
  return at === undefined || message === "" ? {} : { [field]: { at, message } };
}

/** Omits a point whose time is invalid. */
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
      ...omitUndefined({ lockedUntil: lockTime, test: tested }),
    },
  ];
}

export function encodeSnapshotList({ snapshots, nowMs }: VaultSnapshots): Pick<SideSnapshots, "listedAt" | "items"> {
  const items = snapshots.flatMap(({ name, point, at: given, kind, damaged }) => {
    const at = encodeTime(given);
    return at === undefined || !isSnapshotName(name)
      ? []
      : [{ name, point: encodeCount(point), at, kind, ...(damaged ? { damaged } : {}) }];
  });
  return { listedAt: encodeTime(new Date(nowMs).toJSON()), items };
}

function encodeTest(test: PointSummary["test"]): ListedPoint["test"] {
  const at = encodeTime(test?.at);
  return test === undefined || at === undefined
    ? undefined
    : { at, passed: test.passed, message: test.message.slice(0, RECOVERY_MESSAGE_LENGTH_MAX) };
}

function encodeVaultHealth(report: CourierReport): Pick<CourierStatus, "lastTest" | "fullInDays"> {
  const lastTest = encodeTest(report.lastTest);
  return {
    ...omitUndefined({ lastTest }),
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
