import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { DiskFaults } from "./disk-faults.ts";
import { IoErrorRetry } from "./io-error-retry.ts";

beforeEach(() => {
  jest.useFakeTimers();
});

afterEach(() => {
  jest.useRealTimers();
});

type Execute = (command: string) => Promise<unknown>;

const pauseBy = (execute: Execute): { begin(): Promise<void>; end(): Promise<void> } => ({
  begin: () => execute("stop").then(() => undefined),
  end: () => execute("cont").then(() => undefined),
});

/** Creates a guest that is paused by a disk error, and the means to resume it. */
function createStopped(mayRun = (): boolean => true): {
  disk: "fails" | "hangs" | "works";
  status: string;
  isMonitorResponsive: boolean;
  reported: string[];
} {
  const world = {
    disk: "fails" as "fails" | "hangs" | "works",
    status: "io-error",
    isMonitorResponsive: true,
    reported: [],
  };
  const reported: string[] = world.reported;
  let completed = 100;
  const faults = {
    backoffMs: 0,
    markRepaired: () => reported.push("repaired"),
  } as unknown as DiskFaults;
  const log = { info: () => undefined, warn: () => undefined } as unknown as Log;
  const stop = new IoErrorRetry({
    faults,
    log,
    mayRun,
    onRecovered: () => reported.push("resumed"),
  });
  const execute = (command: string): Promise<unknown> => {
    if (!world.isMonitorResponsive) {
      return Promise.reject(new Error("no answer"));
    }
    if (command === "cont") {
      reported.push("cont");
      world.status = world.disk === "fails" ? "io-error" : "running";
    }
    return Promise.resolve({ status: world.status, running: world.status === "running" });
  };
  const readCompletedCounts = (): Promise<ReadonlyMap<string, number>> => {
    completed += world.disk === "works" && world.status === "running" ? 1 : 0;
    return Promise.resolve(new Map([["disk0", completed]]));
  };
  stop.start({ qmp: { execute }, pause: pauseBy(execute), readCompletedCounts }, "disk0");
  return world;
}

test("a guest that must stay paused by the time QEMU responds is not resumed", async () => {
  let queriesCount = 0;
  const world = createStopped(() => (queriesCount += 1) === 1);
  await jest.advanceTimersByTimeAsync(5_000);
  expect(world.reported).toEqual([]);
});

test("a guest is resumed repeatedly until its disk responds", async () => {
  const world = createStopped();
  await jest.advanceTimersByTimeAsync(5_000);
  expect(world.reported).toEqual(["cont", "cont"]);
  world.disk = "works";
  await jest.advanceTimersByTimeAsync(6_000);
  expect(world.reported).toEqual(["cont", "cont", "cont", "repaired", "resumed"]);
});

test("a running guest's disk has not recovered until it completes a request", async () => {
  const world = createStopped();
  world.disk = "hangs";
  await jest.advanceTimersByTimeAsync(60_000);
  expect(world.reported).toEqual(["cont"]);
  world.disk = "works";
  await jest.advanceTimersByTimeAsync(6_000);
  expect(world.reported).toEqual(["cont", "repaired", "resumed"]);
});

test("nothing is reported while QEMU does not respond, and the query is retried", async () => {
  const world = createStopped();
  world.disk = "works";
  world.isMonitorResponsive = false;
  await jest.advanceTimersByTimeAsync(60_000);
  expect(world.reported).toEqual([]);
  world.isMonitorResponsive = true;
  await jest.advanceTimersByTimeAsync(6_000);
  expect(world.reported).toEqual(["cont", "repaired", "resumed"]);
});
