/**
 * When a courier cuts the next recovery point.
 *
 * A point shows the instant of its cut and counts once the vault has it, so just before the next one counts it is as old as the time
 * between both cuts and the time that the next one was on its way. Their sum is what has to fit the objective. A line that cannot
 * carry it gets one point right after the other.
 */
export type Backlog = {
  /** What the guest has written since the last cut. */
  readonly loggedBytes: number;
  /** What has to be copied from its disks, because no log has it. */
  readonly markedBytes: number;
  readonly isLogFilling?: boolean | undefined;
};

/** Whether the log is about to overflow, or already lacks writes. Outside a log, a write of 4 KiB costs a granule of 64 KiB. */
export const isCutUrgent = ({ markedBytes, isLogFilling = false }: Backlog): boolean => markedBytes > 0 || isLogFilling;

/** Moving averages of recent points: the time from the cut to the vault's confirmation, and the size. */
export type Pace = { readonly tookMs: number; readonly bytes: number };

/** The estimate before the first point. */
export const FIRST_PACE: Pace = { tookMs: 1_000, bytes: 4 * 1024 * 1024 };

export type CutView = {
  readonly objectiveMs: number;
  /** The time since the last cut; Infinity before the first one. */
  readonly sinceCutMs: number;
  /** The time since the instant that the newest whole point shows; Infinity while there is none. */
  readonly ageMs: number;
  readonly backlog: Backlog;
  readonly pace: Pace;
};

/** The share of the objective to aim at. The rest is a margin for a slower vault or line. */
const AIM = 0.8;
/** The shortest time between cuts. A point costs the vault a layer of its store however little is in it. */
const INTERVAL_MS_MIN = 1_000;
const SMOOTHING = 0.3;

/** Milliseconds until the next cut; 0: now. */
export function decideCutWaitMs({ objectiveMs, sinceCutMs, ageMs, backlog, pace }: CutView): number {
  const tooSoonMs = Math.max(0, INTERVAL_MS_MIN - sinceCutMs);
  if (isCutUrgent(backlog)) {
    return tooSoonMs;
  }
  return Math.max(tooSoonMs, objectiveMs * AIM - ageMs - estimateMs(pace, backlog.loggedBytes), 0);
}

function estimateMs({ tookMs, bytes }: Pace, loggedBytes: number): number {
  return tookMs * Math.max(1, loggedBytes / Math.max(1, bytes));
}

export function learnPace(pace: Pace, point: Pace): Pace {
  const smooth = (old: number, fresh: number): number => old + SMOOTHING * (fresh - old);
  return { tookMs: smooth(pace.tookMs, point.tookMs), bytes: smooth(pace.bytes, point.bytes) };
}

/** The log of a piece that is being sent, or was sent last. Copied granules say nothing about the rate of writes. */
export type PieceOnLine = {
  /** The time between the previous cut and this one. */
  readonly writtenForMs: number;
  /** The time since the piece was cut. */
  readonly onLineForMs: number;
  /** The uncompressed size of the log. */
  readonly bytes: number;
  readonly doneBytes: number;
  /** How many bytes were sent over the line for `doneBytes`. */
  readonly sentBytes: number;
};

/** A line that only matches the guest's rate of writes would never catch up. */
const CATCH_UP = 1.25;
const MIB = 1024 * 1024;

/**
 * The MiB a second that the line would have to carry for the objective to be met: what the guest writes, thinned out and compressed,
 * and a quarter more. Undefined while the objective is met, while points only catch up with what was written before, and while nobody
 * can tell.
 */
export function findNeededMiBPerSecond(piece: PieceOnLine, objectiveMs: number): number | undefined {
  const { writtenForMs, onLineForMs, bytes, doneBytes, sentBytes } = piece;
  if (writtenForMs + onLineForMs <= objectiveMs || doneBytes === 0 || writtenForMs === 0) {
    return undefined;
  }
  const wholeBytes = sentBytes * (bytes / doneBytes);
  const neededBytesPerMs = (wholeBytes / writtenForMs) * CATCH_UP;
  const isFastEnough = sentBytes / Math.max(1, onLineForMs) >= neededBytesPerMs;
  return isFastEnough ? undefined : Math.ceil((neededBytesPerMs * 10_000) / MIB) / 10;
}
