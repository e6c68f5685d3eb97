/** Latency chart of a VM's timeline: the added latency against the user's limit. */
import { type ReactNode, useEffect, useState } from "react";
import type { Span } from "../../core/lanes.ts";
import {
  addLatencySample,
  findCheckpointMetrics,
  type LatencySample,
  listSampleRuns,
} from "../../core/latency-samples.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { round } from "../../../lib/round.ts";
import "./latency-curve.css";

export const CURVE_HEIGHT = 104;
const TOP = 12;
const BASELINE = CURVE_HEIGHT - 12;

/** Records a sample whenever the status has new metrics. The epoch distinguishes new samples with equal values. */
export function useLatencySamples(vm: ProtectedVmView, isLive: boolean): readonly LatencySample[] {
  const [samples, setSamples] = useState<readonly LatencySample[]>([]);
  const { epoch, addedLatency } = findCheckpointMetrics(vm) ?? {};
  const { p50Ms, p99Ms } = addedLatency ?? {};
  useEffect(() => {
    if (isLive && p50Ms !== undefined && p99Ms !== undefined) {
      const sample = { atMs: Date.now(), p50Ms, p99Ms };
      setSamples((before) => addLatencySample(before, sample));
    }
  }, [isLive, epoch, p50Ms, p99Ms]);
  return samples;
}

type LatencyCurveProps = {
  readonly samples: readonly LatencySample[];
  readonly limitMs: number | undefined;
  readonly span: Span;
  readonly x: (ms: number) => number;
};

export function LatencyCurve({ samples, limitMs, span, x }: LatencyCurveProps): ReactNode {
  const runs = listSampleRuns(samples, span);
  const topMs = Math.ceil(Math.max(1, limitMs ?? 0, ...runs.flat().map(({ p99Ms }) => p99Ms)));
  const y = (ms: number): number => BASELINE - (ms / topMs) * (BASELINE - TOP);
  const [left, right] = [x(span.fromMs), x(span.toMs)];
  // The page's clock moves only every few seconds, so the newest sample may be ahead of it.
  const formatPoints = (run: readonly LatencySample[], field: "p50Ms" | "p99Ms"): string =>
    run.map((each) => `${Math.min(right, x(each.atMs)).toFixed(1)} ${y(each[field]).toFixed(1)}`).join("L");
  return (
    <g>
      <text className="tw-axis tw-axis--node" x={left - 10} y={y(topMs / 2) + 4} textAnchor="end">
        Latency
      </text>
      {[0, topMs].map((ms) => (
        <g key={ms} transform={`translate(0 ${y(ms)})`}>
          <text className="tw-axis" x={left - 10} y="4" textAnchor="end">
            {round(ms)} ms
          </text>
          {ms !== limitMs && <line className="tw-lane__ground" x1={left} x2={right} />}
        </g>
      ))}
      {runs.map((run) => (
        <g key={run[0]?.atMs}>
          <path
            className="tw-curve__band"
            d={`M${formatPoints(run, "p99Ms")}L${formatPoints(run.toReversed(), "p50Ms")}z`}
          />
          <path className="tw-curve__line" d={`M${formatPoints(run, "p50Ms")}`} />
          <path className="tw-curve__end" d={`M${formatPoints(run.slice(-1), "p50Ms")}h0`} />
        </g>
      ))}
      {limitMs !== undefined && (
        <g transform={`translate(0 ${y(limitMs)})`}>
          <line className="tw-curve__limit" x1={left} x2={right} />
          <text className="tw-axis" x={left + 4} y={limitMs < topMs / 2 ? -5 : 15}>
            your limit, {limitMs} ms
          </text>
        </g>
      )}
    </g>
  );
}

export function LatencyLegend(): ReactNode {
  return (
    <li>
      <svg className="tw-curve__sign" width="26" height="12" aria-hidden="true">
        <path className="tw-curve__band" d="M1 2h24v8H1z" />
        <path className="tw-curve__line" d="M1 10h24" />
      </svg>
      added latency, median to p99
    </li>
  );
}
