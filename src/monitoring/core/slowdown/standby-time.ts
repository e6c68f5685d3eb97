/** Attribution of a late acknowledgement to the standby's engine, its disk, or the link. */
import type { Layer } from "../../../api/monitoring-status.ts";
import type { DiskLoad, LayerCosts } from "./layer-costs.ts";
import { type Comparison, growthOf, type TimePart } from "./time-parts.ts";

function countResyncs({ primary, standby }: LayerCosts): number | undefined {
  const counts = [primary.resyncsCount, standby.resyncsCount].filter((count) => count !== undefined);
  return counts.length === 0 ? undefined : Math.max(...counts);
}

/** Returns true if a full copy that did not run before ran for at least half of the window. */
const isResyncing = ({ now, before }: Comparison): boolean => growthOf(countResyncs(now), countResyncs(before)) >= 0.5;

/** A full copy uses all available bandwidth, so it is the cause of any saturation while it runs. */
function layerOfLink(comparison: Comparison): Layer | undefined {
  if (countResyncs(comparison.now) === undefined) {
    return undefined;
  }
  return isResyncing(comparison) ? "Resync" : "ReplicationLink";
}

export const chargeLink = (comparison: Comparison, ms: number): TimePart => ({ layer: layerOfLink(comparison), ms });

/** On a busy node, a disk that keeps up can be six times slower than usual. */
const STALLED_LATENCY_FACTOR = 10;

/** Disk requests are counted on completion, so a stall of several seconds shows in a window only in part, or not at all. */
const mayStandbyDiskStall = ({ now, before }: Comparison): boolean =>
  [...(before.standby.disks ?? [])].some(([id, usual]) => {
    const { ms = 0, perMs = 0 } = now.standby.disks?.get(id) ?? {};
    return usual.ms > 0 && (perMs === 0 || ms > STALLED_LATENCY_FACTOR * usual.ms);
  });

/** Returns true if every other source of acknowledgement delay is measured, so that the remainder is due to the link. */
export const isRemainderDueToLink = (comparison: Comparison): boolean =>
  !mayStandbyDiskStall(comparison) &&
  [comparison.now, comparison.before].every(
    ({ primary, standby }) =>
      primary.engine !== undefined && standby.engine !== undefined && standby.disks !== undefined,
  );

/** Utilization above which a disk has a backlog. */
const BACKLOGGED = 0.5;

function listSlowerDisks({ now, before }: Comparison): readonly (DiskLoad & { disk: string; addedMs: number })[] {
  return [...(now.standby.disks ?? [])].flatMap(([disk, load]) => {
    const usualMs = before.standby.disks?.get(disk)?.ms ?? load.ms;
    return load.ms > 2 * usualMs ? [{ ...load, disk, addedMs: load.ms - usualMs }] : [];
  });
}

/** In FaultTolerant a standby whose disk has a backlog stops reading from the link for as long as it takes. */
export const claimBacklog = (comparison: Comparison): readonly TimePart[] =>
  listSlowerDisks(comparison)
    .filter(({ ms, perMs }) => ms * perMs >= BACKLOGGED)
    .map(({ disk }) => ({ layer: "StandbyDisk", disk, ms: Infinity }));

/**
 * With durable commits the standby syncs before it acknowledges, so even a disk that keeps up delays responses. Its added time is
 * divided among the checkpoints or requests that wait for it, which occur at the rate `waitsPerMs`.
 */
export const claimCommits = (comparison: Comparison, waitsPerMs: number): readonly TimePart[] =>
  (comparison.hasDurableCommits && waitsPerMs > 0 ? listSlowerDisks(comparison) : []).map(
    ({ disk, addedMs, perMs }) => ({ layer: "StandbyDisk", disk, ms: (addedMs * perMs) / waitsPerMs }),
  );

/** In HighAvailability with durable commits, a response waits for the standby after its writes. No engine measures that wait. */
export function claimConfirmation(comparison: Comparison): readonly TimePart[] {
  const { now, before, hasDurableCommits, isOutputBuffered } = comparison;
  return hasDurableCommits && !isOutputBuffered
    ? [chargeLink(comparison, growthOf(now.rttMs, before.rttMs)), ...claimCommits(comparison, now.requestsPerMs)]
    : [];
}
