/**
 * Which layer explains the extra milliseconds of a request. docs/reference/diagnosis-rules.md has each rule with its reason.
 *
 * Each layer says in its own unit how much longer it takes, and the model says how much of that a request feels. A symptom that
 * several layers can cause is charged only if the figures that tell them apart are there.
 */
import { type Layer, LAYERS } from "../../../api/monitoring-status.ts";
import { chargeCheckpoints } from "./checkpoint-time.ts";
import { chargeDisks, insideMsOf, usualDiskMsOf } from "./disk-time.ts";
import { type LayerCosts } from "./layer-costs.ts";
import { hidesOwnWork, layerOfOwnWork, worksMore } from "./own-work.ts";
import {
  chargeEngineWait,
  chargeQemuWait,
  starvedMsOf,
  stretchOf,
  waitedMsOf,
  waitsClearlyMore,
} from "./processor-time.ts";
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
/** Linux gives a control group its processor time anew after so long. */
const LIMIT_PERIOD_MS = 100;

/** What a request computes takes as much longer as the virtual processors wait more. */
function chargeComputing(comparison: Comparison): readonly TimePart[] {
  const { now, before, usual } = comparison;
  if (usual.vcpus === undefined) {
    return [];
  }
  // A request that sleeps does not compute: it cannot have had more processor time than the guest had for each probe. Without a
  // healthy window all sleep is in the one window, so a request gets only its share among those of all clients.
  const perMs = usual === now ? usual.requestsPerMs : usual.probesPerMs;
  const leftMs = growthOf(insideMsOf(usual), usualDiskMsOf(usual));
  const runMs = Math.min(leftMs / stretchOf(usual.vcpus), usual.vcpus.run / perMs);
  const stretchedMs = runMs * growthOf(stretchOf(now.vcpus), stretchOf(before.vcpus));
  // A request cannot have waited longer than the processors did between two probes. Without the disks' figures nobody knows how
  // much of a request is computing, so it gets only its share of the waits among the requests of all clients.
  const waitedPerMs = usual.primary.disks === undefined ? now.requestsPerMs : now.probesPerMs;
  return chargeQemuWait(comparison, Math.min(stretchedMs, waitedMsOf(comparison, "vcpus", waitedPerMs)));
}

/** Time that is measured but may or may not lie on a request's way. It explains only what is left. */
function listPossible(comparison: Comparison): readonly TimePart[] {
  const { now, before } = comparison;
  const throttled = Math.min(1, growthOf(now.throttled, before.throttled));
  // Virtual processors that are never idle run or wait during every wait of the main thread, so that time is counted already.
  const mainLoopMs = hidesOwnWork(comparison) ? 0 : waitedMsOf(comparison, "mainLoop", now.requestsPerMs);
  return [
    // However little a request computes, it waits for the next period if it finds the limit used up.
    { layer: "ProcessorLimit", ms: now.roundTripsCount * throttled * LIMIT_PERIOD_MS },
    // Every packet passes QEMU's main thread, which may wait at the same time as the virtual processors or after them.
    ...chargeQemuWait(comparison, mainLoopMs),
    // A starved engine notices an answer late, and with the shim of an earlier release the hold counts only from then on.
    chargeEngineWait(comparison, "primary", now.roundTripsCount * starvedMsOf(comparison, "primary")),
  ];
}

/** `passed` is the time that every answer is seen to lose on its way. */
function claimForDependency(
  comparison: Comparison,
  dependency: readonly TimePart[],
  passed: readonly TimePart[],
): readonly TimePart[] {
  // A guest that waits for a dependency has less to do. One that has become busy slows its dependency, not the other way round.
  if (worksMore(comparison) && layerOfOwnWork(comparison) !== undefined) {
    return [];
  }
  const extraMs = growthOf(comparison.now.latencyMs, comparison.before.latencyMs);
  const leftMs = growthOf(extraMs, totalMsOf(passed));
  return dependency.flatMap((part) => {
    if (part.layer !== "Dependency") {
      // A dependency behind the guest's own link does not lose more to that link than the guest does.
      return fitParts([part], totalMsOf(passed.filter(({ layer }) => layer === part.layer)));
    }
    // A request that asks a dependency feels all of its delay. Where that does not fit beside what is measured, it does not ask.
    return 4 * totalMsOf(passed) >= extraMs && part.ms > 2 * leftMs ? [] : part;
  });
}

