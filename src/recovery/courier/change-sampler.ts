/** Finds a few blocks that a restore really changes, spread over its writes. Most bytes of a copied granule may be unchanged. */
import type { FileHandle } from "node:fs/promises";
import { alignToSample, SAMPLE_BYTES, VOLUME_SAMPLES_MAX } from "../../replication/engine/volumes/volume-samples.ts";
import { MARK_GRANULE_BYTES } from "./marked-runs.ts";

export class ChangeSampler {
  #offsets: number[] = [];
  /** One of this many writes is examined. */
  #stride = 1;
  #skippedCount = 0;

  get offsets(): readonly number[] {
    return this.#offsets;
  }

  /** Call it before `data` is written at `offset`. */
  async examine(file: FileHandle, offset: number, data: Uint8Array): Promise<void> {
    this.#skippedCount += 1;
    if (this.#skippedCount < this.#stride) {
      return;
    }
    this.#skippedCount = 0;
    const before = Buffer.alloc(Math.min(data.length, MARK_GRANULE_BYTES));
    await file.read(before, 0, before.length, offset).catch(() => undefined); // The write may repair a bad block.
    for (let at = 0; at < before.length; at += SAMPLE_BYTES) {
      if (!before.subarray(at, at + SAMPLE_BYTES).equals(data.subarray(at, at + SAMPLE_BYTES))) {
        this.#add(alignToSample(offset + at));
        return;
      }
    }
  }

  #add(offset: number): void {
    if (this.#offsets.length === VOLUME_SAMPLES_MAX) {
      this.#offsets = this.#offsets.filter((_, index) => index % 2 === 0);
      this.#stride *= 2;
    }
    this.#offsets.push(offset);
  }
}
