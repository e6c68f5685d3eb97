/** Latency from the guest's disk requests. */
import type { LayerCosts } from "./layer-costs.ts";
import { chargeEngineWait, chargeQemuWait, slowdownFactorOf } from "./cpu-wait-time.ts";
import { sumOf } from "./request-window.ts";
import { chargeLink } from "./standby-time.ts";
import {
  type Claims,
  type Comparison,
  growthOf,
  scaleParts,
  allocateTime,
  type TimePart,
  totalMsOf,
} from "./time-parts.ts";

/** Time that a request spends inside the guest: its latency minus network round trips and output buffering. */
export const inGuestMsOf = ({ latencyMs, roundTripsCount, pathMs = 0, holdMs = 0 }: LayerCosts): number =>
  Math.max(0, latencyMs - roundTripsCount * (pathMs + holdMs));

const diskLoadOf = ({ primary }: LayerCosts): number =>
  sumOf([...(primary.disks?.values() ?? [])].map(({ ms, perMs }) => ms * perMs));

/**
 * Estimates the interval whose disk I/O is charged to one probe request. `likely` divides the I/O among the requests of
 * all clients. `most` is three times that, because a request may be counted twice and may queue behind another. Both
 * are capped by the probe interval, and by the I/O that fits into a request's usual time inside the guest.
 */
function spansOf(usual: LayerCosts): { readonly likely: number; readonly most: number } {
  // The hold is a mean over all packets, and a bare acknowledgement is held while its request is still in progress.
  const fitsMs = Math.max(inGuestMsOf(usual), usual.latencyMs / 4) / Math.max(1e-9, diskLoadOf(usual));
  return {
    likely: Math.min(1 / usual.requestsPerMs, fitsMs),
    most: Math.min(3 / usual.requestsPerMs, 1 / usual.probesPerMs, fitsMs),
  };
}

/** Usual disk wait of a request. */
export const usualDiskMsOf = (usual: LayerCosts): number => spansOf(usual).likely * diskLoadOf(usual);

/** QEMU's main thread carries every disk request, and the engine every write: their waits count as the disk's time. */
function claimForThreads(comparison: Comparison, usualMs: number): readonly TimePart[] {
  const { now, before, usual } = comparison;
  if ([now, before].some(({ mainLoop, primary }) => mainLoop === undefined || primary.engine === undefined)) {
    // Without the threads' stats a disk stands out only by having slowed more than the request as a whole.
    return [{ layer: undefined, ms: usualMs * growthOf(now.latencyMs / usual.latencyMs, 1) }];
  }
  return [
    ...chargeQemuWait(comparison, usualMs * (slowdownFactorOf(now.mainLoop, before.mainLoop) - 1)),
    chargeEngineWait(
      comparison,
      "primary",
      usualMs * (slowdownFactorOf(now.primary.engine, before.primary.engine) - 1),
    ),
  ];
}

/** In HighAvailability a write is done when the standby has it, so the link and the standby's disk are part of its time. */
function claimForMirror(comparison: Comparison, disk: string): readonly TimePart[] {
  const { now, before, isOutputBuffered, hasStandby } = comparison;
  if (isOutputBuffered || !hasStandby) {
    return [];
  }
  const [slower, usual] = [now, before].map(({ standby }) => standby.disks?.get(disk)?.ms);
  const isMeasured = ![slower, usual, now.rttMs, before.rttMs].includes(undefined);
  return [
    chargeLink(comparison, growthOf(now.rttMs, before.rttMs)),
    { layer: "StandbyDisk", disk, ms: growthOf(slower, usual) },
    { layer: undefined, ms: isMeasured ? 0 : Infinity },
  ];
}

/** Splits the added latency of one request to each disk among the layers. */
export function splitDiskRequests(comparison: Comparison): ReadonlyMap<string, readonly TimePart[]> {
  const { now, before } = comparison;
  return new Map(
    [...(before.primary.disks ?? [])].map(([disk, { ms }]) => [
      disk,
      allocateTime(growthOf(now.primary.disks?.get(disk)?.ms, ms), [
        ...claimForThreads(comparison, ms),
        ...claimForMirror(comparison, disk),
        { layer: "Disk", disk, ms: Infinity },
      ]),
    ]),
  );
}

/** Growth below this multiple of a disk's usual latency is noise. */
const SIGNIFICANT_LATENCY_FACTOR = 3;

/**
 * The number of disk requests per request does not depend on their latency, so it is taken from the usual window.
 * `further` is the additional time that a clearly slower disk may cost.
 */
export function chargeDisks(comparison: Comparison): Claims {
  const { now, before, isOutputBuffered } = comparison;
  const { likely, most } = spansOf(comparison.usual);
  // Long checkpoints also slow disk requests. Without their stats, the remainder may as well be a longer hold.
  const isHoldKnown = !isOutputBuffered || (now.checkpoint !== undefined && before.checkpoint !== undefined);
  const disks = [...splitDiskRequests(comparison)].map(([disk, parts]) => {
    const { ms = 0, perMs = 0 } = comparison.usual.primary.disks?.get(disk) ?? {};
    return { parts, perMs, isClearlySlower: totalMsOf(parts) >= SIGNIFICANT_LATENCY_FACTOR * ms };
  });
  return {
    likely: disks.flatMap(({ parts, perMs }) => scaleParts(parts, perMs * likely)),
    further: disks.flatMap(({ parts, perMs, isClearlySlower }) =>
      isClearlySlower && isHoldKnown ? scaleParts(parts, perMs * (most - likely)) : [],
    ),
  };
}
