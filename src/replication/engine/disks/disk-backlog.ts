/**
 * The backlog of a standby's disk: the writes and flushes that are submitted, and not known to be durable. It is limited to what the
 * disk completes in a short time, because no epoch is acknowledged while the sender waits, and a takeover has to complete it first.
 */
const BACKLOG_MS = 300;
const BACKLOG_BYTES = { min: 8 * 1024 * 1024, first: 32 * 1024 * 1024, max: 64 * 1024 * 1024 };
/** Smaller syncs give no meaningful throughput. */
const THROUGHPUT_SAMPLE_BYTES_MIN = 1024 * 1024;
const FLUSH_TIME_WEIGHT = 1 / 4;

export class DiskBacklog {
  bytes = 0;
  queuedFlushesCount = 0;
  #doneFlushesCount = 0;
  #bytesMax = BACKLOG_BYTES.first;
  #flushMs = 0;

  get bytesMax(): number {
    return this.#bytesMax;
  }

  get doneFlushesCount(): number {
    return this.#doneFlushesCount;
  }

  /** The backlog as a share of its limit. Small commits reach that by the time of their flushes, of which one is always allowed. */
  get share(): number {
    const waitingFlushesCount = this.queuedFlushesCount - this.#doneFlushesCount - 1;
    return Math.max(this.bytes / this.#bytesMax, (waitingFlushesCount * this.#flushMs) / BACKLOG_MS);
  }

  recordSync(bytes: number, ms: number): void {
    this.bytes -= bytes;
    if (bytes >= THROUGHPUT_SAMPLE_BYTES_MIN) {
      const { min, max } = BACKLOG_BYTES;
      this.#bytesMax = Math.min(max, Math.max(min, (bytes / Math.max(ms, 1)) * BACKLOG_MS));
    }
  }

  recordFlush(ms: number): void {
    this.#doneFlushesCount += 1;
    this.#flushMs += (ms - this.#flushMs) * FLUSH_TIME_WEIGHT;
  }
}
