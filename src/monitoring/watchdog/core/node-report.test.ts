import { expect, test } from "@jest/globals";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { NEWS_BYTES_MAX, parseWatchdogNews } from "../../api/watchdog-report.ts";
import { stepFaults } from "../../../cluster/core/faults/fault-log.ts";
import { encodeNodeNews, type TellingGuest } from "./node-report.ts";

const inSync = (status: "True" | "False") => [{ type: "InSync", status, reason: "", message: "" }] as const;
const silent = {
  tag: "faulted",
  node: "node-b",
  component: "host",
  code: "HostSilent",
  message: "ängstlich still",
} as const;
const { records: faults } = stepFaults([], silent, 0);
const tellOf = (guest: string, difference: Partial<TellingGuest>): TellingGuest => ({
  guest,
  supervision: "running",
  report: buildReport({ role: "primary", conditions: inSync("True") }),
  faults: [],
  ...difference,
});

test("an agent reports which guests run here, whether they are protected, and each fault once", () => {
  const guests = [
    tellOf("safe", { faults }),
    tellOf("alone", { report: buildReport({ role: "primary", conditions: inSync("False") }), faults }),
    tellOf("standby", { report: buildReport({ role: "standby" }) }),
    tellOf("starting", { report: null }),
    tellOf("off", { supervision: "ended", report: null }),
  ];
  const peers = [
    { peer: "node-b", alive: false },
    { peer: "node-c", alive: false },
    { peer: "node-c", alive: true },
  ];
  expect(parseWatchdogNews(encodeNodeNews({ guests, peers, isLeaving: false }))).toMatchObject({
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
  const guests = Array.from({ length: 1_000 }, (_, index) => tellOf(`${"a-long-name-".repeat(4)}${index}`, { faults }));
  const text = encodeNodeNews({ guests, peers: [], isLeaving: false });
  expect(Buffer.byteLength(text)).toBeLessThanOrEqual(NEWS_BYTES_MAX);
  expect(parseWatchdogNews(text)?.isCutOff).toBe(true);
});
