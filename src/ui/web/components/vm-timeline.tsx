/** Timeline of a VM: usage and latency charts, and one lane per node with its role and faults. */
import { type KeyboardEvent, type PointerEvent, type ReactNode, type RefCallback, useCallback, useState } from "react";
import {
  type Lane,
  type LaneState,
  buildLanes,
  listRoleHistory,
  measureProtected,
  type Span,
} from "../../core/lanes.ts";
import { findSampleAt, type LatencySample } from "../../core/latency-samples.ts";
import { type ProtectedVmView, readVmSize } from "../../../cluster/core/objects/vm-views.ts";
import { round } from "../../../lib/round.ts";
import { CURVE_HEIGHT, LatencyCurve, LatencyLegend, useLatencySamples } from "./latency-curve.tsx";
import { findVmState } from "../../core/vm-state.ts";
import { joinLatency, listUsageSeries, type UsageSeries } from "../../core/usage-series.ts";
import type { Feed } from "../live-store.ts";
import { USAGE_CHART_HEIGHT, UsageChart, useUsageSamples } from "./vm-usage.tsx";

const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;
const LANE_HEIGHT = 22;
const LANE_STEP = 32;
const TOP = 12;
const AXIS_HEIGHT = 22;
const RIGHT = 12;
const LANE_LABELS: Readonly<Record<LaneState, string>> = {
  primary: "primary",
  standby: "standby",
  syncing: "standby, not ready",
  lost: "down",
};

/** `stepMs` is for the arrow keys, and `tickMs` for the axis. */
const PERIODS = [
  { label: "24 hours", title: "The last day", lengthMs: 24 * HOUR_MS, stepMs: 5 * MINUTE_MS, tickMs: 3 * HOUR_MS },
  { label: "1 hour", title: "The last hour", lengthMs: HOUR_MS, stepMs: MINUTE_MS, tickMs: 10 * MINUTE_MS },
] as const;

type VmTimelineProps = { readonly vm: ProtectedVmView; readonly nowMs: number; readonly isLive: boolean };

export function VmTimeline({ vm, nowMs, isLive }: VmTimelineProps): ReactNode {
  const [period, setPeriod] = useState<(typeof PERIODS)[number]>(PERIODS[0]);
  const { faults = [] } = vm.status ?? {};
  const usage = useUsageSamples(vm);
  const series = listUsageSeries(usage.objects, readVmSize(vm)?.memoryBytes);
  const samples = joinLatency(usage.objects, useLatencySamples(vm, isLive && findVmState(vm) !== "Unknown"));
  const [ref, width] = useWidth();
  const [atMs, setAt] = useState<number | undefined>();
  const span = { fromMs: nowMs - period.lengthMs, toMs: nowMs };
  const history = listRoleHistory(vm);
  const lanes = buildLanes({ entries: history, faults }, span);
  const percent = measureProtected(history, span);
  const step = (event: KeyboardEvent): void => {
    const deltaMs = { ArrowLeft: -period.stepMs, ArrowRight: period.stepMs }[event.key];
    if (deltaMs !== undefined) {
      event.preventDefault();
      setAt(Math.min(span.toMs, Math.max(span.fromMs, (atMs ?? nowMs) + deltaMs)));
    } else if (event.key === "Escape") {
      setAt(undefined);
    }
  };
  if (lanes.length === 0) {
    return null;
  }
  return (
    <section className="tw-section" aria-labelledby="timeline">
      <header className="tw-section__head">
        <h2 id="timeline">{period.title}</h2>
        <p>{formatProtectedPercent(percent)}</p>
        <div className="tw-toggle" role="group" aria-label="Period">
          {PERIODS.map((each) => (
            <button key={each.label} type="button" aria-pressed={each === period} onClick={() => setPeriod(each)}>
              {each.label}
            </button>
          ))}
        </div>
      </header>
      <div
        ref={ref}
        className="tw-timeline"
        tabIndex={0}
        role="group"
        aria-label={`${period.title}, step by step with the arrow keys`}
        onKeyDown={step}
        onBlur={() => {
          setAt(undefined);
        }}
      >
        {width > 0 && (
          <TimelineChart
            vm={vm}
            lanes={lanes}
            samples={samples}
            series={series}
            tickMs={period.tickMs}
            span={span}
            width={width}
            atMs={atMs}
            onPoint={setAt}
          />
        )}
      </div>
      <Legend hasCurve={samples.length > 0} />
      <p className="tw-timeline__readout" aria-live="polite">
        {atMs === undefined ? explainUsage(usage) : formatMoment({ lanes, samples, series }, atMs)}
      </p>
    </section>
  );
}

