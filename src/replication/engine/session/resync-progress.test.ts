import { expect, test } from "@jest/globals";
import { observeLeft, percentOf, ResyncWatch, secondsLeftOf, startProgress } from "./resync-progress.ts";

test("a steady copy is told to the second", () => {
  let progress = startProgress(1_000_000, 0);
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([0, null]);
  for (let second = 1; second <= 5; second += 1) {
    progress = observeLeft(progress, 1_000_000 - second * 100_000, second * 1_000);
  }
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([50, 5]);
  progress = observeLeft(progress, 0, 10_000);
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([99, 0]);
});

test("a copy that does not get on says so, and one that grows does not go back below nothing", () => {
  let progress = startProgress(1_000, 0);
  for (let second = 1; second <= 60; second += 1) {
    progress = observeLeft(progress, 1_000 + second, second * 1_000);
  }
  expect([percentOf(progress), secondsLeftOf(progress)]).toEqual([0, null]);
});

test("looking twice at once changes nothing", () => {
  const progress = startProgress(1_000, 0);
  expect(observeLeft(progress, 500, 10)).toBe(progress);
});

test("a whole copy that was asked for is the primary's: the standby does not make another after a takeover", () => {
  const [primary, standby] = [new ResyncWatch("monday"), new ResyncWatch("monday")];
  expect([primary.isAskedAnew("monday", false), primary.isAskedAnew("tuesday", false)]).toEqual([false, true]);
  expect([standby.isAskedAnew("tuesday", true), standby.isAskedAnew("tuesday", false)]).toEqual([false, false]);
  expect([primary.isFullWanted, standby.isFullWanted]).toEqual([true, false]);
});

test("a whole copy that was asked for is not forgotten while the guest's memory alone is copied", () => {
  const watch = new ResyncWatch(undefined);
  watch.isAskedAnew("tuesday", false);
  watch.start(1_000);
  expect(watch.mustBeginAnew).toBe(true);
});
