/**
 * Sliding-window quantiles, for occasional reads by reports and pacing rules.
 *
 * Contract: `add` is constant time and allocates nothing; `quantile` and `figures` sort a copy in memory that was set
 * aside once. Quantiles are nearest-rank (p99 of 100 samples is the 99th, never an invented value between two).
 * `count` and `sum` cover the whole life of the window, not only what is still in the ring.
 */
export type WindowFigures = {
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
  readonly sum: number;
  readonly count: number;
};

export class SampleWindow {
  readonly #ring: Float64Array;
  readonly #sorted: Float64Array;
  #next = 0;
  #kept = 0;
  #sum = 0;
  #count = 0;

  constructor(capacity: number) {
    this.#ring = new Float64Array(capacity);
    this.#sorted = new Float64Array(capacity);
  }

  add(value: number): void {
    this.#ring[this.#next] = value;
    this.#next = (this.#next + 1) % this.#ring.length;
    this.#kept = Math.min(this.#kept + 1, this.#ring.length);
    this.#sum += value;
    this.#count += 1;
  }

  get count(): number {
    return this.#count;
  }

  get sum(): number {
    return this.#sum;
  }

  /** The quantile (0..1) of the samples in the window; 0 if it is empty. */
  quantile(share: number): number {
    return valueAt(this.#sort(), share);
  }

  figures(): WindowFigures {
    const sorted = this.#sort();
    return {
      p50: valueAt(sorted, 0.5),
      p99: valueAt(sorted, 0.99),
      max: valueAt(sorted, 1),
      sum: this.#sum,
      count: this.#count,
    };
  }

  /** Empties the window, but keeps count and sum. */
  clear(): void {
    this.#next = 0;
    this.#kept = 0;
  }

  #sort(): Float64Array {
    // The first `#kept` slots are in use. Their order does not matter.
    const samples = this.#sorted.subarray(0, this.#kept);
    samples.set(this.#ring.subarray(0, this.#kept));
    return samples.sort();
  }
}

function valueAt(sorted: Float64Array, share: number): number {
  const rank = Math.max(1, Math.ceil(share * sorted.length));
  return sorted[rank - 1] ?? 0;
}
