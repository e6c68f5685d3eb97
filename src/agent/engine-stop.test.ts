import { afterEach, expect, jest, test } from "@jest/globals";
import { silentLog } from "../platform/telemetry/log.ts";
import type { EngineProcess } from "./engine-process.ts";
import { stopEngine } from "./engine-stop.ts";

afterEach(() => {
  jest.useRealTimers();
});

test.each([
  ["stay", false, 6_000],
  ["stay", true, 11_000],
  ["switchoverOrStay", true, 11_000],
] as const)("an engine that is told to %s (cut off: %s) is killed after %i ms", (guest, isCutOff, expectedMs) => {
  jest.useFakeTimers({ now: 0 });
  const kill = jest.fn(() => Date.now());
  const engine = { send: jest.fn(), kill } as unknown as EngineProcess;
  void stopEngine(engine, new Promise(() => undefined), { timeoutMs: 1_000, guest, isCutOff }, silentLog);
  jest.runAllTimers();
  expect(kill).toHaveReturnedWith(expectedMs);
});
