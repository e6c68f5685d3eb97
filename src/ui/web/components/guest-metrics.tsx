/** A VM's metrics, which the operator writes to its status every ten seconds. */
import { type ReactNode, useEffect, useState } from "react";
import { formatFailoverPause } from "../../../api/last-failover.ts";
import { findCheckpointMetrics } from "../../core/latency-samples.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { hasPolicy, formatRecoveryPoint } from "../../core/recovery-text.ts";
import { formatVerifyOutcome, formatVerified } from "../../core/verification-text.ts";
import { formatAge, formatAgeOf } from "../../../lib/age.ts";
import { round } from "../../../lib/round.ts";
import { StateMark } from "./state-mark.tsx";
import "./guest-metrics.css";

type MetricTileProps = {
  readonly label: string;
  readonly value: string;
  readonly unit?: string;
  readonly note: string;
  readonly isWide?: boolean;
  readonly needsAttention?: boolean;
};

export function MetricTile({
  label,
  value,
  unit,
  note,
  isWide = false,
  needsAttention = false,
}: MetricTileProps): ReactNode {
  return (
    <div className={isWide ? "tw-metric tw-metric--wide" : "tw-metric"}>
      <dt>{label}</dt>
      <dd>
        <span className="tw-metric__value">
          {value}
          {unit !== undefined && <small> {unit}</small>}
        </span>
        <span className={needsAttention ? "tw-metric__note tw-metric__note--bad" : "tw-metric__note"}>
          {needsAttention && <StateMark tone="needsAttention" />}
          {note}
        </span>
      </dd>
    </div>
  );
}

export function GuestMetricTiles({ vm, nowMs }: { readonly vm: ProtectedVmView; readonly nowMs: number }): ReactNode {
  const { resync, lastFailover, disks = [] } = vm.status ?? {};
  return (
    <dl className="tw-metrics tw-metrics--aligned">
      <CheckpointTiles vm={vm} />
      {resync !== undefined && (
        <MetricTile
          label="Left to copy"
          value={round(resync.leftBytes / 2 ** 30)}
          unit="GiB"
          note={resync.secondsLeft === undefined ? "" : `about ${formatAge(resync.secondsLeft * 1_000)}`}
        />
      )}
      {disks.length > 0 && (
        <MetricTile
          label="Disks in sync"
          value={`${disks.filter(({ syncPercent }) => syncPercent === 100).length} of ${disks.length}`}
          note={disks
            .map(({ name, syncPercent }) => (syncPercent === 100 ? name : `${name} ${Math.floor(syncPercent)} %`))
            .join(", ")}
        />
      )}
      {lastFailover !== undefined && (
        <MetricTile
          label="Last failover"
          value={formatFailoverPause(lastFailover) ?? "Done"}
          note={`${formatAgeOf(lastFailover.at, nowMs)} ago: ${lastFailover.cause}`}
        />
      )}
      <PeriodicTaskTiles vm={vm} nowMs={nowMs} />
    </dl>
  );
}

/** The metrics in the status have no timestamp, so the page shows when it saw them change. */
export function MetricsAge({ vm, nowMs }: { readonly vm: ProtectedVmView; readonly nowMs: number }): ReactNode {
  const current = findCheckpointMetrics(vm) ?? vm.status?.resync;
  const metrics = JSON.stringify(current ?? null);
  const [seen, setSeen] = useState(() => ({ metrics, atMs: Date.now(), isFirst: true }));
  useEffect(() => {
    const next = { metrics, atMs: Date.now(), isFirst: false };
    setSeen((before) => (before.metrics === metrics ? before : next));
  }, [metrics]);
  const age = formatAge(Math.max(0, nowMs - seen.atMs));
  return current === undefined ? null : (
    <p className="tw-metrics-age">
      {seen.isFirst ? `Metrics unchanged since the page was opened ${age} ago.` : `Metrics updated ${age} ago.`} They
      refresh at most every ten seconds.
    </p>
  );
}

/** Tiles for the periodic tasks: recovery points and verification. */
function PeriodicTaskTiles({ vm, nowMs }: { readonly vm: ProtectedVmView; readonly nowMs: number }): ReactNode {
  const { verification } = vm.status ?? {};
  const { last, percent } = verification ?? {};
  return (
    <>
      {hasPolicy(vm) && (
        <MetricTile
          label="Latest recovery point"
          value={formatRecoveryPoint(vm, nowMs)}
          note={`policy ${vm.spec?.disasterRecovery?.policyRef.name ?? ""}`}
        />
      )}
      {verification !== undefined && (
        <MetricTile
          label={percent === undefined ? "Last verified" : "Being verified"}
          value={formatVerified(verification, nowMs)}
          note={formatLastOutcome(last)}
        />
      )}
    </>
  );
}

const formatLastOutcome = (last: Parameters<typeof formatVerifyOutcome>[0] | undefined): string =>
  last === undefined ? "" : formatVerifyOutcome(last);

function CheckpointTiles({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const checkpoint = findCheckpointMetrics(vm);
  if (checkpoint === undefined) {
    return null;
  }
  const { addedLatency, perSecond, dirtyPagesP50 } = checkpoint;
  const limit = vm.spec?.checkpoint?.maxAddedLatencyMs;
  const isExceeded = limit !== undefined && addedLatency.p99Ms > limit;
  const limitNote = limit === undefined ? "" : `, ${isExceeded ? "above the limit of" : "limit"} ${limit} ms`;
  return (
    <>
      <MetricTile
        label="Added latency"
        value={round(addedLatency.p50Ms)}
        unit="ms"
        note={`p99 ${round(addedLatency.p99Ms)} ms${limitNote}`}
        needsAttention={isExceeded}
      />
      <MetricTile
        label="Checkpoints"
        value={round(perSecond)}
        unit="per second"
        note={`${round(dirtyPagesP50)} dirty pages per checkpoint`}
      />
    </>
  );
}
