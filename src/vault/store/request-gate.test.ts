import { expect, test } from "@jest/globals";
import { setImmediate as nextTurn } from "node:timers/promises";
import { RequestGate } from "./request-gate.ts";

test("a change waits for the requests before it, and those after it wait for the change", async () => {
  const gate = new RequestGate();
  const steps: string[] = [];
  const work = (name: string) => async (): Promise<void> => {
    steps.push(`${name} begins`);
    await nextTurn();
    steps.push(`${name} ends`);
  };
  await Promise.all([gate.pass(work("before")), gate.whileClosed(work("change")), gate.pass(work("after"))]);
  expect(steps).toEqual(["before", "change", "after"].flatMap((name) => [`${name} begins`, `${name} ends`]));
});

test("a request or a change that fails tells its own caller, and holds nobody up", async () => {
  const gate = new RequestGate();
  const outcomes = await Promise.allSettled([
    gate.pass(() => Promise.reject(new Error("no write"))),
    gate.whileClosed(() => Promise.reject(new Error("no merge"))),
    gate.pass(() => Promise.resolve(7)),
  ]);
  expect(outcomes).toMatchObject([
    { reason: { message: "no write" } },
    { reason: { message: "no merge" } },
    { value: 7 },
  ]);
});
