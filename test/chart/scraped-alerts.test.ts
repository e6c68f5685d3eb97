/**
 * Alerts on metrics scraped by a real Prometheus. Target labels override metric labels, so an alert could wrongly name
 * node-b when node-b reports the failure of node-a.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { AgentMetrics } from "../../src/agent/agent-metrics.ts";
import type { FaultStatus } from "../../src/api/fault.ts";
import { stepFaults } from "../../src/cluster/core/faults/fault-log.ts";
import { OperatorMetrics } from "../../src/operator/operator-metrics.ts";
import { until } from "../fixtures/replication/agent-host.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { readRules } from "./alert-rules.ts";
import { renderChart } from "./chart.ts";
import { Prometheus } from "./scrape.ts";

const remedy = findRemedy(["helm"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED in scraped-alerts.test.ts: ${remedy}\n`);
}

const at = "2026-12-22T12:00:00Z";

/** node-a fell silent, and node-b runs the guest. */
function formatAgentMetrics(): string {
  const metrics = new AgentMetrics("node-b");
  metrics.reported("orders", buildReport());
  const seen = { tag: "faulted", node: "node-a", component: "host", code: "HostSilent", message: "silent" } as const;
  const { records: faults } = stepFaults([], seen, Date.parse(at));
  return metrics.format({
    guests: [{ guest: "orders", enginePid: null, faults }],
    recoveries: [],
    links: [],
    uplinks: [],
  });
}

/** The disk of node-a was isolated before, for shop/orders. */
function formatOperatorMetrics(): string {
  const metrics = new OperatorMetrics();
  metrics.setLeader(true);
  const fault: FaultStatus = {
    node: "node-a",
    component: "disk/root",
    code: "DiskFailed",
    message: "EIO",
    state: "Isolated",
    firstAt: at,
    lastAt: at,
    count: 3,
    incidents: [],
    done: "",
    remedy: "",
  };
  const protectedVm = { metadata: { namespace: "shop", name: "orders" }, status: { faults: [fault] } };
  const nothing = { waitingCount: 0, failingCount: 0, drPolicies: [], pairs: [], nodes: [], agents: [] };
  return metrics.format({ ...nothing, protectedVms: [protectedVm] });
}

(remedy === undefined ? describe : describe.skip)("with the chart's PodMonitors", () => {
  let prometheus: Prometheus;

  beforeAll(async () => {
    const monitors = renderChart({}, "--api-versions", "monitoring.coreos.com/v1");
    const pods = [
      { component: "agent", node: "node-b", text: formatAgentMetrics() },
      { component: "operator", node: "node-c", text: formatOperatorMetrics() },
    ] as const;
    prometheus = await Prometheus.start(
      monitors.filter(({ kind }) => kind === "PodMonitor"),
      pods,
      readRules(),
    );
  });

  afterAll(() => prometheus.stop());

  test("[alert-labels] alerts name the node that failed, and the guest's namespace", async () => {
    const alerts = await until("both alerts fire", async () => {
      const found = (await prometheus.listAlerts()) ?? [];
      return ["TwinrunNodeLost", "TwinrunComponentIsolated"].every((name) =>
        found.some(({ labels }) => labels["alertname"] === name),
      )
        ? found
        : undefined;
    });
    // Other alerts fire until the first scrape, because metrics are absent.
    const ofNodes = alerts.filter(({ labels }) => labels["node"] !== undefined);
    expect(ofNodes.map(({ annotations }) => annotations["summary"]).sort()).toEqual([
      "disk/root of node-a failed repeatedly and is isolated until you clear the fault. Affected VMs: shop/orders.",
      "node-a is lost. Affected VMs: 1.",
    ]);
  });

  test("every rule can be evaluated", async () => {
    const isEvaluated = async (): Promise<readonly string[] | undefined> => {
      const errors = await prometheus.listRuleErrors();
      return errors?.some((error) => error.endsWith("unknown")) === false ? errors : undefined;
    };
    expect(await until("every rule was evaluated", isEvaluated)).toEqual([]);
  });
});
