/** A local Prometheus for tests, configured from the chart's PodMonitors. */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stringify } from "yaml";
import { METRICS_CONTENT_TYPE } from "../../src/platform/telemetry/metrics.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { type AlertRule, encodeRules } from "./alert-rules.ts";
import type { ChartObject, Json } from "./chart.ts";

/** A pod that serves `text` as its metrics. */
export type ScrapedPod = { readonly component: "agent" | "operator"; readonly node: string; readonly text: string };

export type FiringAlert = {
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  readonly state: string;
};

export class Prometheus {
  readonly #url: string;
  readonly #stop: () => Promise<void>;

  private constructor(url: string, stop: () => Promise<void>) {
    this.#url = url;
    this.#stop = stop;
  }

  /** Rules fire at once, ignoring their `for` duration. Alerts are sent every second to an Alertmanager on loopback. */
  static async start(
    monitors: readonly ChartObject[],
    pods: readonly ScrapedPod[],
    rules: readonly AlertRule[],
    alertmanagerPort?: number,
  ): Promise<Prometheus> {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-prometheus-"));
    const servers = await Promise.all(pods.map(({ text }) => serve(text)));
    const jobs = pods.map((pod, index) => encodeJob(monitors, pod, (servers[index]?.address() as AddressInfo).port));
    writeFileSync(join(directory, "rules.yaml"), encodeRules(rules.map((rule) => ({ ...rule, for: "0s" }))));
    const global = { scrape_interval: "1s", evaluation_interval: "1s" };
    const alertmanagers =
      alertmanagerPort === undefined ? [] : [{ static_configs: [{ targets: [`127.0.0.1:${alertmanagerPort}`] }] }];
    writeFileSync(
      join(directory, "prometheus.yaml"),
      stringify({ global, rule_files: ["rules.yaml"], scrape_configs: jobs, alerting: { alertmanagers } }),
    );
    const address = `127.0.0.1:${await findFreePort()}`;
    const args = ["--config.file=prometheus.yaml", "--storage.tsdb.path=data", `--web.listen-address=${address}`];
    const child = spawn("prometheus", [...args, "--rules.alert.resend-delay=1s"], { cwd: directory, stdio: "ignore" });
    const ended = new Promise<void>((resolve) => {
      child.once("close", () => {
        resolve();
      });
      child.once("error", () => {
        resolve();
      });
    });
    return new Prometheus(`http://${address}`, async () => {
      child.kill();
      await ended;
      servers.forEach((server) => server.close().closeAllConnections());
      rmSync(directory, { recursive: true });
    });
  }

  /** Returns undefined until Prometheus responds. */
  async listAlerts(): Promise<readonly FiringAlert[] | undefined> {
    const data = await this.#read<{ readonly alerts: readonly FiringAlert[] }>("alerts");
    return data?.alerts;
  }

  /** Lists rule evaluation errors, with `unknown` for rules that have not been evaluated yet. */
  async listRuleErrors(): Promise<readonly string[] | undefined> {
    type Rule = { readonly name: string; readonly health: string; readonly lastError?: string };
    const data = await this.#read<{ readonly groups: readonly { readonly rules: readonly Rule[] }[] }>("rules");
    return data?.groups
      .flatMap(({ rules }) => rules)
      .filter(({ health }) => health !== "ok")
      .map(({ name, health, lastError }) => `${name}: ${lastError ?? health}`);
  }

  /** Counts the series of an expression. Returns undefined if Prometheus is not up yet or rejects the expression. */
  async countSeries(expression: string): Promise<number | undefined> {
    const data = await this.#read<{ readonly result: readonly unknown[] }>(
      `query?query=${encodeURIComponent(expression)}`,
    );
    return data?.result.length;
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  async #read<Data>(what: string): Promise<Data | undefined> {
    try {
      const response = await fetch(`${this.#url}/api/v1/${what}`);
      return ((await response.json()) as { readonly data: Data }).data;
    } catch {
      return undefined;
    }
  }
}

/** Encodes the scrape job that the Prometheus Operator generates from a PodMonitor, with a static target. */
function encodeJob(monitors: readonly ChartObject[], { component, node }: ScrapedPod, port: number): Json {
  const monitor = monitors.find(({ metadata }) => metadata.name === `twinrun-${component}`);
  const [endpoint] = monitor?.spec?.["podMetricsEndpoints"] as readonly Json[];
  const { namespace = "", name } = monitor?.metadata ?? {};
  const labels = {
    namespace,
    pod: `${name}-${node}`,
    container: component,
    endpoint: "metrics",
    job: `${namespace}/${name}`,
    __meta_kubernetes_pod_node_name: node,
  };
  return {
    job_name: `podMonitor/${namespace}/${name}/${node}`,
    honor_labels: endpoint?.["honorLabels"] ?? false,
    static_configs: [{ targets: [`127.0.0.1:${port}`], labels }],
    relabel_configs: encodeRelabelings(endpoint?.["relabelings"]),
    metric_relabel_configs: encodeRelabelings(endpoint?.["metricRelabelings"]),
  };
}

/** Prometheus writes the same names with underscores. */
const encodeRelabelings = (relabelings: unknown): readonly Json[] =>
  ((relabelings ?? []) as readonly Json[]).map((each) =>
    Object.fromEntries(
      Object.entries(each).map(([key, value]) => [
        key.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
        value,
      ]),
    ),
  );

function serve(text: string): Promise<Server> {
  const server = createServer((_request, response) => {
    response.writeHead(200, { "content-type": METRICS_CONTENT_TYPE }).end(text);
  });
  return new Promise((resolve) => {
    server.listen(0, "127.0.0.1", () => {
      resolve(server);
    });
  });
}
