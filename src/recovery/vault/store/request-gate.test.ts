import { expect, test } from "@jest/globals";
import { setImmediate as nextTurn } from "node:timers/promises";
import { RequestGate } from "./request-gate.ts";

test.each([
  ["a change waits for the requests before it, and those after it wait for the change", ["write", "merge", "read"]],
  ["a change waits for the change before it, and requests wait for both", ["merge", "cancel", "write"]],
])("%s", async (_, names) => {
  const gate = new RequestGate();
  const steps: string[] = [];
  const work = (name: string) => async (): Promise<void> => {
    steps.push(`${name} begins`);
    await nextTurn();
    steps.push(`${name} ends`);
  };
  const isChange = (name: string): boolean => name === "merge" || name === "cancel";
  await Promise.all(names.map((name) => (isChange(name) ? gate.whileClosed(work(name)) : gate.pass(work(name)))));
  expect(steps).toEqual(names.flatMap((name) => [`${name} begins`, `${name} ends`]));
});

test("a failed request or change rejects only its own caller, and blocks no other", async () => {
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
