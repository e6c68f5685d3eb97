/**
 * Schedules the snapshots (cuts) for recovery points.
 *
 * A point reflects the time of its cut, but counts only once the vault has it. Its maximum age is therefore the
 * interval between two cuts plus the next point's transfer time, and that sum must fit the RPO. On a slower link points
 * are sent back to back.
 */
export type Backlog = {
  /** Bytes logged since the last cut. */
  readonly loggedBytes: number;
  /** Bytes that are in no log and must be copied from the disks. */
  readonly markedBytes: number;
  readonly isLogFilling?: boolean | undefined;
};

/** Whether the log is about to overflow, or has already missed writes. Outside a log, a write of 4 KiB costs a granule of 64 KiB. */
export const isCutUrgent = ({ markedBytes, isLogFilling = false }: Backlog): boolean => markedBytes > 0 || isLogFilling;

/** Moving averages of recent points: the time from the cut to the vault's confirmation, and the size. */
export type TransferEstimate = { readonly tookMs: number; readonly bytes: number };

/** The estimate before the first point. */
export const INITIAL_TRANSFER_ESTIMATE: TransferEstimate = { tookMs: 1_000, bytes: 4 * 1024 * 1024 };

export type CutView = {
  readonly rpoMs: number;
  /** The time since the last cut; Infinity before the first one. */
  readonly sinceCutMs: number;
  /** The age of the newest complete point; Infinity while there is none. */
  readonly ageMs: number;
  readonly backlog: Backlog;
  readonly estimate: TransferEstimate;
};

/** The fraction of the RPO to aim for. The rest is a margin for a slower vault or link. */
const RPO_TARGET_RATIO = 0.8;
/** The shortest time between cuts. A point costs the vault a layer of its store however little is in it. */
const INTERVAL_MS_MIN = 1_000;
const SMOOTHING = 0.3;

/** Milliseconds until the next cut; 0: now. */
export function decideCutWaitMs({ rpoMs, sinceCutMs, ageMs, backlog, estimate }: CutView): number {
  const tooSoonMs = Math.max(0, INTERVAL_MS_MIN - sinceCutMs);
  if (isCutUrgent(backlog)) {
    return tooSoonMs;
  }
  return Math.max(tooSoonMs, rpoMs * RPO_TARGET_RATIO - ageMs - estimateMs(estimate, backlog.loggedBytes), 0);
}

function estimateMs({ tookMs, bytes }: TransferEstimate, loggedBytes: number): number {
  return tookMs * Math.max(1, loggedBytes / Math.max(1, bytes));
}

export function updateTransferEstimate(estimate: TransferEstimate, point: TransferEstimate): TransferEstimate {
  const smooth = (old: number, fresh: number): number => old + SMOOTHING * (fresh - old);
  return { tookMs: smooth(estimate.tookMs, point.tookMs), bytes: smooth(estimate.bytes, point.bytes) };
}

/** The log of a segment that is being sent, or was sent last. Copied granules do not indicate the write rate. */
export type InFlightSegment = {
  /** The time between the previous cut and this one. */
  readonly writtenForMs: number;
  /** The time since the segment was cut. */
  readonly inFlightMs: number;
  /** The uncompressed size of the log. */
  readonly bytes: number;
  readonly doneBytes: number;
  /** How many bytes were sent over the link for `doneBytes`. */
  readonly sentBytes: number;
};

/** A link that only matches the guest's rate of writes would never catch up. */
const CATCH_UP_FACTOR = 1.25;
const MIB = 1024 * 1024;

/**
 * The bandwidth required to meet the RPO: the guest's write rate after coalescing and compression, plus a quarter.
 * Undefined while the RPO is met, while points are only catching up on earlier writes, or without enough data.
 */
export function findNeededMiBPerSecond(segment: InFlightSegment, rpoMs: number): number | undefined {
  const { writtenForMs, inFlightMs, bytes, doneBytes, sentBytes } = segment;
  if (writtenForMs + inFlightMs <= rpoMs || doneBytes === 0 || writtenForMs === 0) {
    return undefined;
  }
  const totalBytes = sentBytes * (bytes / doneBytes);
  const neededBytesPerMs = (totalBytes / writtenForMs) * CATCH_UP_FACTOR;
  const isFastEnough = sentBytes / Math.max(1, inFlightMs) >= neededBytesPerMs;
  return isFastEnough ? undefined : Math.ceil((neededBytesPerMs * 10_000) / MIB) / 10;
}
