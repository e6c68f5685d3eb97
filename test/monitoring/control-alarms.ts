/** Alarms during a control period, in which nothing was injected, each with the probe's actual latency. */
import type { MonitorEffect } from "../../src/monitoring/core/slowdown/guest-monitor.ts";
import { scoreSlowness, medianOf, sumOf } from "../../src/monitoring/core/slowdown/request-window.ts";
import type { Machine, RecordedRound, Recording } from "./lab/recording.ts";
import { collectRounds, replayRounds } from "./replay.ts";

/** A finding that would have been an event. */
export type Alarm = {
  readonly message: string;
  /** The first layer that it blames, `unknown`, or `failing`. */
  readonly cause: string;
  /** The guest and its probe. */
  readonly probe: string;
  /** The mean of the probe's requests in the minute around the alarm, failed ones too; NaN if none ended. */
  readonly aroundMs: number;
  /** Their median over the whole time. */
  readonly usualMs: number;
  /** True if that minute was 15 ms and 40 % slower: a slowdown that nobody injected. Otherwise the alarm is false. */
  readonly isReal: boolean;
};

export type ControlPeriod = {
  readonly machine: Machine;
  /** The time for which each probe was watched, added up. */
  readonly probeHours: number;
  readonly hours: number;
  readonly alarms: readonly Alarm[];
};

const HOUR_MS = 3_600_000;
const AROUND_MS = 30_000;

function readEffect(effect: MonitorEffect): readonly Pick<Alarm, "message" | "cause" | "probe">[] {
  if (effect.tag === "slowdownBegan") {
    const { says: message, causes, probe } = effect.slowdown;
    return [{ message, cause: causes[0] ?? "unknown", probe }];
  }
  return effect.tag === "probeFailed" ? [{ message: effect.message, cause: "failing", probe: effect.probe }] : [];
}

function measureAround(
  rounds: readonly RecordedRound[],
  { guest, probe, atMs }: { readonly guest: string; readonly probe: string; readonly atMs: number },
): Pick<Alarm, "aroundMs" | "usualMs" | "isReal"> {
  const requests = rounds.flatMap((round) =>
    (round.guests[guest]?.probed.probes[probe] ?? [])
      .filter(({ isPending }) => isPending !== true)
      .map(({ ms, ageMs }) => ({ ms, endedAtMs: round.atMs - ageMs })),
  );
  const around = requests.filter(({ endedAtMs }) => Math.abs(endedAtMs - atMs) <= AROUND_MS).map(({ ms }) => ms);
  const aroundMs = sumOf(around) / around.length;
  const usualMs = medianOf(requests.map(({ ms }) => ms)) ?? NaN;
  return { aroundMs, usualMs, isReal: scoreSlowness(aroundMs, usualMs) >= 1 };
}

export function evaluateControlPeriod({ head }: Recording, rounds: readonly RecordedRound[]): ControlPeriod {
  const hours = ((rounds.at(-1)?.atMs ?? 0) - (rounds[0]?.atMs ?? 0)) / HOUR_MS;
  const alarms = replayRounds(collectRounds(head.guests, rounds)).flatMap(({ guest, atMs, effects }) =>
    effects.flatMap(readEffect).map(({ probe, ...reported }) => ({
      ...reported,
      probe: `${guest}/${probe}`,
      ...measureAround(rounds, { guest, probe, atMs }),
    })),
  );
  const probesCount = sumOf(head.guests.map(({ spec }) => spec.probes?.length ?? 0));
  return { machine: head.machine, hours, probeHours: hours * probesCount, alarms };
}
