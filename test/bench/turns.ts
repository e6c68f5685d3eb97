/**
 * A/B measurements in alternating turns on one VM. Adjacent turns are compared, so that changes in host speed cancel out.
 */
import { round } from "../lab/clients/latency-stats.ts";
import { type Interval, readClientSamples } from "./samples.ts";

export type Turn = "with" | "without";
/** The values at one index are those of neighbouring turns. */
export type TurnSamples = Readonly<Record<Turn, number[]>>;
export type TakenTurn = Interval & { readonly turn: Turn };

/** With, without, without, with, and so on, until the time is over at the end of such a round. */
export function* listTurns(durationMs: number): Generator<Turn> {
  const endMs = Date.now() + durationMs;
  do {
    yield* ["with", "without", "without", "with"] as const;
  } while (Date.now() < endMs);
}

/** The replies a second that a client got in each turn. */
export function countRates(samplesPath: string, turns: readonly TakenTurn[]): TurnSamples {
  const replies = readClientSamples(samplesPath);
  const rates: TurnSamples = { with: [], without: [] };
  for (const { turn, fromMs, toMs } of turns) {
    const { length } = replies.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
    rates[turn].push(round((1000 * length) / (toMs - fromMs)));
  }
  return rates;
}

export const meanOf = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / values.length;

/** The mean difference of neighbouring turns, and twice its standard error as the noise. */
export function compareTurns(samples: TurnSamples): { readonly added: number; readonly noise: number } {
  const differences = samples.with.map((value, index) => value - (samples.without[index] ?? NaN));
  const added = meanOf(differences);
  const squaredError = meanOf(differences.map((value) => (value - added) ** 2)) / (differences.length - 1);
  return { added: round(added), noise: round(2 * Math.sqrt(squaredError)) };
}
