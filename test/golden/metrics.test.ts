/** Compares docs/reference/metrics.md with the registered metrics. UPDATE=1 rewrites its tables for review. */
import { expect, jest, test } from "@jest/globals";
import { readFileSync, writeFileSync } from "node:fs";
import { AgentMetrics } from "../../src/agent/agent-metrics.ts";
import { LayerMetrics } from "../../src/monitoring/agent/layer-metrics.ts";
import { formatHardwareMetrics } from "../../src/monitoring/hardware/hardware-metrics.ts";
import { OtlpExporter } from "../../src/monitoring/operator/otlp-exporter.ts";
import { ProbeMetrics } from "../../src/monitoring/operator/probe-metrics.ts";
import { OperatorMetrics } from "../../src/operator/operator-metrics.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { MetricsRegistry } from "../../src/platform/telemetry/metrics.ts";
import { VaultMetrics } from "../../src/recovery/vault/vault-metrics.ts";
import { WatchdogMetrics } from "../../src/monitoring/watchdog/watchdog-metrics.ts";
import { sources } from "../repository.ts";
import { formatCertificateMetrics } from "../../src/platform/net/certificate-metrics.ts";

const PAGE = new URL("../../docs/reference/metrics.md", import.meta.url);

const registerAll: Readonly<Record<string, () => unknown>> = {
  Agent: () => [new AgentMetrics("node-a"), new LayerMetrics()],
  "Agent: hardware": () => formatHardwareMetrics({ sources: {}, faults: [], state: [], readings: [] }),
  Operator: () => new OperatorMetrics(),
  "Operator: probes": () => {
    new ProbeMetrics().format();
    new OtlpExporter({ target: { url: "http://unused.invalid" }, identity: "operator", log: silentLog }).close();
  },
  Vault: () => {
    const unused = (): never => {
      throw new Error("a vault without guests has no use for this");
    };
    return new VaultMetrics(unused, () => [], unused).write();
  },
  Watchdog: () => new WatchdogMetrics(),
  "Agent, operator, vault and watchdog": () => formatCertificateMetrics([]),
};

function listRows(register: () => unknown): readonly string[] {
  const types = ["counter", "gauge", "histogram", "summary"] as const;
  const spies = types.map((type) => ({ type, spy: jest.spyOn(MetricsRegistry.prototype, type) }));
  register();
  const rows = spies.flatMap(({ type, spy }) =>
    spy.mock.calls.map(([{ name, help, labelNames = [] }]) => {
      return `| \`${name}\` | ${type} | ${labelNames.map((label) => `\`${label}\``).join(", ")} | ${help} |`.replace(
        "|  |",
        "| |",
      );
    }),
  );
  jest.restoreAllMocks();
  return rows.sort();
}

test("the page of metrics has every metric that the source names, with its type, labels and meaning", () => {
  const page = readFileSync(PAGE, "utf8");
  const head = ["| Metric | Type | Labels | Description |", "| --- | --- | --- | --- |"];
  const sections = Object.entries(registerAll).map(
    ([heading, register]) => `## ${heading}\n\n${[...head, ...listRows(register)].join("\n")}\n`,
  );
  const tables = sections.join("\n");
  const written = page.slice(0, page.indexOf("\n## ") + 1) + tables + page.slice(page.indexOf("\n## Usage notes\n"));
  if (process.env["UPDATE"] === "1") {
    writeFileSync(PAGE, written);
  }
  expect(readFileSync(PAGE, "utf8")).toBe(written);
  const named = sources
    .filter(({ path }) => path.startsWith("src/") && !path.endsWith(".test.ts"))
    .flatMap(({ text }) => [...text.matchAll(/"(twinrun_[a-z_]+)"/g)].map(([, name = ""]) => name));
  expect(named.length).toBeGreaterThan(100);
  expect(named.filter((name) => !tables.includes(`| \`${name}\` |`))).toEqual([]);
});
