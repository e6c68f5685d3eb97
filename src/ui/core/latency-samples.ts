/** Time series of a guest's added latency. The console collects the latest values from the status, until they are recorded. */
import type { Span } from "./lanes.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

/** A recorded sample covers the `spanMs` before `atMs`. */
export type ChartSample = { readonly atMs: number; readonly spanMs?: number };
export type LatencySample = ChartSample & { readonly p50Ms: number; readonly p99Ms: number };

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
export function listSampleRuns<T extends ChartSample>(samples: readonly T[], span: Span): readonly (readonly T[])[] {
  const runs: T[][] = [];
  let lastMs = -Infinity;
  for (const sample of samples.filter(({ atMs }) => atMs >= span.fromMs)) {
    if (sample.atMs - (sample.spanMs ?? 0) - lastMs > GAP_MS) {
      runs.push([]);
    }
    runs.at(-1)?.push(sample);
    lastMs = sample.atMs;
  }
  return runs;
}

/** Returns the sample that was current at that time, if any. */
export const findSampleAt = <T extends ChartSample>(samples: readonly T[], ms: number): T | undefined =>
  samples.findLast(({ atMs, spanMs = 0 }) => atMs - spanMs <= ms && ms - atMs <= GAP_MS);
