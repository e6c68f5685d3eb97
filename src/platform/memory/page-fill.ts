/**
 * Populates untouched pages with UFFDIO_COPY. Most of a standby's memory is untouched during the initial sync.
 *
 * One call allocates and fills a whole run. That takes half the time of process_vm_writev, which clears and maps each
 * page first (330 ms per GiB instead of 600). The pages are charged to QEMU's cgroup. Writing to the backing file is as
 * fast but charges the writer, so the agent's pod would account for every standby's memory and be evicted first under
 * memory pressure.
 */
import { constants } from "node:os";
import { readErrno } from "./libc.ts";
import type { RamBlock } from "./ram-blocks.ts";
import { UffdCopyRequest, registerUserfaultRange } from "./userfaultfd.ts";

export class PageFill {
  readonly #userfaultfd: number;
  readonly #registered = new Set<RamBlock>();
  readonly #request = new UffdCopyRequest();
  #isRefused = false;

  /** `userfaultfd` is a duplicate of the shim's; it is not closed here. */
  constructor(userfaultfd: number) {
    this.#userfaultfd = userfaultfd;
  }

  /**
   * Populates pages from `source`, starting at byte `at` of `block`. Returns the bytes copied, which stop at the first
   * present page and are 0 if the kernel refuses. The caller writes the rest normally.
   */
  fill(block: RamBlock, at: number, source: Uint8Array): number {
    if (this.#isRefused || !this.#register(block)) {
      return 0;
    }
    if (this.#request.execute(this.#userfaultfd, block.address + at, source) === 0) {
      return source.length;
    }
    const error = readErrno();
    const copied = this.#request.copiedBytes;
    this.#isRefused = copied === 0 && error !== constants.errno.EEXIST && error !== constants.errno.EAGAIN;
    return copied;
  }

  /**
   * Registers the block, because the kernel fills only memory that a userfaultfd watches. That write-protects nothing.
   */
  #register(block: RamBlock): boolean {
    if (!this.#registered.has(block)) {
      this.#isRefused = registerUserfaultRange(this.#userfaultfd, block.address, block.bytes) !== 0;
      this.#registered.add(block);
    }
    return !this.#isRefused;
  }
}
