/** A linear address space over all disks of a guest. */
import { assert, present } from "../../lib/assert.ts";

export type DiskPosition = { readonly disk: number; readonly offset: number };

export class DiskAddressSpace {
  readonly #starts: readonly number[];
  readonly #bytes: readonly number[];

  constructor(disks: readonly { readonly bytes: number }[]) {
    this.#bytes = disks.map(({ bytes }) => bytes);
    this.#starts = disks.map((_, index) => this.#bytes.slice(0, index).reduce((sum, bytes) => sum + bytes, 0));
  }

  /** Fails an assertion if the range does not lie within the disk. */
  addressOf(disk: number, offset: number, bytes: number): number {
    const start = present(this.#starts[disk], `a write to disk ${disk}, which the engine did not name`);
    assert(offset + bytes <= (this.#bytes[disk] ?? 0), `a write of ${bytes} bytes at ${offset}, beyond the disk's end`);
    return start + offset;
  }

  positionOf(address: number): DiskPosition {
    // The last disk that begins at or before the address is taken, because an empty disk begins where the next does.
    const disk = this.#starts.findLastIndex((start) => start <= address);
    return { disk, offset: address - (this.#starts[disk] ?? 0) };
  }
}
