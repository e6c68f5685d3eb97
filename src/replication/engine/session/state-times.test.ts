import { describe, expect, test } from "@jest/globals";
import { noStateTimes, estimateStateTime, type StateTimes } from "./state-times.ts";

/** The guest's clock began when this host's read 500,000 ms. */
const CONSTANT_MS = 500_000;

/** Returns the error of each state's estimated capture time. */
function listErrors(
  states: readonly { readonly takenAtMs: number; readonly transitMs: number; readonly pausedMs?: number }[],
): number[] {
  let times: StateTimes = noStateTimes;
  return states.map(({ takenAtMs, transitMs, pausedMs = 0 }) => {
    const estimate = estimateStateTime(times, {
      clockMs: takenAtMs - CONSTANT_MS - pausedMs,
      atMs: takenAtMs + transitMs,
    });
    times = estimate.times;
    return estimate.takenAtMs - takenAtMs;
  });
}

const every25Ms = (count: number, transitMs: (index: number) => number): { takenAtMs: number; transitMs: number }[] =>
  Array.from({ length: count }, (_, index) => ({ takenAtMs: 600_000 + 25 * index, transitMs: transitMs(index) }));

describe("the estimated capture time of a state", () => {
  test("is off only by the shortest transit time, even for a delayed state", () => {
    const errors = listErrors(every25Ms(1000, (index) => (index % 100 === 99 ? 800 : 2 + (index % 7))));
    expect(errors[0]).toBe(2);
    expect(errors.slice(1).every((error) => error === 2)).toBe(true);
  });

  test("forgets the shortest transit time after ten seconds, because the hosts' clocks drift", () => {
    const errors = listErrors(every25Ms(1000, (index) => (index === 0 ? 1 : 5)));
    expect(errors.slice(0, 200).every((error) => error === 1)).toBe(true);
    expect(errors.slice(401).every((error) => error === 5)).toBe(true);
  });

  test("is at most two seconds old after a manual pause, and soon recovers", () => {
    const states = every25Ms(1000, () => 3).map((state, index) =>
      index < 100 ? state : { ...state, takenAtMs: state.takenAtMs + 60_000, pausedMs: 60_000 },
    );
    expect(listErrors(states.slice(0, 100)).every((error) => error === 3)).toBe(true);
    const errors = listErrors(states);
    expect(Math.min(...errors)).toBe(3 - 2000);
    expect(errors.slice(-500).every((error) => error === 3)).toBe(true);
  });

  test("is the arrival time if the state has no clock", () => {
    expect(estimateStateTime(noStateTimes, { clockMs: undefined, atMs: 7 })).toEqual({
      times: noStateTimes,
      takenAtMs: 7,
    });
  });
});
