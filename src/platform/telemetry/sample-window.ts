/**
 * Sliding-window quantiles, for occasional reads by reports and pacing rules.
 *
 * Contract: `add` is constant time and allocates nothing; `quantile` and `stats` sort a copy in memory that was set
 * aside once. Quantiles are nearest-rank (p99 of 100 samples is the 99th, never an invented value between two).
 * `count` and `sum` cover the whole life of the window, not only what is still in the ring.
 */
export type WindowStats = {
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
  #size = 0;
  #sum = 0;
  #count = 0;

  constructor(capacity: number) {
    this.#ring = new Float64Array(capacity);
    this.#sorted = new Float64Array(capacity);
  }

  add(value: number): void {
    this.#ring[this.#next] = value;
    this.#next = (this.#next + 1) % this.#ring.length;
    this.#size = Math.min(this.#size + 1, this.#ring.length);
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
  quantile(fraction: number): number {
    return valueAt(this.#sort(), fraction);
  }

  stats(): WindowStats {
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
    this.#size = 0;
  }

  #sort(): Float64Array {
    // The first `#size` slots are in use. Their order does not matter.
    const samples = this.#sorted.subarray(0, this.#size);
    samples.set(this.#ring.subarray(0, this.#size));
    return samples.sort();
  }
}

function valueAt(sorted: Float64Array, fraction: number): number {
  const rank = Math.max(1, Math.ceil(fraction * sorted.length));
  return sorted[rank - 1] ?? 0;
}
