/**
 * Which layer explains the extra milliseconds of a request. docs/monitoring-causes.md has each rule with its reason.
 *
 * Each layer says in its own unit how much longer it takes, and the model says how much of that a request feels. A symptom that
 * several layers can cause is charged only if the figures that tell them apart are there.
 */
import { type Layer, LAYERS } from "../../api/monitoring-status.ts";
import { chargeCheckpoints, pagesFactorOf } from "./checkpoint-time.ts";
import { chargeDisks, insideMsOf, usualDiskMsOf } from "./disk-time.ts";
import { type LayerCosts } from "./layer-costs.ts";
import { chargeEngineWait, chargeQemuWait, isBusyByItself, starvedMsOf, stretchOf } from "./processor-time.ts";
import { type Claims, type Comparison, fitParts, growthOf, type TimePart, totalMsOf } from "./time-parts.ts";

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
  return chargeQemuWait(comparison, runMs * growthOf(stretchOf(now.vcpus), stretchOf(before.vcpus)));
}

/** Time that is measured but may or may not lie on a request's way. It explains only what is left. */
function listPossible(comparison: Comparison): readonly TimePart[] {
  const { now, before } = comparison;
  const throttled = Math.min(1, growthOf(now.throttled, before.throttled));
  return [
    // However little a request computes, it waits for the next period if it finds the limit used up.
    { layer: "ProcessorLimit", ms: now.roundTripsCount * throttled * LIMIT_PERIOD_MS },
    // A starved engine notices an answer late, and with the shim of an earlier release the hold counts only from then on.
    chargeEngineWait(comparison, "primary", now.roundTripsCount * starvedMsOf(comparison, "primary")),
  ];
}

/** Nobody measures the queue inside a guest, but that its processors are never idle any more is measured. */
function claimForGuest(comparison: Comparison, ms: number): readonly TimePart[] {
  // A program that changes much memory keeps the processors busy too, and only the checkpoints tell the two apart.
  if (!isBusyByItself(comparison) || (comparison.isHeld && comparison.now.checkpoint === undefined)) {
    return [];
  }
  return [{ layer: pagesFactorOf(comparison) > 1 ? "GuestMemory" : "GuestLoad", ms }];
}

function sumByLayer(parts: readonly TimePart[]): readonly LayerShare[] {
  const largestFirst = parts.filter(({ ms }) => ms > 0).toSorted((one, other) => other.ms - one.ms);
  return LAYERS.flatMap((layer) => {
    const own = largestFirst.filter((part) => part.layer === layer);
    return own.length === 0 ? [] : [{ ...own[0], layer, ms: totalMsOf(own) }];
  }).toSorted((one, other) => other.ms - one.ms);
}

function chooseCauses([first, second]: readonly LayerShare[], extraMs: number): readonly Layer[] {
  if (first !== undefined && first.ms >= ONE_CAUSE_SHARE * extraMs) {
    return [first.layer];
  }
  return first !== undefined && second !== undefined && first.ms + second.ms >= TWO_CAUSES_SHARE * extraMs
    ? [first.layer, second.layer]
    : [];
}

/** `dependency` is the time that a dependency has lost, if one slowed first. */
export function attributeSlowdown(comparison: Comparison, dependency: Claims): Attribution {
  const { now, before } = comparison;
  const extraMs = growthOf(now.latencyMs, before.latencyMs);
  const disks = chargeDisks(comparison);
  // What every answer has to pass comes first, then what is estimated, and each takes only what is left.
  const claims: readonly (readonly TimePart[])[] = [
    [
      { layer: "ClientLink", ms: now.roundTripsCount * growthOf(now.pathMs, before.pathMs) },
      ...chargeCheckpoints(comparison),
    ],
    [...disks.likely, ...chargeComputing(comparison)],
    dependency.likely,
    [...disks.further, ...dependency.further, ...listPossible(comparison)],
  ];
  const parts = claims.reduce((taken, claim) => [...taken, ...fitParts(claim, extraMs - totalMsOf(taken))], []);
  const named = parts.filter(({ layer }) => layer !== undefined);
  const shares = sumByLayer([...named, ...claimForGuest(comparison, growthOf(extraMs, totalMsOf(parts)))]);
  return {
    extraMs,
    shares,
    unexplainedMs: growthOf(extraMs, totalMsOf(shares)),
    causes: chooseCauses(shares, extraMs),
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
