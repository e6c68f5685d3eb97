/** What a VM's runner learns of its uplinks. Files stand for configured uplinks. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { silentLog } from "../platform/telemetry/log.ts";
import { DerivedUplinks } from "./derived-uplinks.ts";
import { UplinkMonitor, type UplinkMonitorOptions } from "./uplink-monitor.ts";

let directory: string;
let monitor: UplinkMonitor;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-uplinks-"));
  jest.useFakeTimers();
  jest.spyOn(DerivedUplinks.prototype, "listPaths").mockReturnValue([[["lo"]]]);
  const network = { uplinks: [{ name: "lo", up: true }], lostPorts: [] };
  jest.spyOn(DerivedUplinks.prototype, "read").mockReturnValue(new Map([["web", network]]));
});

afterEach(() => {
  monitor.close();
  jest.useRealTimers();
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

function start(uplinks: readonly string[]) {
  const runner = { assignment: { guest: "web", uplinks }, readStatus: () => ({ guest: "web" }), setHealth: jest.fn() };
  const options = {
    node: "a",
    runDirectory: directory,
    uplinks: [],
    runners: new Map([["web", runner]]),
    faults: { record: jest.fn(), retainLinks: jest.fn() },
    onChanged: jest.fn(),
    log: silentLog,
  };
  monitor = new UplinkMonitor(options as unknown as UplinkMonitorOptions);
  monitor.start();
  return runner;
}

function writeUplink(name: string, state: string): string {
  const path = join(directory, name);
  writeFileSync(path, state);
  return path;
}

test("derived uplinks that work are named once", () => {
  const { setHealth } = start([]);
  jest.advanceTimersByTime(1_000);
  expect(setHealth.mock.calls).toEqual([["up", { configured: [], derived: [[["lo"]]] }]]);
});

test("configured uplinks replace the derived ones, and each change of them or of their state is sent", () => {
  const [one, two] = [writeUplink("one", "1"), writeUplink("two", "1")];
  const { assignment, setHealth } = start([one]);
  assignment.uplinks = [one, two];
  jest.advanceTimersByTime(1_000);
  writeUplink("two", "0");
  jest.advanceTimersByTime(1_000);
  expect(setHealth.mock.calls).toEqual([
    ["up", { configured: [one], derived: [] }],
    ["up", { configured: [one, two], derived: [] }],
    ["degraded", { configured: [one, two], derived: [] }],
  ]);
});

test("a VM is cut off if its only uplink was removed from this host", () => {
  const { setHealth } = start(["missing0"]);
  jest.advanceTimersByTime(1_000);
  expect(setHealth.mock.calls).toEqual([["down", { configured: ["missing0"], derived: [] }]]);
});
