/** A VM's metrics, which the operator writes to its status every ten seconds. */
import { type ReactNode, useEffect, useState } from "react";
import { findCheckpointFigures } from "../../core/latency-samples.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { hasPolicy, writeRecoveryPoint } from "../../core/recovery-text.ts";
import { writeOutcome, writeVerified } from "../../core/verification-text.ts";
import { writeAge, writeAgeOf } from "../../../lib/age.ts";
import { round } from "../../../lib/round.ts";
import "./guest-figures.css";

type FigureProps = {
  readonly says: string;
  readonly value: string;
  readonly unit?: string;
  readonly note: string;
};

export function Figure({ says, value, unit, note }: FigureProps): ReactNode {
  return (
    <div className="tw-figure">
      <dt>{says}</dt>
      <dd>
        <span className="tw-figure__value">
          {value}
          {unit !== undefined && <small> {unit}</small>}
        </span>
        <span className="tw-figure__note">{note}</span>
      </dd>
    </div>
  );
}

export function GuestFigures({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const { resync, lastFailover, disks = [] } = vm.status ?? {};
  return (
    <dl className="tw-figures">
      <CheckpointFigures vm={vm} />
      {resync !== undefined && (
        <Figure
          says="Left to copy"
          value={round(resync.leftBytes / 2 ** 30)}
          unit="GiB"
          note={resync.secondsLeft === undefined ? "" : `about ${writeAge(resync.secondsLeft * 1_000)}`}
        />
      )}
      {disks.length > 0 && (
        <Figure
          says="Disks in sync"
          value={`${disks.filter(({ syncPercent }) => syncPercent === 100).length} of ${disks.length}`}
          note={disks
            .map(({ name, syncPercent }) => (syncPercent === 100 ? name : `${name} ${Math.floor(syncPercent)} %`))
            .join(", ")}
        />
      )}
      {lastFailover !== undefined && (
        <Figure
          says="Last failover"
          value={lastFailover.durationMs === undefined ? "Done" : String(lastFailover.durationMs)}
          {...(lastFailover.durationMs === undefined ? {} : { unit: "ms" })}
          note={`${writeAgeOf(lastFailover.at, nowMs)} ago: ${lastFailover.cause}`}
        />
      )}
      <CareFigures vm={vm} nowMs={nowMs} />
    </dl>
  );
}

/** The metrics in the status have no timestamp, so the page shows when it saw them change. */
export function FiguresAge({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const moving = findCheckpointFigures(vm) ?? vm.status?.resync;
  const figures = JSON.stringify(moving ?? null);
  const [seen, setSeen] = useState(() => ({ figures, atMs: Date.now(), isFirst: true }));
  useEffect(() => {
    const next = { figures, atMs: Date.now(), isFirst: false };
    setSeen((before) => (before.figures === figures ? before : next));
  }, [figures]);
  const age = writeAge(Math.max(0, nowMs - seen.atMs));
  return moving === undefined ? null : (
    <p className="tw-figures-age">
      {seen.isFirst ? `Metrics unchanged since the page was opened ${age} ago.` : `Metrics updated ${age} ago.`} They
      refresh at most every ten seconds.
    </p>
  );
}

/** Tiles for the periodic tasks: recovery points and verification. */
function CareFigures({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const { verification } = vm.status ?? {};
  const { last, percent } = verification ?? {};
  return (
    <>
      {hasPolicy(vm) && (
        <Figure
          says="Latest recovery point"
          value={writeRecoveryPoint(vm, nowMs)}
          note={`policy ${vm.spec?.disasterRecovery?.policyRef.name ?? ""}`}
        />
      )}
      {verification !== undefined && (
        <Figure
          says={percent === undefined ? "Last verified" : "Being verified"}
          value={writeVerified(verification, nowMs)}
          note={sayVerified(last)}
        />
      )}
    </>
  );
}

const sayVerified = (last: Parameters<typeof writeOutcome>[0] | undefined): string =>
  last === undefined ? "" : writeOutcome(last);

function CheckpointFigures({ vm }: { readonly vm: ShownVm }): ReactNode {
  const checkpoint = findCheckpointFigures(vm);
  if (checkpoint === undefined) {
    return null;
  }
  const { addedLatency, perSecond, dirtyPagesP50 } = checkpoint;
  const limit = vm.spec?.checkpoint?.maxAddedLatencyMs;
  return (
    <>
      <Figure
        says="Added latency"
        value={round(addedLatency.p50Ms)}
        unit="ms"
        note={`p99 ${round(addedLatency.p99Ms)} ms${limit === undefined ? "" : `, your limit is ${limit}`}`}
      />
      <Figure
        says="Checkpoints"
        value={round(perSecond)}
        unit="per second"
        note={`${round(dirtyPagesP50)} dirty pages per checkpoint`}
      />
    </>
  );
}
