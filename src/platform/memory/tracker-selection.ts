/** The dirty page trackers in order of preference, and the conditions under which each is correct. */
import { Failure } from "../../lib/failure.ts";
import { ComparisonTracker } from "./comparison-tracker.ts";
import { DirtyLog } from "./dirty-log.ts";
import { DirtyLogTracker } from "./dirty-log-tracker.ts";
import { findMissedWrites, type HugePageRules, readHugePageRules } from "./huge-pages.ts";
import type { RecordedMapping, RamBlock } from "./ram-blocks.ts";
import type { Tracker, TrackingMethod } from "./tracker.ts";
import { UserfaultTracker } from "./userfault-tracker.ts";

export class TrackingFailure extends Failure<{
  readonly code: "TrackingUnavailable";
  readonly method: TrackingMethod;
}> {}

export type TrackerOptions = {
  readonly pid: number;
  /** The shim of that QEMU; the dirty log and userfaultfd need it. */
  readonly shim?: { readonly userfaultfd: number; readonly mappings?: readonly RecordedMapping[] } | undefined;
  /** QEMU emulates the CPUs, and does not use KVM. */
  readonly isEmulated?: boolean | undefined;
  /** The kernel's huge page behavior. Defaults to that of this host. */
  readonly hugePages?: HugePageRules;
};

export const TRACKING_METHODS: readonly TrackingMethod[] = ["dirtyLog", "userfaultfd", "comparison"];

/** Throws the reason if `method` is unavailable or could miss a write. */
export function createTracker(method: TrackingMethod, options: TrackerOptions, blocks: readonly RamBlock[]): Tracker {
  const { pid, shim, isEmulated = false } = options;
  const refuse = (reason: string | undefined): void => {
    if (reason !== undefined) {
      throw new TrackingFailure({ code: "TrackingUnavailable", method }, reason);
    }
  };
  const userfaultfd = shim?.userfaultfd ?? -1;
  switch (method) {
    case "dirtyLog":
      refuse(shim === undefined ? "QEMU runs without the shim" : undefined);
      return new DirtyLogTracker(new DirtyLog(pid, blocks));
    case "userfaultfd":
      refuse(userfaultfd < 0 ? NO_USERFAULTFD : validateHugePages(options, blocks));
      return new UserfaultTracker(pid, blocks, userfaultfd, isEmulated);
    case "comparison":
      return new ComparisonTracker(pid, blocks);
  }
}

const NO_USERFAULTFD = "the shim got no userfaultfd: it needs Linux 6.7 or later and a seccomp profile that allows it";

function validateHugePages(
  { shim, hugePages = readHugePageRules() }: TrackerOptions,
  blocks: readonly RamBlock[],
): string | undefined {
  const mappings =
    shim?.mappings ?? blocks.map(({ address, bytes }) => ({ address: BigInt(address), bytes, shared: true }));
  return findMissedWrites(mappings, hugePages);
}