function formatProtectedPercent(percent: number | undefined): string {
  if (percent === undefined) {
    return "";
  }
  return percent >= 100
    ? "Protected for all of the recorded time."
    : `Protected for ${Math.floor(10 * percent) / 10} % of the time.`;
}

function explainUsage({ phase, message, objects }: Feed<unknown>): string {
  if (phase === "refused") {
    return `The usage history cannot be read: ${message}`;
  }
  return phase === "live" && objects.length === 0
    ? "No usage is recorded yet. The first values appear within two minutes of a start, if the chart's probing.enabled is true."
    : "Point at the chart, or use the arrow keys, to read its values.";
}

function formatMoment(
  { lanes, samples, series }: Pick<TimelineChartProps, "lanes" | "samples" | "series">,
  atMs: number,
): string {
  const roles = lanes.flatMap(({ node, intervals }) => {
    const found = intervals.findLast(({ fromMs, toMs }) => fromMs <= atMs && atMs <= toMs);
    return found === undefined ? [] : [`${node} ${LANE_LABELS[found.part]}`];
  });
  const sample = findSampleAt(samples, atMs);
  const latency = sample && `; added latency ${round(sample.p50Ms)} ms, p99 ${round(sample.p99Ms)} ms`;
  const usage = series.map(({ label, points, format }) => {
    const point = findSampleAt(points, atMs);
    return point === undefined ? "" : `; ${label} ${format(point.value)}`;
  });
  return `${formatClockTime(atMs)}: ${roles.length === 0 ? "unknown" : roles.join(", ")}${usage.join("")}${latency ?? ""}`;
}

export const formatClockTime = (ms: number): string =>
  new Date(ms).toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit" });

type TimelineChartProps = {
  readonly lanes: readonly Lane[];
  readonly samples: readonly LatencySample[];
  readonly vm: ProtectedVmView;
  readonly span: Span;
  readonly series: readonly UsageSeries[];
  readonly tickMs: number;
  readonly width: number;
  readonly atMs: number | undefined;
  readonly onPoint: (atMs: number | undefined) => void;
};

function TimelineChart({
  vm,
  lanes,
  samples,
  series,
  span,
  tickMs,
  width,
  atMs,
  onPoint,
}: TimelineChartProps): ReactNode {
  const { faults = [] } = vm.status ?? {};
  const isNarrow = width < 560;
  const left = isNarrow ? 80 : 110;
  const scale = (width - left - RIGHT) / (span.toMs - span.fromMs);
  const x = (ms: number): number => left + (ms - span.fromMs) * scale;
  const latencyTop = series.length * USAGE_CHART_HEIGHT + TOP;
  const top = latencyTop + (samples.length === 0 ? 0 : CURVE_HEIGHT);
  const height = top + lanes.length * LANE_STEP + AXIS_HEIGHT;
  const point = (event: PointerEvent<SVGSVGElement>): void => {
    const ms = span.fromMs + (event.clientX - event.currentTarget.getBoundingClientRect().left - left) / scale;
    onPoint(ms < span.fromMs || ms > span.toMs ? undefined : ms);
  };
  return (
    <svg
      width={width}
      height={height}
      aria-hidden="true"
      onPointerMove={point}
      onPointerLeave={() => {
        onPoint(undefined);
      }}
    >
      <Patterns />
      {series.map((each, index) => (
        <g key={each.label} transform={`translate(0 ${index * USAGE_CHART_HEIGHT})`}>
          <UsageChart series={each} span={span} x={x} />
        </g>
      ))}
      {samples.length > 0 && (
        <g transform={`translate(0 ${latencyTop})`}>
          <LatencyCurve samples={samples} limitMs={vm.spec?.checkpoint?.maxAddedLatencyMs} span={span} x={x} />
        </g>
      )}
      {lanes.map(({ node, intervals }, index) => (
        <g key={node} transform={`translate(0 ${top + index * LANE_STEP})`}>
          <text className="tw-axis tw-axis--node" x={left - 10} y={LANE_HEIGHT / 2 + 4} textAnchor="end">
            {node.length > 14 ? `${node.slice(0, 13)}…` : node}
          </text>
          <line className="tw-lane__ground" x1={left} x2={width - RIGHT} y1={LANE_HEIGHT / 2} y2={LANE_HEIGHT / 2} />
          {intervals.map(({ part, fromMs, toMs }) => (
            <rect
              key={`${part} ${fromMs}`}
              className={`tw-lane tw-lane--${part}`}
              x={x(fromMs)}
              width={Math.max(2, x(toMs) - x(fromMs))}
              height={LANE_HEIGHT}
              rx="3"
            />
          ))}
          {faults
            .filter((fault) => fault.node === node && Date.parse(fault.lastAt) >= span.fromMs)
            .map(({ component, lastAt }) => (
              <path
                key={component}
                className="tw-fault"
                transform={`translate(${x(Date.parse(lastAt))} 0)`}
                d={FAULT}
              />
            ))}
        </g>
      ))}
      <TimeAxis x={x} span={span} y={height - 4} stepMs={(isNarrow ? 2 : 1) * tickMs} />
      {atMs !== undefined && <line className="tw-cursor" x1={x(atMs)} x2={x(atMs)} y1="0" y2={height - AXIS_HEIGHT} />}
    </svg>
  );
}

