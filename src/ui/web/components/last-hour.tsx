/** Timeline of the last hour: one lane per node with its role and faults, below the VM's latency chart. */
import { type KeyboardEvent, type PointerEvent, type ReactNode, type RefCallback, useCallback, useState } from "react";
import {
  type Lane,
  type LaneState,
  buildLanes,
  listRoleHistory,
  measureProtected,
  type Span,
} from "../../core/lanes.ts";
import { findLatencyAt, type LatencySample } from "../../core/latency-samples.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { round } from "../../../lib/round.ts";
import { CURVE_HEIGHT, LatencyCurve, LatencyLegend, useLatencySamples } from "./latency-curve.tsx";
import { findVmState } from "../../core/vm-state.ts";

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
  syncing: "standby, syncing",
  lost: "down",
};

type LastHourProps = { readonly vm: ProtectedVmView; readonly nowMs: number; readonly isLive: boolean };

export function LastHour({ vm, nowMs, isLive }: LastHourProps): ReactNode {
  const samples = useLatencySamples(vm, isLive && findVmState(vm) !== "Unknown");
  const [ref, width] = useWidth();
  const [atMs, setAt] = useState<number | undefined>();
  const span = { fromMs: nowMs - HOUR_MS, toMs: nowMs };
  const history = listRoleHistory(vm);
  const faults = vm.status?.faults ?? [];
  const lanes = buildLanes({ entries: history, faults }, span);
  const percent = measureProtected(history, span);
  const step = (event: KeyboardEvent): void => {
    const deltaMs = { ArrowLeft: -MINUTE_MS, ArrowRight: MINUTE_MS }[event.key];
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
    <section className="tw-section" aria-labelledby="last-hour">
      <header className="tw-hour__head">
        <h2 id="last-hour">The last hour</h2>
        <p aria-live="polite">
          {atMs === undefined ? formatProtectedPercent(percent) : formatMoment(lanes, samples, atMs)}
        </p>
      </header>
      <div
        ref={ref}
        className="tw-hour"
        tabIndex={0}
        role="group"
        aria-label="The last hour, minute by minute with the arrow keys"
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
            span={span}
            width={width}
            atMs={atMs}
            onPoint={setAt}
          />
        )}
      </div>
      <Legend hasCurve={samples.length > 0} />
    </section>
  );
}

function formatProtectedPercent(percent: number | undefined): string {
  if (percent === undefined) {
    return "";
  }
  return percent > 99.95
    ? "Protected for all of the recorded time."
    : `Protected for ${Math.floor(percent)} % of the time.`;
}

function formatMoment(lanes: readonly Lane[], samples: readonly LatencySample[], atMs: number): string {
  const roles = lanes.flatMap(({ node, intervals }) => {
    const found = intervals.findLast(({ fromMs, toMs }) => fromMs <= atMs && atMs <= toMs);
    return found === undefined ? [] : [`${node} ${LANE_LABELS[found.part]}`];
  });
  const sample = findLatencyAt(samples, atMs);
  const latency = sample && `; added latency ${round(sample.p50Ms)} ms, p99 ${round(sample.p99Ms)} ms`;
  return `${formatClockTime(atMs)}: ${roles.length === 0 ? "unknown" : roles.join(", ")}${latency ?? ""}`;
}

export const formatClockTime = (ms: number): string =>
  new Date(ms).toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit" });

type TimelineChartProps = {
  readonly lanes: readonly Lane[];
  readonly samples: readonly LatencySample[];
  readonly vm: ProtectedVmView;
  readonly span: Span;
  readonly width: number;
  readonly atMs: number | undefined;
  readonly onPoint: (atMs: number | undefined) => void;
};

function TimelineChart({ vm, lanes, samples, span, width, atMs, onPoint }: TimelineChartProps): ReactNode {
  const { faults = [] } = vm.status ?? {};
  const isNarrow = width < 560;
  const left = isNarrow ? 72 : 110;
  const scale = (width - left - RIGHT) / HOUR_MS;
  const x = (ms: number): number => left + (ms - span.fromMs) * scale;
  const top = TOP + (samples.length === 0 ? 0 : CURVE_HEIGHT);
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
      {samples.length > 0 && (
        <LatencyCurve samples={samples} limitMs={vm.spec?.checkpoint?.maxAddedLatencyMs} span={span} x={x} />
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
      <TimeAxis x={x} span={span} y={height - 4} stepMs={(isNarrow ? 20 : 10) * MINUTE_MS} />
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
