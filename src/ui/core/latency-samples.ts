/** The added latency of a guest over time. The status has only the latest figures, so whoever shows a curve collects them. */
import { type Span } from "./lanes.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";

export type LatencySample = { readonly atMs: number; readonly p50Ms: number; readonly p99Ms: number };

/** Figures come every ten seconds, and with each other change of the status; this is room for an hour of both. */
const SAMPLES_MAX = 720;
/** After three writes that did not come, nobody knows what the latency was in between. */
const GAP_MS = 35_000;

/** Undefined while the guest's answers do not wait for checkpoints, whatever figures the status still has. */
export const findCheckpointFigures = ({ spec, status }: ShownVm): NonNullable<ShownVm["status"]>["checkpoint"] =>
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

/** The sample that held at that moment, if there is one. */
export const findLatencyAt = (samples: readonly LatencySample[], ms: number): LatencySample | undefined =>
  samples.findLast(({ atMs }) => atMs <= ms && ms - atMs <= GAP_MS);
