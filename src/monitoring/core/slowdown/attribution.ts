/**
 * Latency attribution: assigns the extra milliseconds of a request to layers. docs/reference/diagnosis-rules.md
 * explains each rule.
 *
 * Each layer reports its added time in its own unit, and the model estimates how much of it affects a request. A
 * symptom that several layers can cause is charged only if the stats that distinguish them are available.
 */
import { type Layer, LAYERS } from "../../../api/monitoring-status.ts";
import { chargeCheckpoints } from "./checkpoint-time.ts";
import { chargeDisks, inGuestMsOf, usualDiskMsOf } from "./disk-time.ts";
import type { LayerCosts } from "./layer-costs.ts";
import { isBaselineSaturated, layerOfGuestLoad, hasCpuUsageIncreased } from "./guest-load.ts";
import {
  chargeEngineWait,
  chargeQemuWait,
  starvedMsOf,
  contentionFactorOf,
  waitedMsOf,
  hasCpuWaitIncreased,
} from "./cpu-wait-time.ts";
import { claimConfirmation } from "./standby-time.ts";
import { type Comparison, fitParts, growthOf, type TimePart, totalMsOf } from "./time-parts.ts";

export type LayerShare = TimePart & { readonly layer: Layer };

export type Attribution = {
  readonly extraMs: number;
  /** The largest first. With `unexplainedMs` they add up to `extraMs`. */
  readonly shares: readonly LayerShare[];
  readonly unexplainedMs: number;
  readonly causes: readonly Layer[];
};

const ONE_CAUSE_SHARE = 0.5;
const TWO_CAUSES_SHARE = 0.7;
/** The period at which Linux refills a cgroup's CPU quota. */
const LIMIT_PERIOD_MS = 100;

/** Charges a request's compute time, which grows in proportion to the vCPUs' run queue wait. */
function chargeComputeTime(comparison: Comparison): readonly TimePart[] {
  const { now, before, usual } = comparison;
  if (usual.vcpus === undefined) {
    return [];
  }
  // A sleeping request does not compute: its CPU time is at most the guest's CPU time per probe. Without a healthy
  // window all sleep is in the one window, so a request gets only its share among the requests of all clients.
  const perMs = usual === now ? usual.requestsPerMs : usual.probesPerMs;
  const remainingMs = growthOf(inGuestMsOf(usual), usualDiskMsOf(usual));
  const runMs = Math.min(remainingMs / contentionFactorOf(usual.vcpus), usual.vcpus.run / perMs);
  const addedComputeMs = runMs * growthOf(contentionFactorOf(now.vcpus), contentionFactorOf(before.vcpus));
  // A request cannot have waited longer than the vCPUs did between two probes. Without disk stats its compute time is
  // unknown, so it gets only its share of the waits among the requests of all clients.
  const waitedPerMs = usual.primary.disks === undefined ? now.requestsPerMs : now.probesPerMs;
  return chargeQemuWait(comparison, Math.min(addedComputeMs, waitedMsOf(comparison, "vcpus", waitedPerMs)));
}

/** Lists measured delays that may or may not be on a request's path. They explain only the remainder. */
function listPossibleDelays(comparison: Comparison): readonly TimePart[] {
  const { now, before } = comparison;
  const throttled = Math.min(1, growthOf(now.throttled, before.throttled));
  // vCPUs that are never idle run or wait during every wait of the main thread, so that time is counted already.
  const mainLoopMs = isBaselineSaturated(comparison) ? 0 : waitedMsOf(comparison, "mainLoop", now.requestsPerMs);
  return [
    // However little a request computes, it waits for the next period if the CPU quota is exhausted.
    { layer: "ProcessorLimit", ms: now.roundTripsCount * throttled * LIMIT_PERIOD_MS },
    // Every packet passes QEMU's main thread, which may wait at the same time as the vCPUs or after them.
    ...chargeQemuWait(comparison, mainLoopMs),
    // A starved engine sees a response late.
    chargeEngineWait(comparison, "primary", now.roundTripsCount * starvedMsOf(comparison, "primary")),
    ...claimConfirmation(comparison),
  ];
}

/** `onPath` is the measured delay on the path of every response. */
function claimForDependency(
  comparison: Comparison,
  dependency: readonly TimePart[],
  onPath: readonly TimePart[],
): readonly TimePart[] {
  // A guest that waits for a dependency uses less CPU. A guest whose load has grown is the cause of its dependency's slowdown.
  if (hasCpuUsageIncreased(comparison) && layerOfGuestLoad(comparison) !== undefined) {
    return [];
  }
  const extraMs = growthOf(comparison.now.latencyMs, comparison.before.latencyMs);
  const remainingMs = growthOf(extraMs, totalMsOf(onPath));
  return dependency.flatMap((part) => {
    if (part.layer !== "Dependency") {
      // A dependency behind the guest's own link does not lose more to that link than the guest does.
      return fitParts([part], totalMsOf(onPath.filter(({ layer }) => layer === part.layer)));
    }
    // A request that calls a dependency incurs its full delay. If that does not fit beside the measured delays, there
    // was no call.
    return 4 * totalMsOf(onPath) >= extraMs && part.ms > 2 * remainingMs ? [] : part;
  });
}

