/** Latency from run queue waits: a thread is runnable but has no CPU. */
import type { Layer } from "../../../api/monitoring-status.ts";
import type { ThreadLoad } from "./layer-costs.ts";
import type { SideRole } from "./layer-rates.ts";
import { ROUND_MS } from "./monitoring-round.ts";
import { layerOfGuestLoad, pagesFactorOf, hasCpuUsageIncreased } from "./guest-load.ts";
import { type Comparison, growthOf, type TimePart } from "./time-parts.ts";

/** A thread that runs less than this fraction of the time is scheduled too rarely for its waits to be meaningful. */
const RUN_MIN = 0.001;

/** Factor by which work takes longer than on a dedicated CPU. */
export const contentionFactorOf = (thread: ThreadLoad | undefined): number =>
  thread === undefined ? 1 : 1 + thread.wait / Math.max(RUN_MIN, thread.run);

/** Factor by which the same work takes longer than before; at least 1. */
export const slowdownFactorOf = (now: ThreadLoad | undefined, before: ThreadLoad | undefined): number =>
  now === undefined || before === undefined ? 1 : Math.max(1, contentionFactorOf(now) / contentionFactorOf(before));

/** The work of neighbours comes and goes, so on a contended node the waits for the same work vary by up to this factor. */
const WAIT_NOISE_FACTOR = 2;

/** The same after the variation that all threads of the node have in common is divided out. */
const RELATIVE_NOISE_FACTOR = 1.4;
/** An engine that usually waits less than this has priority over the neighbours, and does not show their load. */
const REFERENCE_CONTENTION_MIN = 1.25;
const QEMU_THREADS = ["vcpus", "mainLoop"] as const;

/**
 * Returns true if QEMU's threads have slowed clearly more than the engine on the same node. The scheduler spreads a
 * burst over all CPUs, so it delays both alike. Work that shares QEMU's CPUs or outweighs its cgroup does not.
 */
export function isQemuCrowdedOut({ now, before }: Pick<Comparison, "now" | "before">): boolean {
  const common = slowdownFactorOf(now.primary.engine, before.primary.engine);
  return (
    now.primary.engine !== undefined &&
    contentionFactorOf(before.primary.engine) >= REFERENCE_CONTENTION_MIN &&
    QEMU_THREADS.some((thread) => slowdownFactorOf(now[thread], before[thread]) > RELATIVE_NOISE_FACTOR * common)
  );
}

/** Returns true if one of QEMU's threads waits longer for the same work than the node's normal variation explains. */
export const hasCpuWaitIncreased = ({ now, before }: Pick<Comparison, "now" | "before">): boolean =>
  isQemuCrowdedOut({ now, before }) ||
  QEMU_THREADS.some(
    (thread) => contentionFactorOf(now[thread]) - 1 > WAIT_NOISE_FACTOR * (contentionFactorOf(before[thread]) - 1),
  );

/** Increase in a thread's wait fraction, excluding the wait that its additional work explains. */
function excessWaitOf(now: ThreadLoad | undefined, before: ThreadLoad | undefined): number {
  return now === undefined || before === undefined ? 0 : growthOf(now.wait, now.run * (contentionFactorOf(before) - 1));
}

/** The kernel counts throttling as waiting too. This is the part of QEMU's added waiting that the limit explains. */
function throttledFractionOf({ now, before }: Comparison): number {
  const throttled = growthOf(now.throttled, before.throttled);
  // Throttling stops all vCPUs, but the kernel may count that time only once.
  return throttled === 0 ? 0 : Math.min(1, (throttled * now.vcpusCount) / excessWaitOf(now.vcpus, before.vcpus));
}

const isQemuMeasured = ({ now, before }: Comparison): boolean =>
  [now, before].every(({ vcpus, throttled }) => vcpus !== undefined && throttled !== undefined);

/** The scheduler prefers a thread that mostly sleeps. A guest that works more loses that, and crowds out its own other threads. */
const layerOfContention = (comparison: Comparison): Layer | undefined =>
  hasCpuUsageIncreased(comparison) ? layerOfGuestLoad(comparison) : "NodeProcessor";

/** Divides time that QEMU's threads have waited between the guest's own limit and the other work of the node. */
export function chargeQemuWait(comparison: Comparison, ms: number): readonly TimePart[] {
  if (!isQemuMeasured(comparison)) {
    return [{ layer: undefined, ms }];
  }
  const limited = throttledFractionOf(comparison);
  return [
    { layer: "ProcessorLimit", ms: ms * limited },
    { layer: layerOfContention(comparison), ms: ms * (1 - limited) },
  ];
}

/**
 * CPU contention on the node also delays the guest. An engine that waits much more than the guest is starved on its own.
 */
function layerOfEngineWait(comparison: Comparison): Layer | undefined {
  const { now, before } = comparison;
  if (!isQemuMeasured(comparison)) {
    return undefined;
  }
  const byNode = 1 + (slowdownFactorOf(now.vcpus, before.vcpus) - 1) * (1 - throttledFractionOf(comparison));
  return byNode ** 2 >= slowdownFactorOf(now.primary.engine, before.primary.engine)
    ? layerOfContention(comparison)
    : "Engine";
}

export function chargeEngineWait(comparison: Comparison, role: SideRole, ms: number): TimePart {
  // An engine that has several times the pages to copy competes with the guest that changes them.
  if (hasCpuUsageIncreased(comparison) && pagesFactorOf(comparison) > 1) {
    return { layer: "GuestMemory", ms };
  }
  return { layer: role === "primary" ? layerOfEngineWait(comparison) : "Engine", role, ms };
}

/** Added wait of one of QEMU's threads per request, at the rate `perMs`. A pending request counts as one. */
export const waitedMsOf = ({ now, before }: Comparison, thread: "vcpus" | "mainLoop", perMs: number): number =>
  excessWaitOf(now[thread], before[thread]) / Math.max(perMs, 1 / Math.max(ROUND_MS, now.latencyMs));

/** Added CPU wait of an engine per checkpoint. */
export function starvedMsOf({ now, before }: Comparison, role: SideRole): number {
  const perMs = now.checkpoint?.perMs ?? 0;
  return perMs === 0 ? 0 : excessWaitOf(now[role].engine, before[role].engine) / perMs;
}
