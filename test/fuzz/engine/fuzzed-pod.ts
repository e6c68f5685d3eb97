/** Makes this process look like a QEMU with the shim: a target writes valid shared memory, which the seed then damages. */
import { closeSync, fstatSync, ftruncateSync, readSync, writeSync } from "node:fs";
import koffi from "koffi";
import { Failure } from "../../../src/lib/failure.ts";
import { Random } from "../../../src/lib/random.ts";

const libc = koffi.load(null);
const createMemfd = libc.func("int memfd_create(str name, uint flags)") as (name: string, flags: number) => number;
const createEventfd = libc.func("int eventfd(uint count, int flags)") as (count: number, flags: number) => number;
const fcntl = libc.func("int fcntl(int fd, int command, int argument)") as (...args: number[]) => number;
const [MFD_ALLOW_SEALING, F_ADD_SEALS, F_SEAL_SHRINK] = [2, 1033, 2];
const UNUSED_FD = 2 ** 30;

export class PodMemory {
  readonly fd: number;

  constructor(fd: number) {
    this.fd = fd;
  }

  /** Grows when the engine reads or writes a hole. */
  get allocatedBytes(): number {
    return fstatSync(this.fd).blocks * 512;
  }

  write(offset: number, data: NodeJS.ArrayBufferView): void {
    writeSync(this.fd, data, 0, data.byteLength, offset);
  }

  setWord(word: number, value: number): void {
    this.write(4 * word, Uint32Array.of(value));
  }

  readWords(word: number, count: number): Uint32Array {
    const words = new Uint32Array(count);
    readSync(this.fd, words, 0, words.byteLength, 4 * word);
    return words;
  }
}

export class FuzzedPod implements Disposable {
  readonly pid = process.pid;
  readonly random: Random;
  /** Closes the engine's objects before the pod's files. */
  readonly opened = new DisposableStack();
  /** False while everything is as a working shim would write it. The engine must accept that. */
  isFaulty = false;
  /** Seeds differ in their number of faults, so that some get past every check. */
  readonly #faultRate: number;

  constructor(seed: number) {
    this.random = new Random(seed);
    this.#faultRate = this.pick([0, 0.3, 1, 1, 3]);
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)] as Item;
  }

  /** Decides whether to make a mistake that an average seed makes with this probability. */
  fails(probability: number): boolean {
    const hasFailed = this.random.chance(probability * this.#faultRate);
    this.isFaulty ||= hasFailed;
    return hasFailed;
  }

  /** Returns `valid`, or a 32-bit number that is close to it, to a power of two, or to nothing. */
  mutate(valid: number, probability: number): number {
    if (!this.fails(probability)) {
      return valid >>> 0;
    }
    const { random } = this;
    const near = this.pick([-16, -8, -1, 0, 1, 8, 16]);
    const power = 2 ** random.below(33);
    return this.pick([valid + near, valid ^ power, valid - power, power + near, near, random.uint32()]) >>> 0;
  }

  createBytes(count: number): Buffer {
    const pattern = Uint32Array.from({ length: 61 }, () => this.random.uint32());
    return Buffer.alloc(count, new Uint8Array(pattern.buffer));
  }

  /** At times it is too short, or has no seal. */
  createMemory(name: string, bytes: number): PodMemory {
    const fd = this.opened.adopt(createMemfd(`twinrun-${name}`, MFD_ALLOW_SEALING), closeSync);
    ftruncateSync(fd, this.fails(0.04) ? this.random.below(bytes) : bytes);
    if (!this.fails(0.04)) {
      // SAFETY: integers only.
      fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK);
    }
    return new PodMemory(fd);
  }

  /** The number of a blocking eventfd, or at times a wrong one. It is never random, because Node has eventfds of its own. */
  nameEventfd(memory: PodMemory): number {
    const fd = this.opened.adopt(createEventfd(0, 0), closeSync);
    return this.fails(0.04) ? this.pick([memory.fd, UNUSED_FD, -1]) : fd;
  }

  [Symbol.dispose](): void {
    this.opened.dispose();
  }
}

/** Returns the message of an expected error. Anything else, such as a failed assertion, is a bug of the engine. */
export function readRefusal(error: unknown): string {
  if (error instanceof Failure) {
    return error.message;
  }
  throw error;
}