function sumByLayer(parts: readonly TimePart[]): readonly LayerShare[] {
  const largestFirst = parts.filter(({ ms }) => ms > 0).toSorted((one, other) => other.ms - one.ms);
  return LAYERS.flatMap((layer) => {
    const layerParts = largestFirst.filter((part) => part.layer === layer);
    return layerParts.length === 0 ? [] : [{ ...layerParts[0], layer, ms: totalMsOf(layerParts) }];
  }).toSorted((one, other) => other.ms - one.ms);
}

/**
 * `isComplete`: every layer is measured. Otherwise the threshold is higher, because others may absorb the missing
 * layer's time.
 */
function chooseCauses([first, second]: readonly LayerShare[], extraMs: number, isComplete: boolean): readonly Layer[] {
  if (first !== undefined && first.ms >= (isComplete ? ONE_CAUSE_SHARE : TWO_CAUSES_SHARE) * extraMs) {
    return [first.layer];
  }
  return isComplete && first !== undefined && second !== undefined && first.ms + second.ms >= TWO_CAUSES_SHARE * extraMs
    ? [first.layer, second.layer]
    : [];
}

/** Returns true if the node's share exceeds both its normal variation and what the guest's own load could explain. */
function isNodeContentionConfirmed(comparison: Comparison, share: number): boolean {
  // A busier guest also waits more. If that load is not visible, the threshold is the same as with an unmeasured layer.
  return hasCpuWaitIncreased(comparison) && (!isBaselineSaturated(comparison) || share >= TWO_CAUSES_SHARE);
}

/** `dependency` is the time that a dependency has lost, if one slowed first. */
export function attributeSlowdown(
  comparison: Comparison,
  dependency: readonly TimePart[],
  unmeasured: readonly Layer[],
): Attribution {
  const { now, before } = comparison;
  const extraMs = growthOf(now.latencyMs, before.latencyMs);
  const disks = chargeDisks(comparison);
  const checkpoints = chargeCheckpoints(comparison);
  const onPath: readonly TimePart[] = [
    { layer: "ClientLink", ms: now.roundTripsCount * growthOf(now.pathMs, before.pathMs) },
    ...checkpoints.likely,
  ];
  // Delays on the path of every response come first, then estimates. Each takes only from the remainder.
  const claims: readonly (readonly TimePart[])[] = [
    onPath,
    [...disks.likely, ...chargeComputeTime(comparison)],
    claimForDependency(comparison, dependency, onPath),
    [...checkpoints.further, ...disks.further, ...listPossibleDelays(comparison)],
    // The queue inside a guest is not measured, but the saturation of its vCPUs is.
    [{ layer: layerOfGuestLoad(comparison), ms: extraMs }],
  ];
  const parts = claims.reduce((taken, claim) => [...taken, ...fitParts(claim, extraMs - totalMsOf(taken))], []);
  const shares = sumByLayer(parts);
  return {
    extraMs,
    shares,
    unexplainedMs: growthOf(extraMs, totalMsOf(shares)),
    causes:
      shares[0]?.layer === "NodeProcessor" && !isNodeContentionConfirmed(comparison, shares[0].ms / extraMs)
        ? []
        : chooseCauses(shares, extraMs, unmeasured.length === 0),
  };
}

/** Lists the layers whose stats are missing in either window. */
export function listUnmeasured({ now, before, isOutputBuffered, hasStandby }: Comparison): readonly Layer[] {
  const stats: Partial<Record<Layer, (costs: LayerCosts) => unknown>> = {
    ClientLink: ({ pathMs }) => pathMs,
    GuestLoad: ({ vcpus }) => vcpus,
    ProcessorLimit: ({ throttled }) => throttled,
    NodeProcessor: ({ vcpus }) => vcpus,
    Engine: ({ primary }) => primary.engine,
    Disk: ({ primary }) => primary.disks,
    Resync: ({ primary }) => primary.resyncsCount,
    ...(isOutputBuffered ? { GuestMemory: ({ checkpoint }) => checkpoint } : {}),
    ...(hasStandby
      ? {
          StandbyDisk: ({ standby }) => standby.disks,
          ReplicationLink: ({ checkpoint, rttMs }) => (isOutputBuffered ? checkpoint?.acknowledgeMs : rttMs),
        }
      : {}),
  };
  return LAYERS.filter((layer) => {
    const read = stats[layer];
    return read !== undefined && (read(now) === undefined || read(before) === undefined);
  });
}
