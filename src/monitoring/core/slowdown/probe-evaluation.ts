/** Per-round evaluation of one probe or Service: whether its samples count, and its resulting status. */
import type { ProbeSpec } from "../../../api/monitoring.ts";
import type { ProbeStatus } from "../../../api/monitoring-status.ts";
import type { ProbeSample } from "../../api/prober-protocol.ts";
import {
  SLOWDOWN_EXPIRY_MS,
  emptyTrack,
  isTrackSlow,
  isFailingForLong,
  type ProbeTrack,
  restartTrack,
  stepTrack,
} from "./probe-track.ts";
import { emptyTally } from "./request-tally.ts";
import type { RoundReading } from "./round-reading.ts";
import { listElevatedRounds } from "./slowness.ts";
import { describeTrack } from "./track-status.ts";

/** A request times out after ten seconds, so a running probe has a sample within this time. */
const SAMPLE_TIMEOUT_MS = 20_000;

function expireSlowdown(track: ProbeTrack, atMs: number): ProbeTrack {
  return isFailingForLong(track, atMs) ? { ...track, recent: [], slowSinceMs: undefined, late: emptyTally } : track;
}

/** A move resets the healthy window, unless the probe was slow: a remedy that did not help is not the new normal. */
function prepare(track: ProbeTrack, { discontinuity, round }: RoundReading): ProbeTrack {
  if (round.atMs - (track.measuredAtMs ?? round.atMs) > SLOWDOWN_EXPIRY_MS) {
    return { ...restartTrack(track), slowSinceMs: undefined, late: emptyTally, measuredAtMs: undefined };
  }
  if (discontinuity === undefined) {
    return track;
  }
  const { healthy, recent } = track;
  const wasSlow = isTrackSlow(track) || (healthy !== undefined && listElevatedRounds(recent, healthy).length > 1);
  return { ...restartTrack(track), healthy: discontinuity === "moved" && !wasSlow ? undefined : healthy };
}

function explainMissingSamples({ measuredAtMs = -Infinity }: ProbeTrack, atMs: number): string | undefined {
  return atMs - measuredAtMs > SAMPLE_TIMEOUT_MS
    ? "the prober has no result yet; if this persists, check the log of its pod"
    : undefined;
}

type Observation = {
  readonly samples: readonly ProbeSample[] | undefined;
  /** The reason that this target is not probed. */
  readonly problem?: string | undefined;
  /** True if a slowdown starting in this round would have no cause other than the node's CPUs. */
  readonly hasNoOtherCause?: boolean;
};

export function evaluateProbe(
  probe: Pick<ProbeSpec, "name" | "objective">,
  before: ProbeTrack | undefined,
  reading: RoundReading,
  { samples = [], problem, hasNoOtherCause }: Observation,
): { readonly track: ProbeTrack; readonly status: ProbeStatus } {
  const { round, spanMs, rates } = reading;
  const prepared = prepare(expireSlowdown(before ?? emptyTrack, round.atMs), reading);
  // A probe without its password has sent no request to the guest.
  const credentialsProblem = samples.find(({ failure }) => failure?.code === "NoCredentials")?.failure?.message;
  const blocker = problem ?? reading.problem ?? credentialsProblem;
  const input = {
    atMs: round.atMs,
    spanMs,
    samples,
    rates,
    isProtected: round.isInSync,
    objective: probe.objective,
    hasNoOtherCause: hasNoOtherCause === true,
  };
  const track = blocker === undefined && samples.length > 0 ? stepTrack(prepared, input) : prepared;
  return { track, status: describeTrack(probe, track, blocker ?? explainMissingSamples(track, round.atMs)) };
}
