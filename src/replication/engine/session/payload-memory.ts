/**
 * Buffer pool for replication payloads. The chunks of a first copy (ram-copy.ts) all have one size and are soon
 * sent or written, so their buffers are reused: fresh memory costs the kernel a page fault and a page of zeros for each
 * 4 KiB.
 */

/** A chunk of pages with its table. */
const CHUNK_BYTES = (1024 + 4) * 1024;
/** Payloads from this size on get a whole chunk buffer, whose rest is wasted while an epoch keeps it. */
const CHUNK_BYTES_MIN = CHUNK_BYTES / 2;
const FREE_MAX = 8;

export class PayloadMemory {
  readonly #free: ArrayBuffer[] = [];

  /** Returns memory that is not zeroed. */
  allocate(bytes: number): Buffer<ArrayBuffer> {
    if (bytes < CHUNK_BYTES_MIN || bytes > CHUNK_BYTES) {
      return Buffer.allocUnsafeSlow(bytes);
    }
    return Buffer.from(this.#free.pop() ?? Buffer.allocUnsafeSlow(CHUNK_BYTES).buffer, 0, bytes);
  }

  /** Returns the buffer that contains `part` to the pool. Nothing may read that payload afterwards. */
  release(part: Uint8Array): void {
    const { buffer } = part;
    if (buffer instanceof ArrayBuffer && buffer.byteLength === CHUNK_BYTES && this.#free.length < FREE_MAX) {
      this.#free.push(buffer);
    }
  }
}
