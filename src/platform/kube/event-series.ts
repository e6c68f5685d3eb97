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
  readonly oneEveryMs: number;
};

const defaultSeriesTiming: SeriesTiming = {
  seriesMs: 360_000,
  countEveryMs: 60_000,
  burst: 25,
  oneEveryMs: 30_000,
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
type Allowance = { left: number; atMs: number };

/** Beyond this, the least recently seen series is evicted. */
const rememberedMax = 1_000;

export class EventSeries {
  readonly #timing: SeriesTiming;
  readonly #newName: (subject: EventSubject) => string;
  readonly #series = new Map<string, Series>();
  readonly #allowances = new Map<string, Allowance>();

  /** `newName` generates a unique event name. */
  constructor(newName: (subject: EventSubject) => string, timing: SeriesTiming = defaultSeriesTiming) {
    this.#newName = newName;
    this.#timing = timing;
  }

  /** Events with the same `key` are duplicates. */
  note(key: string, subject: EventSubject, nowMs: number): EventDecision {
    const known = this.#series.get(key);
    if (known !== undefined && nowMs - known.seenAtMs < this.#timing.seriesMs) {
      known.count += 1;
      known.seenAtMs = nowMs;
      remember(this.#series, key, known);
      return known.writtenCount === 1 || this.#isDue(known, nowMs) ? countOf(known, nowMs) : { tag: "later" };
    }
    if (!this.#mayCreate(subject.uid, nowMs)) {
      return { tag: "drop" };
    }
    const name = this.#newName(subject);
    const written = { count: 1, writtenCount: 1, writtenAtMs: nowMs, seenAtMs: nowMs };
    remember(this.#series, key, { key, namespace: subject.namespace, name, ...written });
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
    const { burst, oneEveryMs } = this.#timing;
    const before = this.#allowances.get(uid) ?? { left: burst, atMs: nowMs };
    const left = Math.min(burst, before.left + (nowMs - before.atMs) / oneEveryMs);
    remember(this.#allowances, uid, { left: left >= 1 ? left - 1 : left, atMs: nowMs });
    return left >= 1;
  }
}

function countOf(series: Series, nowMs: number): { readonly tag: "count" } & SeriesCount {
  series.writtenCount = series.count;
  series.writtenAtMs = nowMs;
  const { key, namespace, name, count } = series;
  return { tag: "count", key, namespace, name, count };
}

/** A Map iterates in insertion order, so its first key is the least recently used. */
function remember<Value>(values: Map<string, Value>, key: string, value: Value): void {
  values.delete(key);
  values.set(key, value);
  if (values.size > rememberedMax) {
    for (const oldest of values.keys()) {
      values.delete(oldest);
      return;
    }
  }
}
