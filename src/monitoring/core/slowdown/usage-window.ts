/** Resource usage of a guest between two rounds. */
import type { MonitoringStatus } from "../../../api/monitoring-status.ts";
import type { SideStats } from "../../api/node-stats.ts";
import type { MeasuredSide, MonitoringRound } from "./monitoring-round.ts";

/** The kernel adds to a thread's times only now and then, so a shorter window is mostly noise. */
export const WINDOW_MS_MIN = 1_000;
/** The mean of a longer window would hide the peaks in it. */
const WINDOW_MS_MAX = 60_000;

export type UsageWindow = {
  readonly ms: number;
  readonly vcpusCount: number;
  readonly limitCores: number | undefined;
  /** Mean number of vCPUs that were running or runnable. */
  readonly demandVcpus: number;
  readonly runMs: number;
  readonly throttledMs: number;
  /** Mean output buffering delay; 0 without output. */
  readonly holdMs: number;
};

/** Undefined after a counter reset, without vCPU stats, or if the readings are too far apart. */
export function measureUsage(before: MeasuredSide, now: MeasuredSide): UsageWindow | undefined {
  const ms = now.node.atMs - before.node.atMs;
  const { vcpus, limit } = now.side;
  const earlier = before.side.vcpus;
  if (!isSameSide(before, now) || vcpus === undefined || earlier === undefined || ms > WINDOW_MS_MAX) {
    return undefined;
  }
  const runMs = vcpus.runMs - earlier.runMs;
  const waitMs = vcpus.waitMs - earlier.waitMs;
  if (Math.min(ms, runMs, waitMs) < 0) {
    return undefined;
  }
  return {
    ms,
    vcpusCount: vcpus.count,
    limitCores: limit?.cores,
    demandVcpus: Math.min(vcpus.count, (runMs + waitMs) / Math.max(1, ms)),
    runMs,
    throttledMs: measureThrottling(before.side, now.side),
    holdMs: measureMeanHold(before.side, now.side),
  };
}

const isSameSide = (one: MeasuredSide, other: MeasuredSide): boolean =>
  one.node.node === other.node.node && one.side.instance === other.side.instance;

const measureThrottling = ({ limit: before }: SideStats, { limit: now }: SideStats): number =>
  before === undefined || now === undefined ? 0 : Math.max(0, now.throttledMs - before.throttledMs);

const measureMeanHold = ({ hold: before }: SideStats, { hold: now }: SideStats): number =>
  before === undefined || now === undefined || now.count <= before.count
    ? 0
    : Math.max(0, now.ms - before.ms) / (now.count - before.count);

/**
 * Returns true if a probe misses its objective, and each late request of this round was late only due to output buffering.
 */
export function missesSloDueToBuffering(
  { mode, spec, probed }: MonitoringRound,
  status: MonitoringStatus,
  { holdMs }: UsageWindow,
): boolean {
  if (mode !== "FaultTolerant" || "problem" in probed) {
    return false;
  }
  return (spec.probes ?? []).some(({ name, objective }) => {
    if (objective === undefined || !status.probes.some((each) => each.name === name && each.state === "Slow")) {
      return false;
    }
    const samples = Object.hasOwn(probed.probes, name) ? (probed.probes[name] ?? []) : [];
    const late = samples.filter(({ ms, failure }) => failure === undefined && ms > objective.latencyMs);
    return late.length > 0 && late.every((each) => each.ms - each.roundTripsCount * holdMs <= objective.latencyMs);
  });
}
