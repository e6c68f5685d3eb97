/**
 * Event deduplication and rate limiting. Pure: the caller passes the time.
 *
 * An event that repeats within six minutes increments the count of the existing one (a series). The count is written
 * immediately for the first repeat, then at most once a minute. Distinct events are limited per object: a burst of 25,
 * then one every 30 s.
 */
export type SeriesTiming = {
  readonly seriesMs: number;
  readonly countEveryMs: number;
  readonly burst: number;
  readonly refillIntervalMs: number;
};

const defaultSeriesTiming: SeriesTiming = {
  seriesMs: 360_000,
  countEveryMs: 60_000,
  burst: 25,
  refillIntervalMs: 30_000,
};

/** The object an event is about; `namespace` is where the event goes. */
export type EventSubject = { readonly namespace: string; readonly name: string; readonly uid: string };

export type SeriesCount = {
  readonly key: string;
  readonly namespace: string;
  readonly name: string;
  readonly count: number;
};

export type EventDecision =
  | { readonly tag: "create"; readonly name: string }
  | ({ readonly tag: "count" } & SeriesCount)
  /** The event is written later, with a higher count. */
  | { readonly tag: "later" }
  | { readonly tag: "drop" };

type Series = {
  readonly key: string;
  readonly namespace: string;
  readonly name: string;
  count: number;
  writtenCount: number;
  writtenAtMs: number;
  seenAtMs: number;
};
type TokenBucket = { tokens: number; atMs: number };

/** Beyond this, the least recently seen series is evicted. */
const cacheSizeMax = 1_000;

export class EventSeries {
  readonly #timing: SeriesTiming;
  readonly #newName: (subject: EventSubject) => string;
  readonly #series = new Map<string, Series>();
  readonly #buckets = new Map<string, TokenBucket>();

  /** `newName` generates a unique event name. */
  constructor(newName: (subject: EventSubject) => string, timing: SeriesTiming = defaultSeriesTiming) {
    this.#newName = newName;
    this.#timing = timing;
  }

  /** Events with the same `key` are duplicates. */
  record(key: string, subject: EventSubject, nowMs: number): EventDecision {
    const known = this.#series.get(key);
    if (known !== undefined && nowMs - known.seenAtMs < this.#timing.seriesMs) {
      known.count += 1;
      known.seenAtMs = nowMs;
      setLru(this.#series, key, known);
      return known.writtenCount === 1 || this.#isDue(known, nowMs) ? countOf(known, nowMs) : { tag: "later" };
    }
    if (!this.#mayCreate(subject.uid, nowMs)) {
      return { tag: "drop" };
    }
    const name = this.#newName(subject);
    const written = { count: 1, writtenCount: 1, writtenAtMs: nowMs, seenAtMs: nowMs };
    setLru(this.#series, key, { key, namespace: subject.namespace, name, ...written });
    return { tag: "create", name };
  }

  /** The counts that are to be written now. */
  takeDue(nowMs: number): SeriesCount[] {
    return [...this.#series.values()]
      .filter((series) => series.count > series.writtenCount && this.#isDue(series, nowMs))
      .map((series) => countOf(series, nowMs));
  }

  /** True if any count is still to be written. */
  hasUnwritten(): boolean {
    return [...this.#series.values()].some(({ count, writtenCount }) => count > writtenCount);
  }

  /** Drops a series whose event does not exist, so that the next occurrence creates one. */
  forget(key: string): void {
    this.#series.delete(key);
  }

  #isDue({ writtenAtMs }: Series, nowMs: number): boolean {
    return nowMs - writtenAtMs >= this.#timing.countEveryMs;
  }

  #mayCreate(uid: string, nowMs: number): boolean {
    const { burst, refillIntervalMs } = this.#timing;
    const before = this.#buckets.get(uid) ?? { tokens: burst, atMs: nowMs };
    const tokens = Math.min(burst, before.tokens + (nowMs - before.atMs) / refillIntervalMs);
    setLru(this.#buckets, uid, { tokens: tokens >= 1 ? tokens - 1 : tokens, atMs: nowMs });
    return tokens >= 1;
  }
}

function countOf(series: Series, nowMs: number): { readonly tag: "count" } & SeriesCount {
  series.writtenCount = series.count;
  series.writtenAtMs = nowMs;
  const { key, namespace, name, count } = series;
  return { tag: "count", key, namespace, name, count };
}

/** A Map iterates in insertion order, so its first key is the least recently used. */
function setLru<Value>(values: Map<string, Value>, key: string, value: Value): void {
  values.delete(key);
  values.set(key, value);
  if (values.size > cacheSizeMax) {
    for (const oldest of values.keys()) {
      values.delete(oldest);
      return;
    }
  }
}