function sumByLayer(parts: readonly TimePart[]): readonly LayerShare[] {
  const largestFirst = parts.filter(({ ms }) => ms > 0).toSorted((one, other) => other.ms - one.ms);
  return LAYERS.flatMap((layer) => {
    const own = largestFirst.filter((part) => part.layer === layer);
    return own.length === 0 ? [] : [{ ...own[0], layer, ms: totalMsOf(own) }];
  }).toSorted((one, other) => other.ms - one.ms);
}

/** `isComplete`: every layer is measured. Otherwise the others may have taken the time of the missing one, so it takes more. */
function chooseCauses([first, second]: readonly LayerShare[], extraMs: number, isComplete: boolean): readonly Layer[] {
  if (first !== undefined && first.ms >= (isComplete ? ONE_CAUSE_SHARE : TWO_CAUSES_SHARE) * extraMs) {
    return [first.layer];
  }
  return isComplete && first !== undefined && second !== undefined && first.ms + second.ms >= TWO_CAUSES_SHARE * extraMs
    ? [first.layer, second.layer]
    : [];
}

/** Whether the node's share is more than its ups and downs, and more than the guest's own work could pass for. */
function isNodeProved(comparison: Comparison, share: number): boolean {
  // A guest with more work waits more too. Where that work cannot be seen, the node needs as much as beside an unmeasured layer.
  return waitsClearlyMore(comparison) && (!hidesOwnWork(comparison) || share >= TWO_CAUSES_SHARE);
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
  const passed: readonly TimePart[] = [
    { layer: "ClientLink", ms: now.roundTripsCount * growthOf(now.pathMs, before.pathMs) },
    ...checkpoints.likely,
  ];
  // What every answer has to pass comes first, then what is estimated, and each takes only what is left.
  const claims: readonly (readonly TimePart[])[] = [
    passed,
    [...disks.likely, ...chargeComputing(comparison)],
    claimForDependency(comparison, dependency, passed),
    [...checkpoints.further, ...disks.further, ...listPossible(comparison)],
    // Nobody measures the queue inside a guest, but that its processors are never idle any more is measured.
    [{ layer: layerOfOwnWork(comparison), ms: extraMs }],
  ];
  const parts = claims.reduce((taken, claim) => [...taken, ...fitParts(claim, extraMs - totalMsOf(taken))], []);
  const shares = sumByLayer(parts);
  return {
    extraMs,
    shares,
    unexplainedMs: growthOf(extraMs, totalMsOf(shares)),
    causes:
      shares[0]?.layer === "NodeProcessor" && !isNodeProved(comparison, shares[0].ms / extraMs)
        ? []
        : chooseCauses(shares, extraMs, unmeasured.length === 0),
  };
}

/** The layers whose figures one of the two windows lacks. */
export function listUnmeasured({ now, before, isHeld, hasStandby }: Comparison): readonly Layer[] {
  const figures: Partial<Record<Layer, (costs: LayerCosts) => unknown>> = {
    ClientLink: ({ pathMs }) => pathMs,
    GuestLoad: ({ vcpus }) => vcpus,
    ProcessorLimit: ({ throttled }) => throttled,
    NodeProcessor: ({ vcpus }) => vcpus,
    Engine: ({ primary }) => primary.engine,
    Disk: ({ primary }) => primary.disks,
    Resync: ({ primary }) => primary.resyncsCount,
    ...(isHeld ? { GuestMemory: ({ checkpoint }) => checkpoint } : {}),
    ...(hasStandby
      ? {
          StandbyDisk: ({ standby }) => standby.disks,
          ReplicationLink: ({ checkpoint, rttMs }) => (isHeld ? checkpoint?.acknowledgeMs : rttMs),
        }
      : {}),
  };
  return LAYERS.filter((layer) => {
    const read = figures[layer];
    return read !== undefined && (read(now) === undefined || read(before) === undefined);
  });
}
