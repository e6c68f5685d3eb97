/** Detection of increased load in the guest itself: more computation, or more dirty memory. */
import type { Layer } from "../../../api/monitoring-status.ts";
import type { LayerCosts } from "./layer-costs.ts";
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
/** The run time of unchanged work varies by up to this factor. */
const RUN_NOISE_FACTOR = 1.15;

type Windows = Pick<Comparison, "now" | "before" | "usual">;

/** Fraction of time in which a vCPU has work, whether it runs or waits for a CPU. */
const demandOf = ({ vcpus, vcpusCount }: LayerCosts): number =>
  vcpus === undefined ? 0 : (vcpus.run + vcpus.wait) / vcpusCount;

function isSaturated(costs: LayerCosts): boolean {
  const { checkpoint, mainLoop } = costs;
  // A vCPU is not runnable during a pause, nor while it needs QEMU's main thread and that thread waits.
  const blockedShare = (checkpoint === undefined ? 0 : checkpoint.pauseMs * checkpoint.perMs) + (mainLoop?.wait ?? 0);
  return demandOf(costs) > SATURATION_THRESHOLD * (1 - Math.min(0.5, blockedShare));
}

/**
 * Returns true if the guest gets clearly more CPU time than before, so that none was taken from it. Run time cannot
 * exceed the vCPUs' capacity or their share of a contended node, so a small increase suffices if it used up the idle time.
 */
export function hasCpuUsageIncreased({ now, before }: Windows): boolean {
  const hasLostIdleTime = demandOf(now) > SATURATION_THRESHOLD && 1 - demandOf(now) < (1 - demandOf(before)) / 3;
  const factor = hasLostIdleTime ? RUN_NOISE_FACTOR : LOAD_INCREASE_FACTOR;
  return now.vcpus !== undefined && before.vcpus !== undefined && now.vcpus.run > factor * before.vcpus.run;
}

/** Returns true if the vCPUs are saturated because they do more work, not because they get less CPU time. */
export const isSaturatedByOwnLoad = (windows: Windows): boolean =>
  isSaturated(windows.now) && (windows.usual === windows.now || hasCpuUsageIncreased(windows));

/** Returns true if the vCPUs were already saturated in the healthy window, so that more load does not show in the stats. */
export const isBaselineSaturated = ({ now, before, usual }: Windows): boolean =>
  usual !== now && demandOf(before) > SATURATION_THRESHOLD;

/** The layer of the work that keeps the guest's vCPUs busy; undefined if they are not busy, or the work is not known. */
export function layerOfGuestLoad(comparison: Comparison): Layer | undefined {
  // A process that dirties much memory also keeps the vCPUs busy, and only the checkpoint stats distinguish the two.
  if (!isSaturatedByOwnLoad(comparison) || (comparison.isOutputBuffered && comparison.now.checkpoint === undefined)) {
    return undefined;
  }
  return pagesFactorOf(comparison) > 1 ? "GuestMemory" : "GuestLoad";
}
