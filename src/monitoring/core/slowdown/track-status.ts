/** Conversion of a probe's state to its status, and back for a new operator leader. */
import type { ProbeSpec } from "../../../api/monitoring.ts";
import type { ProbeStatus, Slowdown } from "../../../api/monitoring-status.ts";
import { HEALTHY_ROUNDS_MIN, createHealthyWindow } from "./healthy-window.ts";
import { emptyTrack, type ProbeTrack } from "./probe-track.ts";
import { countBad, countRequests } from "./request-tally.ts";
import { scoreSlowness, poolRequests, trimmedMeanOf } from "./request-window.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

/** Measured milliseconds and percentages are only accurate to a tenth. */
export const toTenths = (value: number): number => Math.round(10 * value) / 10;

/** The time that a slowdown's shares add up to: its extra time, or all of it without a healthy window. */
export const attributableMsOf = ({ latencyMs, healthyMs = 0 }: Pick<Slowdown, "latencyMs" | "healthyMs">): number =>
  toTenths(Math.max(0, latencyMs - healthyMs));

/** The mean of the last ten seconds; undefined without responses. */
export const latestMsOf = ({ recent }: ProbeTrack): number | undefined =>
  recent.length === 0 ? undefined : trimmedMeanOf(poolRequests(recent.slice(-2)));

/** Percentage of recent requests that succeeded in time. */
export function withinPercentOf({ late, failed }: ProbeTrack): number | undefined {
  const share = ({ rounds }: ProbeTrack["late"]): number => 1 - countBad(rounds) / Math.max(1, countRequests(rounds));
  return failed.rounds.length === 0 ? undefined : toTenths(100 * share(late) * share(failed));
}

function describeStats(track: ProbeTrack, objective: ProbeSpec["objective"]): Partial<ProbeStatus> {
  const latencyMs = track.failedInARowCount > 0 && track.failed.isViolated ? undefined : latestMsOf(track);
  const withinPercent = objective === undefined ? undefined : withinPercentOf(track);
  const roundTripsCount = track.recent.at(-1)?.roundTripsCount;
  return {
    ...(latencyMs === undefined ? {} : { latencyMs: toTenths(latencyMs) }),
    ...omitUndefined({ withinPercent, roundTripsCount }),
  };
}

/** `problem` explains why the probe is not measured now. Where there is an objective, only the objective makes a probe Slow. */
export function describeTrack(
  { name, objective }: Pick<ProbeSpec, "name" | "objective">,
  track: ProbeTrack,
  problem: string | undefined,
): ProbeStatus {
  const known = { name, ...(track.healthy === undefined ? {} : { healthyMs: toTenths(track.healthy.latencyMs) }) };
  if (problem !== undefined) {
    return { ...known, state: "Unknown", trouble: problem.slice(0, 512) };
  }
  const measured = { ...describeStats(track, objective), ...known };
  if (track.failed.isViolated) {
    return { ...measured, state: "Failing", trouble: track.lastFailure ?? "too many requests fail" };
  }
  return { ...measured, ...evaluateResponses(track, objective) };
}

function evaluateResponses(
  track: ProbeTrack,
  objective: ProbeSpec["objective"],
): Pick<ProbeStatus, "state" | "trouble"> {
  // One or two failures are too few to call a probe failing, but without any response it is not in time either.
  if (track.recent.length === 0 && track.failedInARowCount > 0) {
    return { state: "Unknown", trouble: `its first requests have failed: ${track.lastFailure ?? "no response"}` };
  }
  const isSlow = objective === undefined ? track.slowSinceMs !== undefined : track.late.isViolated;
  return { state: isSlow ? "Slow" : "Met" };
}

function resumeSlowness(probe: ProbeStatus, ongoing: Slowdown | undefined): Pick<ProbeTrack, "slowSinceMs" | "late"> {
  const own = ongoing?.probe === probe.name ? ongoing : undefined;
  const wasSlower = own?.healthyMs !== undefined || isSlower(probe);
  return {
    slowSinceMs: ongoing !== undefined && wasSlower ? Date.parse(ongoing.since) : undefined,
    late: { rounds: [], isViolated: probe.state === "Slow" || (own !== undefined && !wasSlower) },
  };
}

/** The status has the healthy latency, but not the stats of the layers that went with it. */
export function resumeTrack(probe: ProbeStatus, ongoing: Slowdown | undefined, atMs: number): ProbeTrack {
  const { healthyMs, roundTripsCount = 1, state } = probe;
  const usual = { latencyMs: healthyMs ?? 0, roundTripsCount, probesPerMs: 0, rates: new Map<string, number>() };
  return {
    ...emptyTrack,
    ...resumeSlowness(probe, ongoing),
    healthy: healthyMs === undefined ? undefined : createHealthyWindow(usual, true, HEALTHY_ROUNDS_MIN),
    failed: { rounds: [], isViolated: state === "Failing" },
    lastFailure: state === "Failing" ? probe.trouble : undefined,
    measuredAtMs: state === "Unknown" && ongoing?.probe !== probe.name ? undefined : atMs,
  };
}

/** Returns true if the last requests of a probe took 15 ms and 40 % longer than usual. */
export const isSlower = ({ latencyMs, healthyMs }: Pick<ProbeStatus, "latencyMs" | "healthyMs">): boolean =>
  latencyMs !== undefined && healthyMs !== undefined && scoreSlowness(latencyMs, healthyMs) >= 1;
