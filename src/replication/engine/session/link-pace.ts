/**
 * Token bucket that limits everything an engine sends to its share of the links. Pure.
 *
 * While a guest stays within its share, an epoch is sent at once, as a burst. A larger epoch is sent in chunks at the
 * rate of the share; otherwise it would block the other guests' epochs for its whole transfer, however long the pause
 * after it. Disk writes are not delayed, but their completions are.
 */
export type LinkPace = {
  /** Nothing more may be sent before this time. */
  readonly nextAtMs: number;
};

/** Up to this much unused time of the share may be caught up in a burst. */
const BURST_MS = 100;
/** Limits the debt for what was sent beyond the share, such as disk writes that were under way. */
const DEBT_MS_MAX = 1_000;
/** A chunk of an epoch takes about this long at the rate of the share. */
const CHUNK_MS = 5;
const CHUNK_BYTES_MIN = 64 * 1024;
const CHUNK_BYTES_MAX = 4 * 1024 * 1024;
/**
 * An epoch has left after this time, even if that exceeds the share: otherwise the output of a guest that keeps
 * changing its memory would wait for ever. Clients wait more than twice this long for an answer.
 */
export const LIMITED_EPOCH_MS_MAX = 10_000;

export const initialLinkPace: LinkPace = { nextAtMs: 0 };

/** Returns the pace after `bytes` were handed to the link. `bytesPerSecond` is undefined if there is no share. */
export function chargeLinkPace(
  pace: LinkPace,
  bytes: number,
  bytesPerSecond: number | undefined,
  nowMs: number,
): LinkPace {
  if (bytesPerSecond === undefined) {
    return initialLinkPace;
  }
  const paidAtMs = Math.max(pace.nextAtMs, nowMs - BURST_MS) + (bytes * 1000) / bytesPerSecond;
  return { nextAtMs: Math.min(paidAtMs, nowMs + DEBT_MS_MAX) };
}

/** Checks whether `bytes` fit in a burst. */
export function isWithinShare(pace: LinkPace, bytes: number, bytesPerSecond: number, nowMs: number): boolean {
  return chargeLinkPace(pace, bytes, bytesPerSecond, nowMs).nextAtMs <= nowMs;
}

/** Returns the send time of the chunk that follows `sentBytes` of an epoch's `totalBytes`. */
export function planChunkTime(
  { nextAtMs }: LinkPace,
  epoch: { readonly startedAtMs: number; readonly sentBytes: number; readonly totalBytes: number },
): number {
  const share = epoch.sentBytes / Math.max(1, epoch.totalBytes);
  return Math.min(nextAtMs, epoch.startedAtMs + LIMITED_EPOCH_MS_MAX * share);
}

export function chunkBytesOf(bytesPerSecond: number): number {
  const bytes = Math.round((bytesPerSecond * CHUNK_MS) / 1000);
  return Math.min(CHUNK_BYTES_MAX, Math.max(CHUNK_BYTES_MIN, bytes));
}

/** Tracks whether the share really limits the guest, as opposed to a short burst. */
export type LinkUsage = {
  readonly sinceMs: number;
  readonly bytes: number;
  readonly hasWaited: boolean;
  /** When the share last limited the guest. */
  readonly limitedAtMs: number;
};

const USE_WINDOW_MS = 2_000;
const SATURATION_RATIO = 0.8;
/**
 * A guest counts as limited for this long afterwards, because a short break matters neither to people nor to its
 * neighbours.
 */
const LIMITED_FOR_MS = 10_000;

export const initialLinkUsage: LinkUsage = { sinceMs: 0, bytes: 0, hasWaited: false, limitedAtMs: -Infinity };

/** Records that `bytes` were handed to the link, or that something waited for the share. */
export function recordLinkUsage(
  usage: LinkUsage,
  { bytes, hasWaited }: { readonly bytes: number; readonly hasWaited: boolean },
  bytesPerSecond: number | undefined,
  nowMs: number,
): LinkUsage {
  if (bytesPerSecond === undefined) {
    return initialLinkUsage;
  }
  const updated = { ...usage, bytes: usage.bytes + bytes, hasWaited: usage.hasWaited || hasWaited };
  const elapsedMs = nowMs - usage.sinceMs;
  if (elapsedMs < USE_WINDOW_MS) {
    return updated;
  }
  const isLimited = updated.hasWaited && updated.bytes >= (SATURATION_RATIO * bytesPerSecond * elapsedMs) / 1000;
  return { sinceMs: nowMs, bytes: 0, hasWaited: false, limitedAtMs: isLimited ? nowMs : usage.limitedAtMs };
}

export const isLimitedToShare = ({ limitedAtMs }: LinkUsage, nowMs: number): boolean =>
  nowMs - limitedAtMs < LIMITED_FOR_MS;
