import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import type { FreezeResult } from "../../core/journal/source-port.ts";
import { FreezeCoordinator } from "./freeze-coordinator.ts";

let requests: string[];
let cuts: Promise<FreezeResult | undefined>[];
let coordinator: FreezeCoordinator;

beforeEach(() => {
  jest.useFakeTimers();
  [requests, cuts] = [[], []];
  coordinator = new FreezeCoordinator({
    requestFreeze: (request) => requests.push(request) > 0,
    onReady: () => cuts.push(coordinator.recordCut()),
  });
});
afterEach(() => {
  jest.useRealTimers();
});

function passCuts(count: number): void {
  for (let index = 0; index < count; index += 1) {
    coordinator.requestCut(10_000, 60_000);
    jest.advanceTimersByTime(10_000);
  }
}
const PENDING = { isFrozen: false, isPending: true };

test.each(["during a request", "between two requests"])(
  "a freeze of 40 s that ends %s gives a frozen cut, and delays no other",
  async (when) => {
    passCuts(4);
    const steps = [
      () => coordinator.requestCut(10_000, 60_000),
      () => coordinator.receive({ tag: "frozen", epoch: 0 }),
    ];
    (when === "during a request" ? steps : steps.toReversed()).forEach((step) => step());
    coordinator.receive({ tag: "thawed", epoch: 0, why: "" });
    expect(await Promise.all(cuts)).toMatchObject([PENDING, PENDING, PENDING, PENDING, { isFrozen: true }]);
    expect(requests).toEqual(["freeze", "thaw"]);
  },
);

test("a freeze is abandoned after its total time", async () => {
  passCuts(6);
  expect((await Promise.all(cuts)).map((cut) => cut?.isPending)).toEqual([true, true, true, true, true, undefined]);
  expect(requests).toEqual(["freeze", "thaw"]);
});

test("a guest that has thawed between two requests does not count as frozen", async () => {
  passCuts(1);
  coordinator.receive({ tag: "frozen", epoch: 0 });
  coordinator.receive({ tag: "thawed", epoch: 0, why: "expired" });
  passCuts(1);
  expect(await Promise.all(cuts)).toMatchObject([PENDING, { isFrozen: false, why: "expired" }]);
});
