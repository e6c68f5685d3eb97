/**
 * Detection of transparent huge pages in shared guest memory, for which some kernels miss writes.
 *
 * Such a page has one page table entry for 2 MiB. The kernel removes it when it splits the page or a balloon discards
 * part of it, and the range stays unmapped until the next access. Without the fix of August 2026 (40de8160ca7f),
 * PAGEMAP_SCAN skips unmapped ranges, so their writes are never reported. The shim disables huge pages for guest memory, so
 * this check matters only where its madvise has failed.
 */
import { closeSync, openSync, readFileSync } from "node:fs";
import { mmap, munmap } from "./libc.ts";
import { PAGE_IS_WRITTEN, PagemapScan, WP_MATCHING_AND_CHECK_WPASYNC } from "./pagemap-scan.ts";
import type { RecordedMapping } from "./ram-blocks.ts";
import { openOwnUserfaultfd, registerUserfaultRange } from "./userfaultfd.ts";

export type HugePageRules = {
  /** True if this kernel's PAGEMAP_SCAN reports unmapped ranges. */
  readonly reportsUnmapped: boolean;
  /** True if this host allows huge pages for shared memory. */
  readonly areAllowed: boolean;
};

const SETTING = "/sys/kernel/mm/transparent_hugepage/shmem_enabled";
const PER_SIZE_SETTING = "/sys/kernel/mm/transparent_hugepage/hugepages-2048kB/shmem_enabled";
const PMD_BYTES = 2 ** 21;
const MAP_FAILED = 0xffff_ffff_ffff_ffffn;

/** Returns why userfaultfd would miss writes to these mappings, with the remedy; undefined when it sees them all. */
export function findMissedWrites(mappings: readonly RecordedMapping[], rules: HugePageRules): string | undefined {
  const isSafe =
    !rules.areAllowed ||
    rules.reportsUnmapped ||
    mappings.every(({ shared, isNeverHuge }) => !shared || isNeverHuge === true);
  return isSafe
    ? undefined
    : "this kernel misses writes to huge pages of shared memory, which the VM may have: " +
        `install a kernel of September 2026 or later, or write never into ${SETTING} and restart the VM`;
}

let cachedRules: HugePageRules | undefined;

/** Returns the rules of this host, which are determined only once. */
export function readHugePageRules(): HugePageRules {
  cachedRules ??= { reportsUnmapped: reportsUnmapped(), areAllowed: isAllowed(SETTING) || isAllowed(PER_SIZE_SETTING) };
  return cachedRules;
}

/** The active value is in brackets. A kernel without the file has no such pages. */
function isAllowed(path: string): boolean {
  try {
    return !/\[(never|deny|inherit)\]/.test(readFileSync(path, "latin1"));
  } catch {
    return false;
  }
}

/**
 * Tests whether PAGEMAP_SCAN reports unmapped pages, on untouched memory of this process. Also returns false if the
 * test cannot be made.
 */
function reportsUnmapped(): boolean {
  const [SHARED_ANONYMOUS, READ_WRITE] = [0x21, 3];
  const userfaultfd = openOwnUserfaultfd();
  if (userfaultfd === undefined) {
    return false;
  }
  const pagemap = openSync("/proc/self/pagemap", "r");
  // SAFETY: the kernel picks an unused address; it is never accessed, and it is unmapped below.
  const mapping = BigInt(mmap(0, 2 * PMD_BYTES, READ_WRITE, SHARED_ANONYMOUS, -1, 0));
  try {
    // An aligned 2 MiB of the mapping has no page table, because nothing else is mapped in that range.
    const start = (mapping + BigInt(PMD_BYTES) - 1n) & ~(BigInt(PMD_BYTES) - 1n);
    const scan = new PagemapScan(WP_MATCHING_AND_CHECK_WPASYNC, PAGE_IS_WRITTEN, 1);
    const from = Number(start);
    return (
      mapping !== MAP_FAILED &&
      registerUserfaultRange(userfaultfd, start, PMD_BYTES) === 0 &&
      scan.run(pagemap, from, from + PMD_BYTES) > 0
    );
  } catch {
    return false;
  } finally {
    munmap(mapping, 2 * PMD_BYTES);
    closeSync(pagemap);
    closeSync(userfaultfd);
  }
}
