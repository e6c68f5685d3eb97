/**
 * Replication traffic meter, fed by the counters in engine reports. It tracks each guest's rate over the last ten
 * seconds, and the node's peak total rate, which is a lower bound of the link capacity.
 */
export type GuestTraffic = { readonly bytesPerSecond: number; readonly nodePeakBytesPerSecond: number };

type Sample = { readonly sentBytes: number; readonly atMs: number };
type GuestSamples = { samples: readonly Sample[]; latestRate: number };

const WINDOW_MS = 10_000;
/** Samples that are closer together give no meaningful rate. */
const SAMPLE_INTERVAL_MS = 500;

export class LinkMeter {
  readonly #guests = new Map<string, GuestSamples>();
  #peak = 0;

  /** `sentBytes` counts from the start of the guest's engine. */
  record(guest: string, sentBytes: number, atMs: number): void {
    const known = this.#guests.get(guest);
    const last = known?.samples.at(-1);
    if (known === undefined || last === undefined || sentBytes < last.sentBytes) {
      this.#guests.set(guest, { samples: [{ sentBytes, atMs }], latestRate: 0 });
      return;
    }
    if (atMs - last.atMs < SAMPLE_INTERVAL_MS) {
      return;
    }
    known.latestRate = rateOf(last, { sentBytes, atMs });
    known.samples = [...known.samples.filter((sample) => atMs - sample.atMs <= WINDOW_MS), { sentBytes, atMs }];
    if (known.samples.length === 1) {
      known.samples = [last, ...known.samples]; // An idle engine reports only every few seconds.
    }
    this.#peak = Math.max(this.#peak, this.#totalRate(atMs));
  }

  forget(guest: string): void {
    this.#guests.delete(guest);
  }

  /** Undefined before there are two reports of its engine. */
  read(guest: string): GuestTraffic | undefined {
    const { samples = [] } = this.#guests.get(guest) ?? {};
    const [first, last] = [samples[0], samples.at(-1)];
    return first === undefined || last === undefined || first === last
      ? undefined
      : { bytesPerSecond: rateOf(first, last), nodePeakBytesPerSecond: this.#peak };
  }

  /** The guest's bandwidth demand: the higher of its ten-second rate and its latest rate. */
  readDemand(guest: string): number {
    return Math.max(this.read(guest)?.bytesPerSecond ?? 0, this.#guests.get(guest)?.latestRate ?? 0);
  }

  /** Adds up the rates of the engines that reported in the last two seconds. */
  #totalRate(nowMs: number): number {
    const recent = [...this.#guests.values()].filter(({ samples }) => nowMs - (samples.at(-1)?.atMs ?? 0) < 2_000);
    return recent.reduce((sum, { latestRate }) => sum + latestRate, 0);
  }
}

const rateOf = (from: Sample, to: Sample): number =>
  ((to.sentBytes - from.sentBytes) * 1_000) / Math.max(1, to.atMs - from.atMs);
