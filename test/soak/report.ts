/** Soak results: a summary table and a complete JSON report. */
import type { TraceVerdict } from "../lab/cluster.ts";
import { summarizeLatencies, type LatencyStats } from "../lab/clients/latency-stats.ts";
import { findLongestWait, sumVerdicts, type Verdicts, type WitnessResult } from "../lab/load.ts";
import { failPointNames, roundNames } from "./catalogue.ts";
import { GAP_MS } from "./clients.ts";
import type { RoundResult, SoakOutcome, Violation } from "./soak.ts";
import { type Survival, survivals } from "./survival.ts";

export type SoakReport = {
  readonly passed: boolean;
  readonly seed: number;
  readonly faultsInjected: number;
  readonly faultsByMode: SoakOutcome["faultsByMode"];
  readonly seconds: number;
  readonly violation: Violation | null;
  /** Acknowledged writes that are missing from the disks at the end. */
  readonly missingOnDisk: readonly string[];
  readonly traces: TraceVerdict;
  readonly clients: Verdicts;
  readonly disksCompared: number;
  readonly memoriesCompared: number;
  readonly memoryComparisonMs: LatencyStats;
  readonly kinds: readonly KindSummary[];
  readonly clientFaults: readonly unknown[];
  readonly each: readonly RoundResult[];
};

export type KindSummary = {
  readonly kind: string;
  /** Rounds of this kind. */
  readonly count: number;
  readonly survived: Readonly<Partial<Record<Survival, number>>>;
  readonly takeoverMs: LatencyStats;
  readonly protectedAfterMs: LatencyStats;
  /** Longest client wait for one reply, excluding rounds in which the VM rebooted. */
  readonly longestWaitMs: number;
};

/** A client may wait this much longer than until the guest is protected again, but not into the next round. */
const TAIL_MS = 3_000;
const BEFORE_NEXT_MS = 150;

export function summarizeSoak(
  outcome: SoakOutcome,
  results: readonly WitnessResult[],
  rest: Pick<SoakReport, "seed" | "seconds" | "missingOnDisk" | "traces">,
): SoakReport {
  const clients = sumVerdicts(results);
  const clientFaults = results.flatMap(({ guest, name, result }) =>
    result.faults.map((fault) => ({ guest, name, ...fault })),
  );
  const isGood = outcome.violation === undefined && clients.survived === clients.connections;
  return {
    passed: isGood && clientFaults.length === 0 && rest.missingOnDisk.length === 0 && rest.traces.accepted,
    ...rest,
    faultsInjected: outcome.faultsCount,
    faultsByMode: outcome.faultsByMode,
    violation: outcome.violation ?? null,
    clients,
    disksCompared: outcome.disksComparedCount,
    memoriesCompared: outcome.memoriesComparedCount,
    memoryComparisonMs: outcome.memoryComparisonMs,
    kinds: listKinds(outcome.kills, results),
    clientFaults,
    each: outcome.kills,
  };
}

function listKinds(kills: readonly RoundResult[], results: readonly WitnessResult[]): readonly KindSummary[] {
  return roundNames.flatMap((kind) => {
    const own = kills.filter(({ round }) => round === kind);
    return own.length === 0 ? [] : [summarizeKind(kind, own, { kills, results })];
  });
}

type Run = { readonly kills: readonly RoundResult[]; readonly results: readonly WitnessResult[] };

function findWait({ guest, atMs, protectedAfterMs, checkedAtMs }: RoundResult, { kills, results }: Run): number {
  const nextAtMs = Math.min(...kills.filter((other) => other.atMs > atMs).map((other) => other.atMs));
  const untilMs = Math.min(atMs + protectedAfterMs + TAIL_MS, checkedAtMs, nextAtMs - BEFORE_NEXT_MS);
  return findLongestWait(results, guest, atMs, untilMs);
}

function summarizeKind(kind: string, own: readonly RoundResult[], run: Run): KindSummary {
  const waits = own.filter(({ survival }) => survival !== "booted").map((kill) => findWait(kill, run));
  return {
    kind,
    count: own.length,
    survived: Object.fromEntries(
      survivals.flatMap((survival) => {
        const times = own.filter((kill) => kill.survival === survival).length;
        return times === 0 ? [] : [[survival, times]];
      }),
    ),
    takeoverMs: summarizeLatencies(own.flatMap(({ takeover }) => (takeover === undefined ? [] : [takeover.totalMs]))),
    protectedAfterMs: summarizeLatencies(own.map(({ protectedAfterMs }) => protectedAfterMs)),
    longestWaitMs: Math.max(0, ...waits),
  };
}

/** Formats one line per kind of fault. Crashes at protocol steps share one line. */
export function listLines(report: SoakReport, results: readonly WitnessResult[]): readonly string[] {
  const steps = report.each.filter(({ round }) => failPointNames.has(round));
  const kindsOfSteps = new Set(steps.map(({ round }) => round)).size;
  const grouped =
    steps.length === 0
      ? []
      : [summarizeKind(`${kindsOfSteps} steps of the protocol`, steps, { kills: report.each, results })];
  const rows = [...report.kinds.filter(({ kind }) => !failPointNames.has(kind)), ...grouped];
  return rows.map(({ kind, count, survived, longestWaitMs }) => {
    const outcomes = Object.entries(survived).map(([survival, times]) => `${survival} ${times}`);
    const wait = longestWaitMs < GAP_MS ? `below ${GAP_MS} ms` : `${(longestWaitMs / 1000).toFixed(1)} s`;
    const waited = survived.booted === count ? "clients restarted" : `longest wait ${wait}`;
    return `${kind.padEnd(38)} ${String(count).padStart(4)} x  ${outcomes.join(", ").padEnd(44)} ${waited}`;
  });
}
