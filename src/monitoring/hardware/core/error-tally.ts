/** How often something happened lately, from a counter that only says how often it ever did. */

export type Tally = {
  /** The counter when it was read last. */
  readonly last: number;
  /** What was added, in up to {@link BUCKETS_COUNT} spans of the window; the oldest first. */
  readonly recent: readonly { readonly atMs: number; readonly count: number }[];
};

export type TallyInput = {
  readonly value: number;
  readonly windowMs: number;
  /** A counter of the kernel starts at 0 with its driver. A disk's never does, but falls when a doubtful sector proves good. */
  readonly isVolatile: boolean;
  readonly hasBooted: boolean;
  readonly nowMs: number;
};

const BUCKETS_COUNT = 24;

/** What the counter has when it is first seen happened nobody knows when, and does not count. */
export function stepTally(tally: Tally | undefined, input: TallyInput): Tally {
  const { value, windowMs, isVolatile, hasBooted, nowMs } = input;
  if (tally === undefined) {
    return { last: value, recent: [] };
  }
  const wasReset = isVolatile && (hasBooted || value < tally.last);
  const count = wasReset ? value : value - tally.last;
  // A span lies far ahead if the clock was wrong then, and would otherwise stay until that time.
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