const FAULT = "M0-5 5.2 4.2H-5.2z";

type TimeAxisProps = {
  readonly x: (ms: number) => number;
  readonly span: Span;
  readonly y: number;
  readonly stepMs: number;
};

function TimeAxis({ x, span, y, stepMs }: TimeAxisProps): ReactNode {
  const first = Math.ceil(span.fromMs / stepMs) * stepMs;
  const ticks = Array.from(
    { length: Math.ceil((span.toMs - first) / stepMs) },
    (_none, index) => first + index * stepMs,
  );
  return (
    <g>
      {ticks
        .filter((ms) => x(span.toMs) - x(ms) > 46)
        .map((ms) => (
          <text key={ms} className="tw-axis" x={x(ms)} y={y} textAnchor="middle">
            {formatClockTime(ms)}
          </text>
        ))}
      <text className="tw-axis tw-axis--now" x={x(span.toMs)} y={y} textAnchor="end">
        now
      </text>
    </g>
  );
}

function Patterns(): ReactNode {
  return (
    <defs>
      <pattern id="stripes" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
        <rect className="tw-pattern__ground" width="6" height="6" />
        <rect className="tw-pattern__ink" width="2.6" height="6" />
      </pattern>
      <pattern id="dots" width="6" height="6" patternUnits="userSpaceOnUse">
        <rect className="tw-pattern__ground" width="6" height="6" />
        <circle className="tw-pattern__warn" cx="3" cy="3" r="1.3" />
      </pattern>
    </defs>
  );
}

function Legend({ hasCurve }: { readonly hasCurve: boolean }): ReactNode {
  return (
    <ul className="tw-legend">
      {hasCurve && <LatencyLegend />}
      {(["primary", "standby", "syncing", "lost"] as const).map((part) => (
        <li key={part}>
          <svg width="26" height="12" aria-hidden="true">
            <rect className={`tw-lane tw-lane--${part}`} x="1" y="1" width="24" height="10" rx="2.5" />
          </svg>
          {LANE_LABELS[part]}
        </li>
      ))}
      <li>
        <svg width="12" height="12" viewBox="-6 -6 12 12" aria-hidden="true">
          <path className="tw-fault" d={FAULT} />
        </svg>
        fault
      </li>
    </ul>
  );
}

/** Tracks the element's width, so that chart text is not scaled. The element mounts late for a VM without history. */
function useWidth(): readonly [RefCallback<HTMLDivElement>, number] {
  const [width, setWidth] = useState(0);
  const ref = useCallback((element: HTMLDivElement) => {
    const observer = new ResizeObserver(([entry]) => {
      setWidth(Math.floor(entry?.contentRect.width ?? 0));
    });
    observer.observe(element);
    return () => {
      observer.disconnect();
    };
  }, []);
  return [ref, width];
}
