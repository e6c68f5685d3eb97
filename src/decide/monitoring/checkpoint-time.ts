/** The time that a request loses to checkpoints: its answer is held longer, and the guest stands still for longer. */
import { insideMsOf, splitDiskRequests } from "./disk-time.ts";
import { type CheckpointCosts } from "./layer-costs.ts";
import { chargeEngineWait, chargeQemuWait, slowingOf, starvedMsOf } from "./processor-time.ts";
import { chargeLink, claimBacklog, isRestTheLinks } from "./standby-time.ts";
import { type Comparison, fitParts, growthOf, scaleParts, shareOut, type TimePart, totalMsOf } from "./time-parts.ts";

type Checkpoints = { readonly now: CheckpointCosts; readonly before: CheckpointCosts };

/**
 * How many times more pages a checkpoint has because the guest changes more. Checkpoints that are merely rarer have more pages
 * too, so the pages of a second must have grown as well. Less than twice as many is the ordinary scatter of a guest's work.
 */
export function pagesFactorOf({ now: { checkpoint: now }, before: { checkpoint: before } }: Comparison): number {
  if (now === undefined || before === undefined || before.pagesCount === 0) {
    return 1;
  }
  const factor = now.pagesCount / before.pagesCount;
  return factor >= 2 && factor * now.perMs >= 2 * before.perMs ? factor : 1;
}

/** A pause waits for the virtual processors to stop and for the disk requests under way; then the engine copies the pages. */
function splitPause(comparison: Comparison, { now, before }: Checkpoints): readonly TimePart[] {
  const slowing = Math.max(
    slowingOf(comparison.now.vcpus, comparison.before.vcpus),
    slowingOf(comparison.now.mainLoop, comparison.before.mainLoop),
  );
  const stopMs = growthOf(now.stopMs, before.stopMs);
  const drains = [...splitDiskRequests(comparison).values()].flat().filter(({ layer }) => layer === "Disk");
  const memoryMs = comparison.usual === comparison.now ? now.copyMs : before.pauseMs * (pagesFactorOf(comparison) - 1);
  return shareOut(growthOf(now.pauseMs, before.pauseMs), [
    ...fitParts([...chargeQemuWait(comparison, before.stopMs * (slowing - 1)), ...drains], stopMs),
    ...chargeQemuWait(comparison, Math.min(growthOf(now.saveMs, before.saveMs), before.saveMs * (slowing - 1))),
    chargeEngineWait(comparison, "primary", starvedMsOf(comparison, "primary")),
    { layer: "GuestMemory", ms: memoryMs },
  ]);
}

/** An engine that waits for a processor sends, answers or hears later, and more pages take longer on the same link. */
function splitAcknowledgement(comparison: Comparison, { now, before }: Checkpoints): readonly TimePart[] {
  return shareOut(growthOf(now.acknowledgeMs, before.acknowledgeMs), [
    chargeEngineWait(comparison, "primary", starvedMsOf(comparison, "primary")),
    { layer: "GuestMemory", ms: (before.acknowledgeMs ?? 0) * (pagesFactorOf(comparison) - 1) },
    chargeEngineWait(comparison, "standby", starvedMsOf(comparison, "standby")),
    chargeLink(comparison, growthOf(comparison.now.rttMs, comparison.before.rttMs)),
    ...claimBacklog(comparison),
    chargeLink(comparison, isRestTheLinks(comparison) ? Infinity : 0),
  ]);
}

/** A request that comes during a pause waits for half of it on average, and every further pause interrupts its work. */
function stoodMsOf({ pauseMs, perMs }: CheckpointCosts, insideMs: number): number {
  const stood = Math.min(0.9, pauseMs * perMs);
  return (stood * pauseMs) / 2 + (insideMs * stood) / (1 - stood);
}

/** The engine slows a guest down that changes more than the link carries: the guest changes more, or the link carries less. */
function chargeBrake(
  comparison: Comparison,
  { now, before }: Checkpoints,
  acknowledgement: readonly TimePart[],
): readonly TimePart[] {
  const braked = Math.min(0.9, growthOf(now.braked, before.braked));
  const ms = (insideMsOf(comparison.usual) * braked) / (1 - braked);
  return pagesFactorOf(comparison) > 1 ? [{ layer: "GuestMemory", ms }] : fitParts(acknowledgement, ms);
}

/** An answer may have to wait for the checkpoint before its own, so it feels a longer checkpoint up to twice. */
const CHECKPOINTS_WAITED_MAX = 2;

export function chargeCheckpoints(comparison: Comparison): readonly TimePart[] {
  const { now, before, usual, isHeld } = comparison;
  if (!isHeld || now.checkpoint === undefined || before.checkpoint === undefined) {
    return [];
  }
  const checkpoints = { now: now.checkpoint, before: before.checkpoint };
  const pause = splitPause(comparison, checkpoints);
  const acknowledgement = splitAcknowledgement(comparison, checkpoints);
  const held = fitParts(
    scaleParts([...pause, ...acknowledgement], CHECKPOINTS_WAITED_MAX),
    growthOf(now.holdMs, before.holdMs),
  );
  const insideMs = insideMsOf(usual);
  const stoodMs = growthOf(stoodMsOf(now.checkpoint, insideMs), stoodMsOf(before.checkpoint, insideMs));
  return [
    ...scaleParts(held, now.roundTripsCount),
    ...scaleParts(pause, stoodMs / Math.max(1e-9, totalMsOf(pause))),
    ...chargeBrake(comparison, checkpoints, acknowledgement),
  ];
}
