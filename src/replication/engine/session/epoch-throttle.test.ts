import { expect, jest, test } from "@jest/globals";
import { EpochThrottle } from "./epoch-throttle.ts";

/** The guest has just written 30,000 pages in 10 ms, and the standby takes 28 a millisecond. */
function overload({ maxSlowdownPercent = undefined as number | undefined, hasBudget = true, tracker = "dirtyLog" }) {
  const setSlowdown = jest.fn();
  const budget = { onHeld: undefined, heldSinceMs: undefined, set: jest.fn(), clear: jest.fn() };
  const options = {
    guest: { checkpointer: { budget: hasBudget ? budget : undefined }, tracker },
    throttle: { setSlowdown, slowdown: 0, pausedMs: 0 },
    contract: () => ({ maxAddedLatencyMs: 50, maxIntervalMs: 1000, maxSlowdownPercent }),
  };
  const throttle = new EpochThrottle(options, () => undefined);
  throttle.begin(28);
  throttle.recordCaptured(30_000, 10, false);
  throttle.updateBudget(2);
  return { throttle, slowdowns: setSlowdown.mock.calls, budgets: budget.set.mock.calls };
}

test("without a limit the guest gets a budget, and no checkpoint while one is unacknowledged", () => {
  const { throttle, slowdowns, budgets } = overload({});
  expect([slowdowns, budgets]).toEqual([[[0]], [[4096, 2]]]);
  throttle.recordAcknowledged(10_000, 10, 400);
  expect(throttle.isBacklogged).toBe(true);
  throttle.recordAcknowledged(19_000, 10, 1200);
  expect(throttle.isBacklogged).toBe(false);
});

test("after an epoch with output the budget is smaller", () => {
  const { throttle, budgets } = overload({});
  throttle.recordCaptured(5_000, 20, true);
  throttle.updateBudget(2);
  expect(budgets.at(-1)).toEqual([2048, 2]);
});

test.each([
  ["a limit of 30 %", { maxSlowdownPercent: 30 }, 0.3],
  ["a limit of 0", { maxSlowdownPercent: 0 }, 0],
  ["a shim that counts no pages", { hasBudget: false }, 0.95],
  ["another tracker", { tracker: "userfaultfd" }, 0.95],
])("with %s the guest is not held, but slowed by its limit", (_, options, slowdown) => {
  const { throttle, slowdowns, budgets } = overload(options);
  expect([throttle.isBacklogged, slowdowns, budgets]).toEqual([false, [[slowdown]], []]);
});
