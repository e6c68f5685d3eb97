/**
 * Client of the shim's write ring: the shared memory that `struct ring` in shim/write-ring.c lays out. Positions are byte counters
 * modulo 2^32, as signed integers.
 *
 * The pod can write anything there. So records are copied out, and the caller validates the copy.
 */
import { randomBytes } from "node:crypto";
import { closeSync, fstatSync } from "node:fs";
import { AllocatedRange } from "./allocated-range.ts";
import { openPidfd, wakeFutex } from "./libc.ts";
import { payloadMemory, POOLED_BYTES_MAX } from "./payload-memory.ts";
import { watchPodEventfd } from "./pod-files.ts";
import { PAGE_BYTES } from "./ram-blocks.ts";
import { mapSealedMemory, type SealedMemory } from "./sealed-memory.ts";

const LINK = "/memfd:twinrun-writes (deleted)";
const WORD = {
  head: 0,
  wakeFd: 1,
  completedHead: 2,
  pausedHead: 3,
  sleepers: 4,
  takesWrites: 16,
  limit: 17,
  confirmed: 18,
  armed: 19,
  wakeAt: 20,
} as const;
const OFFSET = { token: 128, isLinked: 256, images: 1024, data: 4096 } as const;
const DISKS_MAX = 64;
const TOKEN_BYTES = 16;
const DATA_BYTES = 4 * 1024 * 1024;
/** The rest is for flushes, which the shim appends without looking for space. */
const WINDOW_BYTES = DATA_BYTES - 64 * 1024;
/** Flushes continue while the limit does not advance. */
const BEYOND_LIMIT_BYTES_MAX = 1024 * 1024;
/** A record's header, in which the length of its data is at this offset. Both are multiples of 16 bytes. */
const HEADER = { bytes: 16, lengthAt: 4 } as const;

export const isPositionReached = (position: number, target: number): boolean => ((position - target) | 0) >= 0;

export class WriteRing {
  readonly #token = randomBytes(TOKEN_BYTES).fill(1, 0, 1);
  readonly #resources: DisposableStack;
  #words: Int32Array;
  #header: Buffer;
  #data: Buffer;
  #tail: number;
  #limit = 0;
  /** Called from the event loop; see {@link wakeAfter}. */
  onWake: () => void = () => undefined;

  /** Undefined if the shim has no ring. `images` are descriptors of the disks, in the order of their numbers in the records. */
  static open(pid: number, images: readonly number[]): WriteRing | undefined {
    using opened = new DisposableStack();
    const memory = mapSealedMemory(pid, LINK, OFFSET.data + DATA_BYTES, opened);
    if (memory === undefined || images.length > DISKS_MAX) {
      return undefined;
    }
    let ring: WriteRing | undefined = undefined;
    const wakeFd = new Int32Array(memory.bytes)[WORD.wakeFd] ?? -1;
    watchPodEventfd(opened.adopt(openPidfd(pid), closeSync), wakeFd, opened, () => ring?.onWake());
    const pageCount = DATA_BYTES / PAGE_BYTES;
    const isAllocated = new AllocatedRange(memory.fd, OFFSET.data, pageCount).resize(pageCount);
    ring = isAllocated ? new WriteRing(memory, images, opened.move()) : undefined;
    return ring;
  }

