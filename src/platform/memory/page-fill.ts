/**
 * Makes pages that nobody has touched yet, as most of a standby's memory is at a first copy.
 *
 * With UFFDIO_COPY the kernel makes a whole run of pages out of what is given, in one call: half the time of process_vm_writev, for
 * which it clears and maps each page first (330 ms for a GiB instead of 600). Like a page that QEMU touches, such a page belongs to
 * QEMU's cgroup. Writing to the file behind the memory is as fast, but what that allocates belongs to the writer: the memory of every
 * standby would count to the agent's pod, the first one that a kubelet short of memory would evict.
 */
import { constants } from "node:os";
import { readErrno } from "./libc.ts";
import { type RamBlock } from "./ram-blocks.ts";
import { PageCopyOrder, watchMemory } from "./userfaultfd.ts";

export class PageFill {
  readonly #userfaultfd: number;
  readonly #registered = new Set<RamBlock>();
  readonly #order = new PageCopyOrder();
  #isRefused = false;

  /** `userfaultfd` is a duplicate of the shim's; it is not closed here. */
  constructor(userfaultfd: number) {
    this.#userfaultfd = userfaultfd;
  }

  /**
   * Makes pages of `source` from byte `at` of `block` on. Returns how many bytes were taken: fewer than there are when a page was
   * there already, and always 0 where the kernel refuses. The rest has to be written in the ordinary way.
   */
  fill(block: RamBlock, at: number, source: Uint8Array): number {
    if (this.#isRefused || !this.#register(block)) {
      return 0;
    }
    if (this.#order.carryOut(this.#userfaultfd, block.address + at, source) === 0) {
      return source.length;
    }
    const error = readErrno();
    const taken = this.#order.takenBytes;
    this.#isRefused = taken === 0 && error !== constants.errno.EEXIST && error !== constants.errno.EAGAIN;
    return taken;
  }

  /**
   * Registers the block, because the kernel fills only memory that a userfaultfd watches. That write-protects nothing.
   */
  #register(block: RamBlock): boolean {
    if (!this.#registered.has(block)) {
      this.#isRefused = watchMemory(this.#userfaultfd, block.address, block.bytes) !== 0;
      this.#registered.add(block);
    }
    return !this.#isRefused;
  }
}
