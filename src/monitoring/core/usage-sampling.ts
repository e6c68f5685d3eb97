/** Downsampling of a VM's cumulative counters into the intervals of its UsageHistory. */
import type { ProtectedVmStatus } from "../../api/protected-vm.ts";
import { USAGE_SAMPLES_MAX, type UsageSample } from "../../api/usage-history.ts";
import { elapsedSince } from "../../lib/elapsed.ts";
import { encodeTime } from "../../lib/encode-time.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { round } from "../../lib/round.ts";
import type { SideStats } from "../api/node-stats.ts";

export const USAGE_READ_INTERVAL_MS = 60_000;
const READINGS_PER_SAMPLE = 5;
const DAY_MS = 86_400_000;

export type UsageReading = {
  /** The agent's monotonic clock, for rates. */
  readonly agentMs: number;
  readonly wallMs: number;
  readonly side: SideStats;
  readonly memoryBytes: number | undefined;
  readonly checkpoint: ProtectedVmStatus["checkpoint"];
};

/** The readings since the last sample, starting with the one that ended it. */
export type OpenInterval = { readonly readings: readonly UsageReading[]; readonly isFirst: boolean };

/**
 * The first interval is short, so that a new VM soon has a sample. An interval also ends early when the VM stops or its
 * counters reset: the minutes before a failure are the interesting ones.
 */
export function addUsageReading(
  open: OpenInterval | undefined,
  reading: UsageReading | undefined,
): { readonly open: OpenInterval | undefined; readonly sample?: UsageSample | undefined } {
  const { readings = [], isFirst = true } = open ?? {};
  if (reading === undefined || !continues(readings.at(-1), reading)) {
    return { open: reading && { readings: [reading], isFirst: true }, sample: summarize(readings) };
  }
  const all = [...readings, reading];
  return isFirst || all.length > READINGS_PER_SAMPLE
    ? { open: { readings: [reading], isFirst: false }, sample: summarize(all) }
    : { open: { readings: all, isFirst } };
}

const continues = (last: UsageReading | undefined, next: UsageReading): boolean =>
  last?.side.instance === next.side.instance && next.agentMs > last.agentMs;

const rounded = (value: number): number | undefined => (value >= 0 ? Number(round(value)) : undefined);

function summarize([first, ...later]: readonly UsageReading[]): UsageSample | undefined {
  const last = later.at(-1);
  if (first === undefined || last === undefined) {
    return undefined;
  }
  const seconds = (last.agentMs - first.agentMs) / 1_000;
  // A counter that is absent gives NaN, and so no value.
  const rate = (read: (side: SideStats) => number | undefined): number =>
    ((read(last.side) ?? NaN) - (read(first.side) ?? NaN)) / seconds;
  const latencies = later.flatMap(({ checkpoint }) => checkpoint?.addedLatency ?? []);
  const values = {
    cpuPercent: rounded(Math.min(100, rate(({ vcpus }) => vcpus && vcpus.runMs / vcpus.count) / 10)),
    memoryMiB: measureMemory(last),
    iops: rounded(rate(({ disks }) => disks?.reduce((sum, { count }) => sum + count, 0))),
    packets: rounded(rate(({ packetsCount }) => packetsCount)),
    p50Ms: rounded(latencies.reduce((sum, { p50Ms }) => sum + p50Ms, 0) / latencies.length),
    p99Ms: rounded(Math.max(...latencies.map(({ p99Ms }) => p99Ms))),
  };
  return { at: encodeTime(last.wallMs), seconds: Math.round(seconds), ...omitUndefined(values) };
}

/** The guest can report any number as available. */
function measureMemory({ side, memoryBytes = NaN }: UsageReading): number | undefined {
  const usedBytes = memoryBytes - (side.memory?.availableBytes ?? NaN);
  return usedBytes >= 0 ? Math.round(usedBytes / 2 ** 20) : undefined;
}

/** Merges by time, so that a write can be retried, and drops what is older than a day. */
export const mergeUsageSamples = (samples: readonly UsageSample[], nowMs: number): UsageSample[] =>
  [...new Map(samples.map((sample) => [sample.at, sample])).values()]
    .filter(({ at }) => elapsedSince(Date.parse(at), nowMs) <= DAY_MS)
    .sort((one, other) => Date.parse(one.at) - Date.parse(other.at))
    .slice(-USAGE_SAMPLES_MAX);
