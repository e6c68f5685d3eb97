/** Time series of a guest's added latency. The status has only the latest values, so the console collects them. */
import type { Span } from "./lanes.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

export type LatencySample = { readonly atMs: number; readonly p50Ms: number; readonly p99Ms: number };

/** Enough for one hour: metrics arrive every ten seconds and with every other status change. */
const SAMPLES_MAX = 720;
/** After three missed updates, the latency in between is unknown. */
const GAP_MS = 35_000;

/** Undefined while output does not wait for checkpoints, even if the status still has old metrics. */
export const findCheckpointMetrics = ({
  spec,
  status,
}: ProtectedVmView): NonNullable<ProtectedVmView["status"]>["checkpoint"] =>
  status?.resync !== undefined || spec?.mode === "HighAvailability" ? undefined : status?.checkpoint;

export const addLatencySample = (samples: readonly LatencySample[], next: LatencySample): readonly LatencySample[] =>
  [...samples, next].slice(-SAMPLES_MAX);

/** The samples from the beginning of the span on, in runs without a gap. */
export function listLatencyRuns(samples: readonly LatencySample[], span: Span): readonly (readonly LatencySample[])[] {
  const runs: LatencySample[][] = [];
  let lastMs = -Infinity;
  for (const sample of samples.filter(({ atMs }) => atMs >= span.fromMs)) {
    if (sample.atMs - lastMs > GAP_MS) {
      runs.push([]);
    }
    runs.at(-1)?.push(sample);
    lastMs = sample.atMs;
  }
  return runs;
}

/** Returns the sample that was current at that time, if any. */
export const findLatencyAt = (samples: readonly LatencySample[], ms: number): LatencySample | undefined =>
  samples.findLast(({ atMs }) => atMs <= ms && ms - atMs <= GAP_MS);
