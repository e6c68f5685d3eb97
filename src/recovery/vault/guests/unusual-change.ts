/**
 * Detects a guest that writes far more incompressible data than usual, as it does while ransomware encrypts its files. Pure.
 *
 * Uncompressed bytes are summed over windows of ten minutes, and compared with the guest's average of about a day. The
 * average also learns from unusual windows, so a new workload stops being reported after some hours.
 */
import { elapsedSince } from "../../../lib/elapsed.ts";

export type ChangeRecord = {
  /** Times are milliseconds since 1970, by the vault's clock. */
  readonly windowFromMs: number;
  readonly windowBytes: number;
  readonly previousFromMs: number;
  readonly usualBytesPerMs: number;
  /** The period that the average covers, up to a day. */
  readonly learntMs: number;
  readonly unusual?: UnusualChange | undefined;
};

/** `sinceMs` is early rather than late: the change may have begun in the window before the one that showed it. */
export type UnusualChange = { readonly sinceMs: number; readonly seenAtMs: number };

const WINDOW_MS = 600_000;
const DAY_MS = 86_400_000;
const LEARNT_MS_MIN = 3_600_000;
const UNUSUAL_FACTOR = 10;
/** Fewer bytes than this in one window are never unusual. An update of packages stays below it. */
const UNUSUAL_BYTES_MIN = 1024 ** 3;

/** Adds the incompressible bytes of a point that was just committed. */
export function updateChangeRate(before: ChangeRecord | undefined, bytes: number, nowMs: number): ChangeRecord {
  if (before === undefined || nowMs < before.windowFromMs) {
    return { usualBytesPerMs: 0, learntMs: 0, ...before, windowFromMs: nowMs, windowBytes: 0, previousFromMs: nowMs };
  }
  const { windowFromMs, previousFromMs, usualBytesPerMs } = before;
  const [windowBytes, spanMs] = [before.windowBytes + bytes, nowMs - windowFromMs];
  const limit = Math.max(UNUSUAL_BYTES_MIN, UNUSUAL_FACTOR * usualBytesPerMs * Math.max(WINDOW_MS, spanMs));
  const known = findUnusualChange(before, nowMs);
  const isUnusual = before.learntMs >= LEARNT_MS_MIN && windowBytes > limit;
  const unusual = isUnusual ? { sinceMs: known?.sinceMs ?? previousFromMs, seenAtMs: nowMs } : known;
  if (spanMs < WINDOW_MS) {
    return { ...before, windowBytes, unusual };
  }
  const learntMs = Math.min(DAY_MS, before.learntMs + spanMs);
  const weight = Math.min(1, spanMs / learntMs);
  return {
    windowFromMs: nowMs,
    windowBytes: 0,
    previousFromMs: windowFromMs,
    usualBytesPerMs: usualBytesPerMs + weight * (windowBytes / spanMs - usualBytesPerMs),
    learntMs,
    unusual,
  };
}

/** An unusual change is reported until a day after it was last seen. */
export const findUnusualChange = (record: ChangeRecord | undefined, nowMs: number): UnusualChange | undefined =>
  record?.unusual !== undefined && elapsedSince(record.unusual.seenAtMs, nowMs) < DAY_MS ? record.unusual : undefined;

/** Describes the change, and names the newest point before it. `points` are ordered newest first. */
export function formatUnusualChange(
  { sinceMs }: UnusualChange,
  points: readonly { readonly number: number; readonly at: string; readonly keptAt: string }[],
): string {
  const before = points.find(({ keptAt }) => Date.parse(keptAt) <= sinceMs);
  const last =
    before === undefined ? "no point is older" : `the last point before that is ${before.number} of ${before.at}`;
  return `has written far more incompressible data than usual since ${new Date(sinceMs).toISOString()}, as ransomware does; ${last}`;
}
