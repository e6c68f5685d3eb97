/** Latency from checkpoints: longer output buffering and longer guest pauses. */
import { inGuestMsOf, splitDiskRequests } from "./disk-time.ts";
import type { CheckpointCosts } from "./layer-costs.ts";
import { pagesFactorOf } from "./guest-load.ts";
import { chargeEngineWait, chargeQemuWait, slowdownFactorOf, starvedMsOf } from "./cpu-wait-time.ts";
import { chargeLink, claimBacklog, claimCommits, isRemainderDueToLink } from "./standby-time.ts";
import {
  type Claims,
  type Comparison,
  fitParts,
  growthOf,
  scaleParts,
  allocateTime,
  type TimePart,
  totalMsOf,
} from "./time-parts.ts";

type Checkpoints = { readonly now: CheckpointCosts; readonly before: CheckpointCosts };

/** A pause waits for the vCPUs to stop and for in-flight disk requests; then the engine copies the pages. */
function splitPause(comparison: Comparison, { now, before }: Checkpoints): readonly TimePart[] {
  const slowdownFactor = Math.max(
    slowdownFactorOf(comparison.now.vcpus, comparison.before.vcpus),
    slowdownFactorOf(comparison.now.mainLoop, comparison.before.mainLoop),
  );
  const stopMs = growthOf(now.stopMs, before.stopMs);
  const drains = [...splitDiskRequests(comparison).values()].flat().filter(({ layer }) => layer === "Disk");
  const memoryMs = comparison.usual === comparison.now ? now.copyMs : before.pauseMs * (pagesFactorOf(comparison) - 1);
  return allocateTime(growthOf(now.pauseMs, before.pauseMs), [
    ...fitParts([...chargeQemuWait(comparison, before.stopMs * (slowdownFactor - 1)), ...drains], stopMs),
    ...chargeQemuWait(comparison, Math.min(growthOf(now.saveMs, before.saveMs), before.saveMs * (slowdownFactor - 1))),
    chargeEngineWait(comparison, "primary", starvedMsOf(comparison, "primary")),
    { layer: "GuestMemory", ms: memoryMs },
  ]);
}

/** A CPU-starved engine sends, acknowledges and receives later, and more pages take longer on the same link. */
function splitAcknowledgement(comparison: Comparison, { now, before }: Checkpoints): readonly TimePart[] {
  return allocateTime(growthOf(now.acknowledgeMs, before.acknowledgeMs), [
    chargeEngineWait(comparison, "primary", starvedMsOf(comparison, "primary")),
    { layer: "GuestMemory", ms: (before.acknowledgeMs ?? 0) * (pagesFactorOf(comparison) - 1) },
    chargeEngineWait(comparison, "standby", starvedMsOf(comparison, "standby")),
    chargeLink(comparison, growthOf(comparison.now.rttMs, comparison.before.rttMs)),
    ...claimCommits(comparison, now.perMs),
    ...claimBacklog(comparison),
    chargeLink(comparison, isRemainderDueToLink(comparison) ? Infinity : 0),
  ]);
}

/** A request that comes during a pause waits for half of it on average, and every further pause interrupts its work. */
function pausedMsOf({ pauseMs, perMs }: CheckpointCosts, inGuestMs: number): number {
  const pausedShare = Math.min(0.9, pauseMs * perMs);
  return (pausedShare * pauseMs) / 2 + (inGuestMs * pausedShare) / (1 - pausedShare);
}

/**
 * The engine throttles a guest whose dirty rate exceeds the link's throughput: either the rate rose or the throughput fell.
 */
function chargeThrottling(
  comparison: Comparison,
  { now, before }: Checkpoints,
  acknowledgement: readonly TimePart[],
): readonly TimePart[] {
  const throttledShare = Math.min(0.9, growthOf(now.throttledShare, before.throttledShare));
  const ms = (inGuestMsOf(comparison.usual) * throttledShare) / (1 - throttledShare);
  return pagesFactorOf(comparison) > 1 ? [{ layer: "GuestMemory", ms }] : fitParts(acknowledgement, ms);
}

/** A response may also wait for the checkpoint before its own, so a longer checkpoint delays it up to twice. */
const CHECKPOINTS_WAITED_MAX = 2;

/** A buffering delay below this multiple of its baseline is within the noise of a busy node. */
const SIGNIFICANT_DELAY_FACTOR = 3;

/**
 * Attributes checkpoint latency. The output buffering delay (`holdMs`) is a mean over checkpoints, but a response is
 * more likely to wait for a long one. So if the delay has clearly grown, `further` allows the same amount again.
 */
export function chargeCheckpoints(comparison: Comparison): Claims {
  const { now, before, usual, isOutputBuffered } = comparison;
  if (!isOutputBuffered || now.checkpoint === undefined || before.checkpoint === undefined) {
    return { likely: [], further: [] };
  }
  const checkpoints = { now: now.checkpoint, before: before.checkpoint };
  const pause = splitPause(comparison, checkpoints);
  const acknowledgement = splitAcknowledgement(comparison, checkpoints);
  const buffering = fitParts(
    scaleParts([...pause, ...acknowledgement], CHECKPOINTS_WAITED_MAX),
    growthOf(now.holdMs, before.holdMs),
  );
  const inGuestMs = inGuestMsOf(usual);
  const pausedMs = growthOf(pausedMsOf(now.checkpoint, inGuestMs), pausedMsOf(before.checkpoint, inGuestMs));
  const likely = [
    ...scaleParts(buffering, now.roundTripsCount),
    ...scaleParts(pause, pausedMs / Math.max(1e-9, totalMsOf(pause))),
    ...chargeThrottling(comparison, checkpoints, acknowledgement),
  ];
  const isClearlyLonger = totalMsOf(buffering) >= (SIGNIFICANT_DELAY_FACTOR - 1) * (before.holdMs ?? 0);
  return { likely, further: isClearlyLonger ? scaleParts(buffering, now.roundTripsCount) : [] };
}
