/** Sliding window count, derived from a cumulative counter. */

export type Tally = {
  /** The counter when it was read last. */
  readonly last: number;
  /** The increments, in up to {@link BUCKETS_COUNT} spans of the window; the oldest first. */
  readonly recent: readonly { readonly atMs: number; readonly count: number }[];
};

export type TallyInput = {
  readonly value: number;
  readonly windowMs: number;
  /**
   * True for kernel counters, which reset with their driver. A disk's never reset, but some fall when a sector is rewritten.
   */
  readonly isVolatile: boolean;
  readonly hasBooted: boolean;
  readonly nowMs: number;
};

const BUCKETS_COUNT = 24;

/** The first value of a counter does not count, because the age of those events is unknown. */
export function stepTally(tally: Tally | undefined, input: TallyInput): Tally {
  const { value, windowMs, isVolatile, hasBooted, nowMs } = input;
  if (tally === undefined) {
    return { last: value, recent: [] };
  }
  const wasReset = isVolatile && (hasBooted || value < tally.last);
  const count = wasReset ? value : value - tally.last;
  // Also drop buckets that a wrong clock dated far in the future.
  const recent = tally.recent.filter(({ atMs }) => Math.abs(nowMs - atMs) < windowMs);
  return { last: value, recent: count > 0 ? addTo(recent, { atMs: nowMs, count }, windowMs / BUCKETS_COUNT) : recent };
}

function addTo(recent: Tally["recent"], added: Tally["recent"][number], spanMs: number): Tally["recent"] {
  const newest = recent.at(-1);
  return newest !== undefined && added.atMs - newest.atMs < spanMs
    ? [...recent.slice(0, -1), { atMs: newest.atMs, count: newest.count + added.count }]
    : [...recent, added];
}

export const sumTally = (tally: Tally | undefined): number =>
  (tally?.recent ?? []).reduce((total, { count }) => total + count, 0);
