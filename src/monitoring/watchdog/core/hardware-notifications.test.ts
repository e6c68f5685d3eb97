import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { IGNORE_HARDWARE_ANNOTATION } from "../../../api/requests.ts";
import { parseWatchdogReport } from "../../api/watchdog-report.ts";
import { HARDWARE_CODES, type HardwareCode } from "../../../cluster/core/faults/hardware-faults.ts";
import { encodeAlert } from "./alerts.ts";
import { encodeNodeReport } from "./node-report.ts";
import { encodeOperatorReport } from "./operator-report.ts";
import { evaluateProblems } from "./problem-rules.ts";

const since = "2026-01-31T08:00:00Z";
const nowMs = Date.parse(since);

const faultOf = (part: string, code: HardwareCode): HardwareFault => ({
  node: "node-a",
  part,
  code,
  message: "serial number Z1",
  since,
  ...HARDWARE_CODES[code],
});

/** The alerts for a node without guests. */
function listAlerts(hardwareFaults: readonly HardwareFault[], conditions: readonly string[] = [], ignored = "") {
  const metadata = { name: "node-a", annotations: { [IGNORE_HARDWARE_ANNOTATION]: ignored } };
  const status = { conditions: conditions.map((type) => ({ type, status: "True" })) };
  const texts = {
    "node/node-a": encodeNodeReport({ guests: [], peers: [], isLeaving: false, hardwareFaults }),
    operator: encodeOperatorReport({
      nodes: [{ apiVersion: "v1", kind: "Node", metadata, status }],
      agents: [{ apiVersion: "v1", kind: "Pod", metadata: { name: "agent" }, spec: { nodeName: "node-a" } }],
      pairs: [],
      sitePairs: [],
    }),
  };
  const sources = Object.entries(texts).map(([name, text]) => ({
    name,
    news: parseWatchdogReport(text),
    heardAtMs: nowMs,
  }));
  const watched = { sources, sites: undefined, expects: [], everRan: new Set<string>(), nowMs };
  const { problems } = evaluateProblems({ ...watched, externalSeenAtMs: undefined });
  return problems.map((problem) => encodeAlert({ ...problem, startedAtMs: nowMs }, { details: false }, nowMs));
}

test("a notification names part and slot, and omits the serial number", () => {
  const alerts = listAlerts([faultOf("disk/sda@Slot_04", "DiskFailing")]);
  expect(alerts).toMatchObject([
    {
      labels: { alertname: "TwinrunHardwareFailing", severity: "critical", node: "node-a", part: "disk/sda@Slot_04" },
      annotations: {
        summary: textWith("Slot_04", "node-a", "sda", "DiskFailing", since),
      },
    },
  ]);
  expect(JSON.stringify(alerts)).not.toContain("Z1");
});

test("node conditions are reported, unless they are ignored", () => {
  const faults = [faultOf("fan/nct/fan2", "FanFailed"), faultOf("power/AC0", "PowerSupplyLost")];
  const alerts = listAlerts(faults, ["Ready", "KernelDeadlock", "XfsShutdown"], "fan, condition/XfsShutdown");
  expect(alerts.map(({ labels }) => `${labels["alertname"] ?? ""} ${labels["part"] ?? ""}`).sort()).toEqual([
    "TwinrunHardwareDegraded power/AC0",
    "TwinrunHardwareFailing condition/KernelDeadlock",
  ]);
});

test("a row of ignored fans hides no other part, and a failed mount predicts nothing", () => {
  const fans = Array.from({ length: 20 }, (_, index) => faultOf(`fan/nct/fan${index}`, "FanFailed"));
  const alerts = listAlerts([...fans, faultOf("raid/md0", "RaidDegraded")], ["ReadonlyFilesystem"], "fan");
  expect(alerts.map(({ labels }) => `${labels["alertname"] ?? ""} ${labels["part"] ?? ""}`).sort()).toEqual([
    "TwinrunHardwareDegraded condition/ReadonlyFilesystem",
    "TwinrunHardwareDegraded raid/md0",
  ]);
});
