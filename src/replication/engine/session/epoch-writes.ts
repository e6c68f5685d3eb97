/** The totals of an epoch's disk writes, and the limits by which a slow standby disk slows the VM instead of falling behind. */

/** Both replicas retain an epoch's writes in memory. */
const BYTES_MAX = 32 * 1024 * 1024;
/** The standby repeats flushes one by one, and output and a takeover wait for that. */
const FLUSHES_MAX = 32;

export class EpochWrites {
  diskRecords = 0;
  bytes = 0;
  #flushesCount = 0;

  add(bytes: number, recordsCount: number, flushesCount: number): void {
    this.bytes += bytes;
    this.diskRecords += recordsCount;
    this.#flushesCount += flushesCount;
  }

  /** True if the epoch should end now. */
  get hasManyFlushes(): boolean {
    return this.#flushesCount >= FLUSHES_MAX;
  }

  /** True if the VM's writes have to wait while an earlier epoch is unacknowledged. */
  get isFull(): boolean {
    return this.hasManyFlushes || this.bytes >= BYTES_MAX;
  }
}
