/** Detection of increased load in the guest itself: more computation, or more dirty memory. */
import type { Layer } from "../../../api/monitoring-status.ts";
import type { Comparison } from "./time-parts.ts";

/**
 * Factor by which a checkpoint's pages have grown because the guest dirties more. Less frequent checkpoints also have
 * more pages, so the pages per second must have grown too. A factor below 2 is normal variation.
 */
export function pagesFactorOf({ now: { checkpoint: now }, before: { checkpoint: before } }: Comparison): number {
  if (now === undefined || before === undefined || before.pagesCount === 0) {
    return 1;
  }
  const factor = now.pagesCount / before.pagesCount;
  return factor >= 2 && factor * now.perMs >= 2 * before.perMs ? factor : 1;
}

/** Utilization above which requests queue inside the guest. */
const SATURATION_THRESHOLD = 0.8;
const LOAD_INCREASE_FACTOR = 1.5;

/** Returns true if the guest gets clearly more CPU time than before, so that none was taken from it. */
export const hasCpuUsageIncreased = ({ now, before }: Comparison): boolean =>
  now.vcpus !== undefined && before.vcpus !== undefined && now.vcpus.run > LOAD_INCREASE_FACTOR * before.vcpus.run;

/** Returns true if the vCPUs are saturated because they do more work, not because they get less CPU time. */
function isSaturatedByOwnLoad(comparison: Comparison): boolean {
  const { now, before, usual } = comparison;
  if (now.vcpus === undefined || before.vcpus === undefined) {
    return false;
  }
  // A vCPU is not runnable during a pause, nor while it needs QEMU's main thread and that thread waits.
  const blockedShare =
    (now.checkpoint === undefined ? 0 : now.checkpoint.pauseMs * now.checkpoint.perMs) + (now.mainLoop?.wait ?? 0);
  const demand = (now.vcpus.run + now.vcpus.wait) / now.vcpusCount;
  return (
    demand > SATURATION_THRESHOLD * (1 - Math.min(0.5, blockedShare)) &&
    (usual === now || hasCpuUsageIncreased(comparison))
  );
}

/** Returns true if the vCPUs were already saturated in the healthy window, so that more load does not show in the stats. */
export const isBaselineSaturated = ({ now, before: { vcpus, vcpusCount }, usual }: Comparison): boolean =>
  usual !== now && vcpus !== undefined && (vcpus.run + vcpus.wait) / vcpusCount > SATURATION_THRESHOLD;

/** The layer of the work that keeps the guest's vCPUs busy; undefined if they are not busy, or the work is not known. */
export function layerOfGuestLoad(comparison: Comparison): Layer | undefined {
  // A process that dirties much memory also keeps the vCPUs busy, and only the checkpoint stats distinguish the two.
  if (!isSaturatedByOwnLoad(comparison) || (comparison.isOutputBuffered && comparison.now.checkpoint === undefined)) {
    return undefined;
  }
  return pagesFactorOf(comparison) > 1 ? "GuestMemory" : "GuestLoad";
}
