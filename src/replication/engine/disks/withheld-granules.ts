/**
 * Takes the granules that have no permit out of a resync's dirty map, so that the standby retains its version of them. A disputed
 * granule with a recorded change stays in the map, because the standby needs the written sectors (permitted-copy.ts).
 */
import { setTimeout as sleep } from "node:timers/promises";
import { runCooperatively, type Steps } from "../../../platform/memory/cooperative-yield.ts";
import { type DisputedRange, mergeRanges } from "../../core/dispute.ts";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import type { DiskPermit } from "./disk-permits.ts";

export type WithheldOptions = {
  /** The map is replaced when the disk grows. */
  readonly dirty: () => DirtyMap;
  readonly permit: DiskPermit;
  /** True if the VM is known to have written or trimmed the granule. */
  readonly isRecorded: (granule: number) => boolean;
  /** Records the writes that have arrived. Returns false while others are held back. */
  readonly drainWrites: () => boolean;
  readonly hasEnded: () => boolean;
};

/** QEMU writes to its own disk first, so a comparison can see a write before its mirror has recorded it. */
const LATE_WRITES_MS = 1_000;
const GRANULES_PER_STEP = 16 * 1024;

/** Returns the ranges that stay different. */
export async function withholdGranules(options: WithheldOptions): Promise<readonly DisputedRange[]> {
  const { dirty, permit, isRecorded, drainWrites, hasEnded } = options;
  const isPermitted = (granule: number): boolean =>
    permit.permit(granule * GRANULE_BYTES, isRecorded(granule) ? "Granule" : "None") !== undefined;
  const withheld = new DirtyMap(dirty().diskBytes);
  await runCooperatively(
    visit(dirty(), (granule) => withheld.mark(granule * GRANULE_BYTES, isPermitted(granule) ? 0 : 1)),
    hasEnded,
  );
  if (withheld.dirtyCount === 0) {
    return [];
  }
  do {
    await sleep(LATE_WRITES_MS);
  } while (!hasEnded() && !drainWrites());
  let ranges: DisputedRange[] = [];
  const withhold = (granule: number): void => {
    if (dirty().has(granule) && !isPermitted(granule)) {
      const offset = granule * GRANULE_BYTES;
      if (!isRecorded(granule)) {
        dirty().clear(granule);
      }
      ranges.push({ disk: permit.id, offset, bytes: Math.min(GRANULE_BYTES, dirty().diskBytes - offset) });
      ranges = ranges.length < GRANULES_PER_STEP ? ranges : [...mergeRanges(ranges)];
    }
  };
  // The map belongs to the next session once this one has ended.
  await (hasEnded() ? undefined : runCooperatively(visit(withheld, withhold), hasEnded));
  return mergeRanges(ranges);
}

function* visit(map: DirtyMap, action: (granule: number) => void): Steps {
  for (let granule = map.next(0), count = 1; granule >= 0; granule = map.next(granule + 1), count += 1) {
    action(granule);
    if (count % GRANULES_PER_STEP === 0) {
      yield;
    }
  }
}
