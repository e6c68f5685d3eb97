import { expect, test } from "@jest/globals";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { WATCHDOG_REPORT_BYTES_MAX, parseWatchdogReport } from "../../api/watchdog-report.ts";
import { stepFaults } from "../../../cluster/core/faults/fault-log.ts";
import { encodeNodeReport, type ReportedGuest } from "./node-report.ts";

const inSync = (status: "True" | "False") => [{ type: "InSync", status, reason: "", message: "" }] as const;
const silent = {
  tag: "faulted",
  node: "node-b",
  component: "host",
  code: "HostSilent",
  message: "ängstlich still",
} as const;
const { records: faults } = stepFaults([], silent, 0);
const reportOf = (guest: string, difference: Partial<ReportedGuest>): ReportedGuest => ({
  guest,
  supervision: "running",
  report: buildReport({ role: "primary", conditions: inSync("True") }),
  faults: [],
  ...difference,
});

test("an agent reports which guests run here, whether they are protected, and each fault once", () => {
  const guests = [
    reportOf("safe", { faults }),
    reportOf("alone", { report: buildReport({ role: "primary", conditions: inSync("False") }), faults }),
    reportOf("standby", { report: buildReport({ role: "standby" }) }),
    reportOf("starting", { report: null }),
    reportOf("off", { supervision: "ended", report: null }),
  ];
  const peers = [
    { peer: "node-b", alive: false },
    { peer: "node-c", alive: false },
    { peer: "node-c", alive: true },
  ];
  expect(parseWatchdogReport(encodeNodeReport({ guests, peers, isLeaving: false }))).toMatchObject({
    runs: ["safe"],
    runsAlone: ["alone"],
    standsBy: ["standby", "starting"],
    ended: ["off"],
    peersHeard: ["node-c"],
    peersSilent: ["node-b"],
    faults: [{ node: "node-b", component: "host", code: "HostSilent" }],
  });
});

test("the report of a node with a thousand guests fits the limit, and is marked as truncated", () => {
  const guests = Array.from({ length: 1_000 }, (_, index) =>
    reportOf(`${"a-long-name-".repeat(4)}${index}`, { faults }),
  );
  const text = encodeNodeReport({ guests, peers: [], isLeaving: false });
  expect(Buffer.byteLength(text)).toBeLessThanOrEqual(WATCHDOG_REPORT_BYTES_MAX);
  expect(parseWatchdogReport(text)?.isCutOff).toBe(true);
});
