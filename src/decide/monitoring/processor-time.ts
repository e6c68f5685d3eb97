/** Time that is lost because a thread is ready and has no processor. */
import { type Layer } from "../../api/monitoring-status.ts";
import { type ThreadLoad } from "./layer-costs.ts";
import { type SideRole } from "./layer-rates.ts";
import { type Comparison, growthOf, type TimePart } from "./time-parts.ts";

/** A thread that runs less than this part of the time has too few turns for its waits to mean anything. */
const RUN_MIN = 0.001;

/** How many times longer work takes than it would with a processor of its own. */
export const stretchOf = (thread: ThreadLoad | undefined): number =>
  thread === undefined ? 1 : 1 + thread.wait / Math.max(RUN_MIN, thread.run);

/** How many times longer the same work takes than before; at least 1. */
export const slowingOf = (now: ThreadLoad | undefined, before: ThreadLoad | undefined): number =>
  now === undefined || before === undefined ? 1 : Math.max(1, stretchOf(now) / stretchOf(before));

/** The part of the time that a thread waits more than before. More work brings more waiting, which is the work's and not counted. */
function excessWaitOf(now: ThreadLoad | undefined, before: ThreadLoad | undefined): number {
  return now === undefined || before === undefined ? 0 : growthOf(now.wait, now.run * (stretchOf(before) - 1));
}

/** The kernel counts a used-up limit as waiting too. This is the part of QEMU's added waiting that the limit explains. */
function limitedPartOf({ now, before }: Comparison): number {
  const throttled = growthOf(now.throttled, before.throttled);
  // While the limit is used up all virtual processors stand still, and the kernel may count that time only once.
  return throttled === 0 ? 0 : Math.min(1, (throttled * now.vcpusCount) / excessWaitOf(now.vcpus, before.vcpus));
}

const isQemuMeasured = ({ now, before }: Comparison): boolean =>
  [now, before].every(({ vcpus, throttled }) => vcpus !== undefined && throttled !== undefined);

/** Divides time that QEMU's threads have waited between the guest's own limit and the other work of the node. */
export function chargeQemuWait(comparison: Comparison, ms: number): readonly TimePart[] {
  if (!isQemuMeasured(comparison)) {
    return [{ layer: undefined, ms }];
  }
  const limited = limitedPartOf(comparison);
  return [
    { layer: "ProcessorLimit", ms: ms * limited },
    { layer: "NodeProcessor", ms: ms * (1 - limited) },
  ];
}

/** A node that is short of processors lets the guest wait as well. An engine that waits much more than the guest starves alone. */
function layerOfEngineWait(comparison: Comparison): Layer | undefined {
  const { now, before } = comparison;
  if (!isQemuMeasured(comparison)) {
    return undefined;
  }
  const byNode = 1 + (slowingOf(now.vcpus, before.vcpus) - 1) * (1 - limitedPartOf(comparison));
  return byNode ** 2 >= slowingOf(now.primary.engine, before.primary.engine) ? "NodeProcessor" : "Engine";
}

export const chargeEngineWait = (comparison: Comparison, role: SideRole, ms: number): TimePart => ({
  layer: role === "primary" ? layerOfEngineWait(comparison) : "Engine",
  role,
  ms,
});

/** How much longer than before an engine waits for a processor in one checkpoint. */
export function starvedMsOf({ now, before }: Comparison, role: SideRole): number {
  const perMs = now.checkpoint?.perMs ?? 0;
  return perMs === 0 ? 0 : excessWaitOf(now[role].engine, before[role].engine) / perMs;
}

/** From here on requests queue inside the guest. */
const BUSY = 0.8;
const MORE_WORK = 1.5;

/** Whether the guest's processors are hardly ever idle, and that because they do more work, not because they get less time. */
export function isBusyByItself({ now, before, usual }: Comparison): boolean {
  if (now.vcpus === undefined || before.vcpus === undefined) {
    return false;
  }
  // A virtual processor cannot be wanted during a pause, nor while it needs QEMU's main thread and that thread waits.
  const stood =
    (now.checkpoint === undefined ? 0 : now.checkpoint.pauseMs * now.checkpoint.perMs) + (now.mainLoop?.wait ?? 0);
  const wanted = (now.vcpus.run + now.vcpus.wait) / now.vcpusCount;
  return wanted > BUSY * (1 - Math.min(0.5, stood)) && (usual === now || now.vcpus.run > MORE_WORK * before.vcpus.run);
}
