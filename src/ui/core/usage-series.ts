/** Chart series from a VM's UsageHistory. */
import type { UsageSample } from "../../api/usage-history.ts";
import { round } from "../../lib/round.ts";
import { formatSize } from "../../lib/size.ts";
import type { LatencySample, ChartSample } from "./latency-samples.ts";

export type UsageSeries = {
  readonly label: string;
  readonly points: readonly (ChartSample & { readonly value: number })[];
  /** The axis reaches at least this value. */
  readonly floor: number;
  readonly format: (value: number) => string;
};

const timeOf = ({ at, seconds }: UsageSample): ChartSample => ({ atMs: Date.parse(at), spanMs: 1_000 * seconds });

/** Omits metrics without any value. */
export function listUsageSeries(samples: readonly UsageSample[], memoryBytes = 0): readonly UsageSeries[] {
  const pointsOf = (field: Exclude<keyof UsageSample, "at">): UsageSeries["points"] =>
    samples.flatMap((sample) => (sample[field] === undefined ? [] : [{ ...timeOf(sample), value: sample[field] }]));
  const all: readonly UsageSeries[] = [
    { label: "CPU", points: pointsOf("cpuPercent"), floor: 100, format: (value) => `${round(value)} %` },
    {
      label: "Memory",
      points: pointsOf("memoryMiB"),
      floor: memoryBytes / 2 ** 20,
      format: (value) => formatSize(value * 2 ** 20),
    },
    { label: "Disk", points: pointsOf("iops"), floor: 10, format: (value) => `${round(value)} IOPS` },
    { label: "Sent", points: pointsOf("packets"), floor: 10, format: (value) => `${round(value)} pkt/s` },
  ];
  return all.filter(({ points }) => points.length > 0);
}

/** The recorded latency, continued by the samples that the page has collected since. */
export function joinLatency(samples: readonly UsageSample[], live: readonly LatencySample[]): readonly LatencySample[] {
  const recorded = samples.flatMap((sample) => {
    const { p50Ms, p99Ms } = sample;
    return p50Ms === undefined || p99Ms === undefined ? [] : [{ ...timeOf(sample), p50Ms, p99Ms }];
  });
  return [...recorded, ...live.filter(({ atMs }) => atMs > (recorded.at(-1)?.atMs ?? 0))];
}

/** One interval, and the time to write it. */
const CURRENT_MS = 7 * 60_000;

export const findCurrentUsage = (samples: readonly UsageSample[], nowMs: number): UsageSample | undefined =>
  samples.findLast(({ at }) => nowMs - Date.parse(at) <= CURRENT_MS);
