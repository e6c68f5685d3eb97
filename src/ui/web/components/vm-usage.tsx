/** A VM's addresses, size and usage, and the usage charts of its timeline. */
import type { ReactNode } from "react";
import type { UsageSample } from "../../../api/usage-history.ts";
import type { UsageHistoryView } from "../../../cluster/core/objects/object-views.ts";
import { type ProtectedVmView, readVmSize } from "../../../cluster/core/objects/vm-views.ts";
import { round } from "../../../lib/round.ts";
import { formatSize } from "../../../lib/size.ts";
import type { Span } from "../../core/lanes.ts";
import { listSampleRuns } from "../../core/latency-samples.ts";
import type { SummarizedVm } from "../../core/protection-summary.ts";
import { findCurrentUsage, type UsageSeries } from "../../core/usage-series.ts";
import { listVmAddresses } from "../../core/vm-sorting.ts";
import type { Feed } from "../live-store.ts";
import { useConsole, useNamedFeed } from "../live.tsx";
import { MetricTile } from "./guest-metrics.tsx";

export function useUsageSamples({ metadata: { namespace, name, uid } }: ProtectedVmView): Feed<UsageSample> {
  const { cluster } = useConsole();
  const feed = useNamedFeed<UsageHistoryView>({ cluster, kind: "UsageHistory", namespace, name });
  return { ...feed, objects: feed.objects.find(({ spec }) => spec?.protectedVmUid === uid)?.status?.samples ?? [] };
}

export function UsageTiles({
  machine: { vm, summary },
  nowMs,
}: {
  readonly machine: SummarizedVm;
  readonly nowMs: number;
}): ReactNode {
  const samples = useUsageSamples(vm).objects;
  const size = readVmSize(vm);
  const isRunning = vm.status?.primary !== undefined && summary.tone !== "unknown";
  const usage = isRunning ? findCurrentUsage(samples, nowMs) : undefined;
  const note = (field: "cpuPercent" | "memoryMiB" | "iops", format: (value: number) => string): string => {
    const value = usage?.[field];
    return value === undefined ? (isRunning ? "usage not reported" : "") : format(value);
  };
  const [address, ...others] = listVmAddresses(vm);
  return (
    <dl className="tw-metrics tw-metrics--aligned">
      {size !== undefined && (
        <>
          <MetricTile
            label="vCPUs"
            value={String(size.cpus)}
            note={note("cpuPercent", (value) => `${round(value)} % busy`)}
          />
          <MetricTile
            label="Memory"
            value={formatSize(size.memoryBytes)}
            note={note("memoryMiB", (value) => `${formatSize(value * 2 ** 20)} in use`)}
          />
          <MetricTile
            label="Storage"
            value={size.storageBytes === 0 ? "—" : formatSize(size.storageBytes)}
            note={note("iops", (value) => `${round(value)} IOPS`)}
          />
        </>
      )}
      {isRunning && (
        <MetricTile
          label="IP address"
          isWide
          value={address ?? "—"}
          note={address === undefined ? "not reported; check the guest agent" : others.join(", ")}
        />
      )}
    </dl>
  );
}

export const USAGE_CHART_HEIGHT = 58;
const PLOT_TOP = 14;

type UsageChartProps = { readonly series: UsageSeries; readonly span: Span; readonly x: (ms: number) => number };

/** Each sample is a step as wide as its interval. */
export function UsageChart({ series: { label, points, floor, format }, span, x }: UsageChartProps): ReactNode {
  const runs = listSampleRuns(points, span);
  const top = Math.max(1, floor, ...runs.flat().map(({ value }) => value));
  const [left, right] = [x(span.fromMs), x(span.toMs)];
  const clampedX = (ms: number): string => Math.max(left, Math.min(right, x(ms))).toFixed(1);
  const y = (value: number): string =>
    (USAGE_CHART_HEIGHT - (value / top) * (USAGE_CHART_HEIGHT - PLOT_TOP)).toFixed(1);
  return (
    <>
      <text className="tw-axis" x={left - 10} y={PLOT_TOP + 4} textAnchor="end">
        {format(top)}
      </text>
      <text className="tw-axis tw-axis--node" x={left - 10} y={PLOT_TOP + 26} textAnchor="end">
        {label}
      </text>
      <rect
        className="tw-curve__ground"
        x={left}
        y={PLOT_TOP}
        width={right - left}
        height={USAGE_CHART_HEIGHT - PLOT_TOP}
      />
      {runs.map((run) => {
        const { atMs = 0, spanMs = 0, value = 0 } = run[0] ?? {};
        const start = clampedX(atMs - spanMs);
        const outline = `M${start} ${y(value)}${run.map((each) => `V${y(each.value)}H${clampedX(each.atMs)}`).join("")}`;
        return (
          <g key={atMs} className="tw-usage">
            <path className="tw-curve__band" d={`${outline}V${y(0)}H${start}z`} />
            <path className="tw-curve__line" d={outline} />
          </g>
        );
      })}
    </>
  );
}
