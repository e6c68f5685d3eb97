import { expect, test } from "@jest/globals";
import { addLatencySample, findSampleAt, type LatencySample, listSampleRuns } from "./latency-samples.ts";

const at = (seconds: number): LatencySample => ({ atMs: 1_000 * seconds, p50Ms: 10, p99Ms: 20 });

test("a page that stays open keeps only the latest samples", () => {
  const samples = Array.from({ length: 1_000 }, (_none, index) => at(10 * index)).reduce(addLatencySample, []);
  expect([samples.length, samples.at(-1)]).toEqual([720, at(9_990)]);
});

test("the curve has a gap where no metrics arrived", () => {
  const samples = [0, 10, 20, 120, 130].map(at);
  expect(listSampleRuns(samples, { fromMs: 5_000, toMs: 130_000 })).toEqual([[10, 20].map(at), [120, 130].map(at)]);
  expect([25_000, 100_000].map((ms) => findSampleAt(samples, ms))).toEqual([at(20), undefined]);
});
