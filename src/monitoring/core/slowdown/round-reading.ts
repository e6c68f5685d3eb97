/**
 * Round data that all probes of a guest share: the layers' rates, whether the guest has moved, and whether samples count.
 */
import { PATH_RTT_KEY } from "./layer-costs.ts";
import { type LayerRates, measureRates, readSide, type SideReading } from "./layer-rates.ts";
import { type MonitoringRound, type Probed, ROUND_MS } from "./monitoring-round.ts";
import { type RecordedChange, recordChanges } from "./recent-changes.ts";
import { medianOf } from "./request-window.ts";

export type RoundReading = {
  readonly round: Pick<MonitoringRound, "atMs" | "mode" | "primary" | "standby" | "isInSync">;
  /** The last reading from each side's agent. */
  readonly sides: { readonly primary?: SideReading; readonly standby?: SideReading };
  readonly spanMs: number;
  readonly rates: LayerRates;
  readonly changes: readonly RecordedChange[];
  readonly movedAtMs: number;
  /** `moved`: to another node or mode. `gap`: rounds are missing, or the clock was set. */
  readonly discontinuity: "moved" | "gap" | undefined;
  /** The reason that this round's samples are unusable. */
  readonly problem: string | undefined;
};

/** After a takeover caches are cold and connections catch up, which is not a slowdown. */
const SETTLING_MS = 30_000;
const GAP_MS = 6 * ROUND_MS;
/** A prober that waits for a CPU for this fraction of the time measures mostly itself. */
const PROBER_WAIT_MAX = 0.25;

function findProblem(probed: MonitoringRound["probed"], sinceMovedMs: number): string | undefined {
  if ("problem" in probed) {
    return probed.problem;
  }
  if (sinceMovedMs >= 0 && sinceMovedMs < SETTLING_MS) {
    return "the VM has just changed its node or its mode; evaluation resumes after 30 s";
  }
  return isStarved(probed.own)
    ? "the prober itself is starved of CPU; give its pod more CPU, or reduce the load on its node"
    : undefined;
}

const isStarved = (own: Probed["own"]): boolean => own !== undefined && own.waitMs > PROBER_WAIT_MAX * own.sinceMs;

function readLayers(last: RoundReading | undefined, round: MonitoringRound): Pick<RoundReading, "sides" | "rates"> {
  const sides = { ...last?.sides };
  const rates = new Map<string, number>();
  for (const role of ["primary", "standby"] as const) {
    const measured = round[role];
    if (measured !== undefined) {
      const now = readSide(role, measured);
      measureRates(role, measured, { before: sides[role], now }).forEach((rate, name) => rates.set(name, rate));
      sides[role] = now;
    }
  }
  // A saturated link delays most round trips. A prober that is late now and then delays a few, which the median leaves out.
  const pathMs = "problem" in round.probed ? undefined : medianOf(round.probed.pathMs);
  return { sides, rates: pathMs === undefined ? rates : rates.set(PATH_RTT_KEY, pathMs) };
}

function findMove(last: RoundReading, { primary, mode }: MonitoringRound): string | undefined {
  const [from, to] = [last.sides.primary?.node, primary?.node.node];
  if (from !== undefined && to !== undefined && from !== to) {
    return `the VM moved from ${from} to ${to}`;
  }
  return last.round.mode === mode ? undefined : `the mode changed to ${mode}`;
}

export function readRound(last: RoundReading | undefined, round: MonitoringRound): RoundReading {
  const { atMs, mode, primary, standby, isInSync } = round;
  const before = last ?? { round: undefined, changes: [], movedAtMs: -Infinity };
  const move = last && findMove(last, round);
  const spanMs = before.round === undefined ? ROUND_MS : atMs - before.round.atMs;
  const gap = spanMs <= 0 || spanMs > GAP_MS ? "gap" : undefined;
  const moved =
    move === undefined
      ? ({ movedAtMs: before.movedAtMs, discontinuity: gap, reported: round.changes } as const)
      : ({ movedAtMs: atMs, discontinuity: "moved", reported: [move, ...round.changes] } as const);
  return {
    round: { atMs, mode, primary, standby, isInSync },
    ...readLayers(last, round),
    spanMs: gap === undefined ? spanMs : ROUND_MS,
    changes: recordChanges(before.changes, before.round, round, moved.reported),
    movedAtMs: moved.movedAtMs,
    discontinuity: moved.discontinuity,
    problem: findProblem(round.probed, atMs - moved.movedAtMs),
  };
}
