import { expect, test } from "@jest/globals";
import { observeRemaining, percentOf, ResyncWatch, secondsLeftOf, startProgress } from "./resync-progress.ts";

test("the remaining time of a steady copy is accurate to the second", () => {
  let progress = startProgress(1_000_000, 0);
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([0, null]);
  for (let second = 1; second <= 5; second += 1) {
    progress = observeRemaining(progress, 1_000_000 - second * 100_000, second * 1_000);
  }
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([50, 5]);
  progress = observeRemaining(progress, 0, 10_000);
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([99, 0]);
});

test("a stalled copy has no estimate, and a growing one never falls below 0 %", () => {
  let progress = startProgress(1_000, 0);
  for (let second = 1; second <= 60; second += 1) {
    progress = observeRemaining(progress, 1_000 + second, second * 1_000);
  }
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([0, null]);
});

test("two samples at the same time count as one", () => {
  const progress = startProgress(1_000, 0);
  expect(observeRemaining(progress, 500, 10)).toBe(progress);
});

test("a full resync request applies to the primary: the standby does not repeat it after a takeover", () => {
  const [primary, standby] = [new ResyncWatch("monday"), new ResyncWatch("monday")];
  expect([primary.acceptFullResync("monday", false), primary.acceptFullResync("tuesday", false)]).toEqual([
    false,
    true,
  ]);
  expect([standby.acceptFullResync("tuesday", true), standby.acceptFullResync("tuesday", false)]).toEqual([
    false,
    false,
  ]);
  expect([primary.isFullRequested, standby.isFullRequested]).toEqual([true, false]);
});

test("a full resync request stays pending while only the guest's memory is copied", () => {
  const watch = new ResyncWatch(undefined);
  watch.acceptFullResync("tuesday", false);
  watch.start(1_000);
  expect(watch.mustRestart).toBe(true);
});

test("a copy does not report the progress of the previous one", () => {
  const watch = new ResyncWatch(undefined);
  watch.onCaptured();
  watch.start(1_000);
  expect(watch.percent).toBe(0);
  watch.resetPercent();
  expect(watch.progress).toBeUndefined();
});