  private constructor({ bytes }: SealedMemory, images: readonly number[], resources: DisposableStack) {
    this.#resources = resources;
    this.#words = new Int32Array(bytes, 0, OFFSET.token / 4);
    this.#header = Buffer.from(bytes, 0, OFFSET.data);
    this.#data = Buffer.from(bytes, OFFSET.data);
    const identities = images
      .map((image) => fstatSync(image, { bigint: true }))
      .flatMap((file) => (file.isBlockDevice() ? [file.rdev, 0n] : [file.dev, file.ino]));
    new BigUint64Array(bytes, OFFSET.images, 2 * DISKS_MAX).fill(0n).set(identities);
    this.#token.copy(this.#header, OFFSET.token);
    this.#tail = this.head; // QEMU's dirty bitmaps have the writes that an earlier engine has left here.
    this.confirm(this.#tail);
    this.makeSpace(this.#tail);
    this.setTakesWrites(true);
  }

  /** What the NBD handshake of a disk has to contain, so that the shim connects it to the ring. */
  encodeOffer(disk: number): Buffer {
    return Buffer.from([...this.#token, disk]);
  }

  isLinked(disk: number): boolean {
    return this.#header[OFFSET.isLinked + disk] === 1;
  }

  /** Otherwise the ring gets only flushes, for which no packet waits. */
  setTakesWrites(takesWrites: boolean): void {
    Atomics.store(this.#words, WORD.takesWrites, Number(takesWrites));
  }

  get head(): number {
    return Atomics.load(this.#words, WORD.head);
  }

  /** The position after the records that were taken. */
  get tail(): number {
    return this.#tail;
  }

  /** The position after every record that the VM may have seen complete. */
  get completedHead(): number {
    return Atomics.load(this.#words, WORD.completedHead);
  }

  /** The head during the last checkpoint that the shim has encoded. */
  get pausedHead(): number {
    return Atomics.load(this.#words, WORD.pausedHead);
  }

  /** Returns a pooled copy of the next records before `through`, which must be after the tail. Throws if there are none. */
  take(through: number): Buffer {
    const available = (through - this.#tail) >>> 0;
    // A pod that ignored the limit could otherwise fill this process's memory.
    if (available > DATA_BYTES || !isPositionReached(this.#limit + BEYOND_LIMIT_BYTES_MAX, through)) {
      throw new RangeError(`its next ${available} bytes exceed its limit`);
    }
    let bytes = 0;
    while (bytes < available) {
      const at = (this.#tail + bytes) & (DATA_BYTES - HEADER.bytes);
      const end = bytes + HEADER.bytes + this.#data.readUInt32LE(at + HEADER.lengthAt);
      if (bytes > 0 && end > POOLED_BYTES_MAX) {
        break;
      }
      bytes = end;
    }
    if (bytes > available) {
      throw new RangeError(`its next ${available} bytes end within a record`);
    }
    const records = payloadMemory.allocate(bytes);
    const copied = this.#data.copy(records, 0, this.#tail & (DATA_BYTES - 1));
    this.#data.copy(records, copied, 0, bytes - copied);
    this.#tail = (this.#tail + bytes) | 0;
    return records;
  }

  /** Drops all records. */
  skip(): void {
    this.#tail = this.head;
  }

  /**
   * Lets a leased gate pass the packets that follow the records before `position`. Returns true if a flush was waiting for that,
   * whose record is about to follow.
   */
  confirm(position: number): boolean {
    Atomics.store(this.#words, WORD.confirmed, position);
    const hasSleepers = Atomics.load(this.#words, WORD.sleepers) !== 0;
    if (hasSleepers) {
      wakeFutex(this.#words.subarray(WORD.confirmed));
    }
    return hasSleepers;
  }

  /** Lets the shim reuse the space before `position`, which must not be after the tail. */
  makeSpace(position: number): void {
    this.#limit = (position + WINDOW_BYTES) | 0;
    Atomics.store(this.#words, WORD.limit, this.#limit);
  }

  /** Sends further writes to the socket, until the next {@link makeSpace}. */
  withdrawSpace(): void {
    Atomics.store(this.#words, WORD.limit, this.#tail);
  }

  /** Requests one call of `onWake`, once `bytes` follow the present head, or at a flush that packets will wait for. */
  wakeAfter(bytes: number): void {
    Atomics.store(this.#words, WORD.wakeAt, this.head + bytes);
    Atomics.store(this.#words, WORD.armed, 1);
  }

  /** Later calls are harmless, and see an empty ring. Later writes of the VM go to the socket. */
  close(): void {
    this.setTakesWrites(false);
    this.#words = new Int32Array(this.#words.length).fill(this.#tail);
    this.#header = this.#data = Buffer.alloc(0);
    this.#resources.dispose();
  }
}
