/** Swapping on demand, in the machine of test/kvm/machine. */
import { closeSync, readFileSync } from "node:fs";
import koffi from "koffi";
import { check, openPidfd } from "../../src/platform/memory/libc.ts";
import { readRecordedMappings } from "../../src/platform/memory/shim.ts";

const MADV_PAGEOUT = 21;
const processMadvise = koffi.load(null).func("long process_madvise(int, void *, size_t, int, uint)");

/** Moves the memory of the VM in QEMU `pid` to swap. */
export function swapOut(pid: number): void {
  const ranges = BigUint64Array.from(
    readRecordedMappings(pid).flatMap(({ address, bytes }) => [address, BigInt(bytes)]),
  );
  const pidfd = openPidfd(pid);
  // Older kernels keep a page that KVM has marked as accessed, and only clear the mark.
  for (let pass = 0; pass < 3; pass += 1) {
    // SAFETY: `ranges` is an array of struct iovec, which the kernel only reads.
    check(Number(processMadvise(pidfd, ranges, ranges.length / 2, MADV_PAGEOUT, 0)), "process_madvise", "run as root");
  }
  closeSync(pidfd);
}

/** Counts the pages swapped in or out since boot. */
export const countSwapped = (direction: "in" | "out"): number =>
  Number(new RegExp(`^pswp${direction} (\\d+)$`, "m").exec(readFileSync("/proc/vmstat", "utf8"))?.[1]);
