import { expect, test } from "@jest/globals";
import { readRunTime } from "./run-time.ts";

const last = { ranMs: 1_000, bootId: "before", uptimeMs: 400 };
const time = { wallMs: () => 0, uptimeMs: () => 900, startedAtMs: 700 };

test("all time since the last point counts while the host has not been restarted", () => {
  expect(readRunTime({ ...time, bootId: "before" }, last).ranMs).toBe(1_500);
});

test("after a restart the uptime of this process counts, so that points expire in a vault that is too full for a new one", () => {
  expect(readRunTime({ ...time, bootId: "after" }, last).ranMs).toBe(1_200);
  expect(readRunTime({ ...time, bootId: "after" }, undefined).ranMs).toBe(0);
});
