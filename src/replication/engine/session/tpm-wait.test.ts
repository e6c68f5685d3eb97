import { expect, test } from "@jest/globals";
import { TpmWait } from "./tpm-wait.ts";

test.each([
  ["the command has ended", undefined, 200],
  ["the next command has begun", 8, 200],
  ["the command hangs", 7, 60_000],
])("a checkpoint waits until %s", (_, command, nowMs) => {
  const wait = new TpmWait();
  expect([wait.shouldWait(undefined, 0), wait.shouldWait(7, 0), wait.shouldWait(7, 100)]).toEqual([false, true, true]);
  expect(wait.shouldWait(command, nowMs)).toBe(false);
  expect(wait.shouldWait(9, nowMs)).toBe(true);
});
