/**
 * Buffer pool for replication payloads. Fresh memory costs the kernel a page fault and a page of zeros for each 4 KiB, and the
 * garbage collector a full collection for every 64 MiB. A buffer that is never released is simply collected.
 */

/** Smaller payloads come from the heap, which reuses its memory. */
const POOLED_BYTES_MIN = 32 * 1024;
/** Senders split their data into parts of this size. */
export const POOLED_BYTES_MAX = 1024 * 1024;
/** A buffer has a power of two of bytes, plus this for a frame's table or for alignment. */
const SLACK_BYTES = 4096;
/** The backlog of a standby's disk, and some more. */
const FREE_BYTES_MAX = 80 * 1024 * 1024;

export class PayloadMemory {
  /** By size. */
  readonly #free = new Map<number, ArrayBuffer[]>();
  /** The number of owners of each buffer that is in use. */
  readonly #lent = new WeakMap<ArrayBufferLike, number>();
  #freeBytes = 0;
  /** The least that was free since the last trim. */
  #unusedBytes = 0;

  /** Returns memory that is not zeroed. */
  readonly allocate = (bytes: number): Buffer<ArrayBuffer> => {
    if (bytes < POOLED_BYTES_MIN || bytes > POOLED_BYTES_MAX + SLACK_BYTES) {
      return Buffer.allocUnsafeSlow(bytes);
    }
    const size = 2 ** Math.ceil(Math.log2(bytes - SLACK_BYTES)) + SLACK_BYTES;
    const reused = this.#free.get(size)?.pop();
    const memory = reused ?? Buffer.allocUnsafeSlow(size).buffer;
    this.#freeBytes -= reused === undefined ? 0 : size;
    this.#unusedBytes = Math.min(this.#unusedBytes, this.#freeBytes);
    this.#lent.set(memory, 1);
    return Buffer.from(memory, 0, bytes);
  };

  /** Divides the buffer that contains `part` among `count` owners. It is reused once each of them has released it. */
  share({ buffer }: Uint8Array, count: number): void {
    if (this.#lent.has(buffer)) {
      this.#lent.set(buffer, count);
    }
  }

  /** Returns the buffer that contains `part`, if it is from this pool. Nothing may read any part of it afterwards. */
  readonly release = ({ buffer }: Uint8Array): void => {
    const size = buffer.byteLength;
    const ownersCount = size < POOLED_BYTES_MIN ? 0 : (this.#lent.get(buffer) ?? 0);
    if (ownersCount > 1) {
      this.#lent.set(buffer, ownersCount - 1);
    } else if (this.#lent.delete(buffer) && this.#freeBytes + size <= FREE_BYTES_MAX) {
      const free = this.#free.get(size) ?? [];
      this.#free.set(size, free);
      free.push(buffer as ArrayBuffer);
      this.#freeBytes += size;
    }
  };

  /** Drops the free buffers if most were not needed since the last call. Returns their size. */
  trim(): number {
    const bytes = this.#unusedBytes > this.#freeBytes / 2 ? this.#freeBytes : 0;
    if (bytes > 0) {
      this.#free.clear();
      this.#freeBytes = 0;
    }
    this.#unusedBytes = this.#freeBytes;
    return bytes;
  }
}

/** The engine's pool. Its buffers pass from QEMU or a disk to a link, or from a link to a disk or QEMU. */
export const payloadMemory = new PayloadMemory();
