/** Client of the shim's activity log: the shared memory that `struct activity` in shim/activity-log.c lays out. */
import { PodRefusal } from "./pod-files.ts";
import { mapSealedMemory } from "./sealed-memory.ts";

export const ACTIVITY_EXTENTS = 16_384;
export const ACTIVITY_SLOTS = 64;

const LINK = "/memfd:twinrun-activity (deleted)";
const HEADER_BYTES = 4096;
const SLOT_BYTES = 86_016;
const TOTAL_BYTES = HEADER_BYTES + ACTIVITY_SLOTS * SLOT_BYTES;
/** Indices of 32-bit words. */
const HEADER = { slotCount: 0, requests: 1, lastGeneration: 2 } as const;
const SLOT = { extentShift: 6, generation: 7, request: 8, served: 9, error: 10, marked: 1024 } as const;
const PATH = { offset: 44, bytes: 4052 } as const;
const WRITTEN_OFFSET = 69_632;

export type LoggedImage = {
  readonly device: bigint;
  readonly inode: bigint;
  /** An extent has 2 to this power of bytes. */
  readonly extentShift: number;
  /** The log's file, as QEMU sees it. */
  readonly log: { readonly path: string; readonly inode: bigint };
};

export class ActivitySlots {
  readonly #memory: ArrayBuffer;
  readonly #resources: DisposableStack;

  private constructor(memory: ArrayBuffer, resources: DisposableStack) {
    this.#memory = memory;
    this.#resources = resources;
  }

  /** Undefined if QEMU `pid` has no sealed log, as with io_uring. */
  static open(pid: number): ActivitySlots | undefined {
    using opened = new DisposableStack();
    const memory = mapSealedMemory(pid, LINK, TOTAL_BYTES, opened);
    return memory && new ActivitySlots(memory.bytes, opened.move());
  }

  /** Ends all logging. QEMU closes the files at its next QMP command. */
  reset(): void {
    const count = Math.min(ACTIVITY_SLOTS, Atomics.load(this.#header, HEADER.slotCount));
    for (let slot = 0; slot < count; slot += 1) {
      Atomics.store(this.#wordsOf(slot), SLOT.generation, 0);
      this.#request(slot, "");
    }
  }

  /** Prepares an unused slot. QEMU opens the file at its next QMP command, and logs from the next {@link setGeneration}. */
  assign(slot: number, { device, inode, extentShift, log }: LoggedImage): void {
    new BigUint64Array(this.#bytes, offsetOf(slot), 3).set([device, inode, log.inode]);
    Atomics.store(this.#wordsOf(slot), SLOT.extentShift, extentShift);
    Atomics.store(this.#header, HEADER.slotCount, Math.max(slot + 1, Atomics.load(this.#header, HEADER.slotCount)));
    this.#request(slot, log.path);
  }

  /** Why QEMU cannot write the slot's file; undefined if it can. */
  findProblem(slot: number): string | undefined {
    const words = this.#wordsOf(slot);
    if (Atomics.load(words, SLOT.served) !== Atomics.load(words, SLOT.request)) {
      return "QEMU has not opened it";
    }
    const errno = Atomics.load(words, SLOT.error);
    return errno === 0 ? undefined : `QEMU cannot write it (errno ${errno})`;
  }

  /** Returns the successor of the last generation of any engine, so that no extent counts as marked in it. */
  allocateGeneration(): number {
    const generation = Atomics.add(this.#header, HEADER.lastGeneration, 1) + 1;
    // Sweeps would take centuries to get here. The stored word would be 0, which turns the log off.
    if (generation === 2 ** 32) {
      throw new PodRefusal("has corrupted the generation of its activity log");
    }
    return generation;
  }

  /** Makes QEMU use the table of `generation`, in which `extents` have to be durably marked. */
  setGeneration(slot: number, generation: number, extents: readonly number[]): void {
    const words = this.#wordsOf(slot);
    Atomics.store(words, SLOT.generation, generation);
    extents.forEach((extent) => Atomics.store(words, SLOT.marked + extent, generation));
  }

  /** Returns the extents that QEMU has written to since the last call. It may miss a write at this moment. */
  takeWritten(slot: number): number[] {
    const written = new Uint8Array(this.#bytes, offsetOf(slot) + WRITTEN_OFFSET, ACTIVITY_EXTENTS);
    const extents: number[] = [];
    for (let extent = written.indexOf(1); extent >= 0; extent = written.indexOf(1, extent + 1)) {
      written[extent] = 0;
      extents.push(extent);
    }
    return extents;
  }

  /** QEMU continues to log. */
  close(): void {
    this.#resources.dispose();
  }

  #request(slot: number, path: string): void {
    Buffer.from(this.#bytes, offsetOf(slot) + PATH.offset, PATH.bytes)
      .fill(0)
      .write(path, 0, PATH.bytes - 1);
    Atomics.add(this.#wordsOf(slot), SLOT.request, 1);
    Atomics.add(this.#header, HEADER.requests, 1);
  }

  /** An access after the memory is unmapped would crash the process. */
  get #bytes(): ArrayBuffer {
    if (this.#resources.disposed) {
      throw new Error("the activity log is closed");
    }
    return this.#memory;
  }

  get #header(): Uint32Array {
    return new Uint32Array(this.#bytes, 0, HEADER_BYTES / 4);
  }

  #wordsOf(slot: number): Uint32Array {
    return new Uint32Array(this.#bytes, offsetOf(slot), WRITTEN_OFFSET / 4);
  }
}

const offsetOf = (slot: number): number => HEADER_BYTES + slot * SLOT_BYTES;
