/**
 * Verification image: a snapshot of part of the guest's memory or of a disk at one epoch, built while the guest runs.
 *
 * The data that is read may be torn, or stale by the time of the epoch. So all later guest writes are applied over it:
 * disk writes as they enter the stream, and pages as each checkpoint copies them. Once the image is sealed between two
 * epochs, it equals the guest's data exactly.
 */
import { allocateAligned } from "../../../platform/memory/block-device.ts";
import { type VerifiedPart, verifiedUnitBytes } from "../../core/frames.ts";

/** The size of one read, which takes about 2 ms of CPU time including its hashes. */
export const CHUNK_BYTES = 1024 * 1024;

type Write = {
  readonly offset: number;
  readonly bytes: number;
  /** Undefined: zeros. */
  readonly data: Uint8Array | undefined;
};

/** Reads the data at `offset` into `target`. Returns false if it is all zeros, in which case `target` may hold anything. */
export type ReadPart = (offset: number, target: Buffer) => Promise<boolean> | boolean;

/** Pool of chunk buffers, shared by consecutive images. */
export class ChunkStore {
  readonly #spare: Buffer[] = [];

  acquire(): Buffer {
    return this.#spare.pop() ?? allocateAligned(CHUNK_BYTES);
  }

  release(chunk: Buffer): void {
    this.#spare.push(chunk);
  }

  /** Frees the spare chunks. */
  clear(): void {
    this.#spare.length = 0;
  }
}

export class VerificationImage {
  readonly #store: ChunkStore;
  /** The chunks in order; undefined stands for a chunk of zeros. */
  readonly #chunks: (Buffer | undefined)[] = [];
  /** Guest writes to the current chunk since its read began. */
  #missed: Write[] | undefined;
  #isSealed = false;
  readonly #changed = new Set<number>();
  #part: VerifiedPart;

  constructor(part: VerifiedPart, store: ChunkStore) {
    this.#part = part;
    this.#store = store;
  }

  get part(): VerifiedPart {
    return this.#part;
  }

  get readBytes(): number {
    return Math.min(this.#part.bytes, this.#chunks.length * CHUNK_BYTES);
  }

  get isRead(): boolean {
    return this.readBytes === this.#part.bytes;
  }

  get isSealed(): boolean {
    return this.#isSealed;
  }

  /** Memory used by the chunks with data; holes take none. */
  get dataBytes(): number {
    return this.#chunks.filter((chunk) => chunk !== undefined).length * CHUNK_BYTES;
  }

  /** Reads the next chunk. */
  async read(readPart: ReadPart): Promise<void> {
    const offset = this.#part.offset + this.#chunks.length * CHUNK_BYTES;
    const chunk = this.#store.acquire();
    this.#missed = [];
    const read = readPart(offset, this.#trim(chunk, this.#chunks.length));
    // Memory is read without an await, so no checkpoint's pages get into `#missed`: their buffer is reused.
    const hasData = typeof read === "boolean" ? read : await read;
    this.#chunks.push(hasData ? chunk : undefined);
    if (!hasData) {
      this.#store.release(chunk);
    }
    const missed = this.#missed;
    this.#missed = undefined;
    missed.forEach((write) => this.#overlay(this.#chunks.length - 1, write));
  }

  /** Shortens the part to what has been read. */
  shorten(): void {
    this.#part = { ...this.#part, bytes: this.readBytes };
  }

  /** Applies a guest write to the area. */
  write(write: Write): void {
    const from = Math.max(write.offset, this.#part.offset);
    const to = Math.min(write.offset + write.bytes, this.#part.offset + this.#part.bytes);
    if (from >= to) {
      return;
    }
    if (this.#isSealed) {
      const unitBytes = verifiedUnitBytes(this.#part.area);
      for (let unit = from - (from % unitBytes); unit < to; unit += unitBytes) {
        this.#changed.add(unit);
      }
      return;
    }
    const last = Math.floor((to - 1 - this.#part.offset) / CHUNK_BYTES);
    for (let index = Math.floor((from - this.#part.offset) / CHUNK_BYTES); index <= last; index += 1) {
      if (index < this.#chunks.length) {
        this.#overlay(index, write);
      } else if (index === this.#chunks.length) {
        this.#missed?.push({ ...write, data: write.data && Buffer.from(write.data) }); // The caller reuses its buffer.
      }
    }
  }

  /** Freezes the content. Later writes are only recorded, for `hasChanged`. */
  seal(): void {
    this.#isSealed = true;
  }

  /** Whether the guest has written to the unit at `offset` since it was sealed. */
  hasChanged(offset: number): boolean {
    return this.#changed.has(offset);
  }

  /** Returns the chunk that starts at `offset`; undefined if it is all zeros. */
  chunkAt(offset: number): Buffer | undefined {
    const index = (offset - this.#part.offset) / CHUNK_BYTES;
    const chunk = this.#chunks[index];
    return chunk === undefined ? undefined : this.#trim(chunk, index);
  }

  /** Gives the chunks back to the store. The image must not be read afterwards. */
  release(): void {
    for (const chunk of this.#chunks.splice(0)) {
      if (chunk !== undefined) {
        this.#store.release(chunk);
      }
    }
  }

  #trim(chunk: Buffer, index: number): Buffer {
    return chunk.subarray(0, Math.min(CHUNK_BYTES, this.#part.bytes - index * CHUNK_BYTES));
  }

  #overlay(index: number, { offset, bytes, data }: Write): void {
    const start = this.#part.offset + index * CHUNK_BYTES;
    const from = Math.max(offset, start);
    const to = Math.min(offset + bytes, start + CHUNK_BYTES, this.#part.offset + this.#part.bytes);
    let chunk = this.#chunks[index];
    if (chunk === undefined) {
      if (data === undefined) {
        return;
      }
      chunk = this.#store.acquire().fill(0);
      this.#chunks[index] = chunk;
    }
    if (data === undefined) {
      chunk.fill(0, from - start, to - start);
    } else {
      chunk.set(data.subarray(from - offset, to - offset), from - start);
    }
  }
}
