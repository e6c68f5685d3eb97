/** Helm accepts a value if, and only if, the program that reads it does. api-server.test.ts has the same for Kubernetes. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { rmSync } from "node:fs";
import { parse } from "yaml";
import { present } from "../../src/lib/assert.ts";
import { Failure } from "../../src/lib/failure.ts";
import { parseQuantity } from "../../src/lib/quantity.ts";
import { parseWatchdogConfig } from "../../src/monitoring/api/watchdog-config.ts";
import { parseOperatorFlags } from "../../src/operator/operator-flags.ts";
import { parseVaultConfig } from "../../src/recovery/api/vault-config.ts";
import { parseQuorumFlags } from "../../src/replication/quorum/quorum-flags.ts";
import { parseConsoleConfig } from "../../src/ui/api/console-config.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { type ChartObject, findPodSpec, readProberSettings, systemNamespace } from "./chart.ts";
import { copyUnvalidatedChart, expectRefusal, renderWith, type ValueCase } from "./value-cases.ts";

function runParsers(objects: readonly (ChartObject & { readonly data?: Readonly<Record<string, string>> })[]): void {
  const parsers = { vault: parseVaultConfig, watchdog: parseWatchdogConfig, console: parseConsoleConfig };
  for (const [name, parseConfig] of Object.entries(parsers)) {
    const [text] = objects.flatMap(({ data }) => data?.[`${name}.yaml`] ?? []);
    parseConfig(parse(present(text, name)), name);
  }
  for (const [name, parseFlags] of Object.entries({ operator: parseOperatorFlags, quorum: parseQuorumFlags })) {
    const args = findPodSpec(objects, `Deployment twinrun-${name}`).containers[0]?.args ?? [];
    const expand = (arg: string): string =>
      arg.replace("$(POD_NAMESPACE)", systemNamespace).replaceAll(/[$][(]\w+[)]/g, "10.0.0.1");
    parseFlags(args.slice(args.indexOf(`src/main/${name}.ts`) + 1).map(expand));
  }
  readProberSettings(objects);
}

const cluster = { name: "far", server: "https://far:6443", certificateAuthority: "-----BEGIN CERTIFICATE-----" };

describeWith(["helm"], import.meta.filename)("values", () => {
  let unvalidated: string;
  beforeAll(() => {
    unvalidated = copyUnvalidatedChart();
  });
  afterAll(() => {
    rmSync(unvalidated, { recursive: true });
  });

  test.each<ValueCase>([
    ["vault.retention", { daily: "458d1s" }],
    ["vault.retention", { hourly: "408h", weekly: "364d", monthly: "365d" }],
    ["vault.retention.monthly", "12m"],
    ["vault.retention.monthly", "4w"],
    ["vault.timeZone", "Europe/Hamburg"],
    ["vault.copies.mode", "COMPLIANCE"],
    ["vault.copies.endpoint", "s3.example.org"],
    ["vault.copies.bucket", null],
    ["vault.copies", { prefix: "a" }],
    ["vault.copies.every", "157m"],
    ["vault.copies.wholeEvery", "239m"],
    ["vault.copies.lockedFor", "59s"],
    ["vault.sites.far.gibMax", "2TB"],
    ["vault.sites.far.guests.web", { append: "" }],
    ["vault.sites.far.guests.web.networks", [{ bridge: "br0", tap: "tap0" }]],
    ["vault.sites.far.guests.web.proof", {}],
    ["vault.tests.proof", { address: "10.0.0.1" }],
    ["watchdog.webhook", { url: "https://chat.example.org" }],
    ["watchdog.alertmanagers", [{ url: "http://a", urlPath: "/a" }]],
    ["watchdog.outside", { everySeconds: 30 }],
    ["watchdog.runbookUrl", "wiki/twinrun"],
    ["console.address", "https://twinrun.example.org:443"],
    ["console.address", "https://twinrun.example.org:65536"],
    ["console.address", "https://10.0.0.256"],
    ["console.clusters", [{ ...cluster, name: "local" }]],
    ["console.clusters", [{ ...cluster, server: "https://far:port" }]],
    ["console.oidc", { issuer: "https://login", clientId: "a", scopes: ['"groups"'] }],
    ["quorum.externalEndpoints", ["10.0.0.9:65536"]],
    ["quorum.etcd.endpoints", ["https://fd00::9:2379"]],
    ["monitoring.otlp.endpoint", "http://collector:otlp"],
  ])("Helm and the program refuse %s: %j", (field, value) => {
    expectRefusal(field, value);
    const objects = renderWith(field, value, unvalidated);
    expect(() => {
      runParsers(objects);
    }).toThrow(Failure);
  });

  test.each<ValueCase>([
    ["vault.retention", { daily: "458d" }],
    ["vault.retention.weekly", "8w"],
    ["vault", { retention: { daily: "30d", weekly: "365d", monthly: "365d" }, timeZone: "America/New_York" }],
    ["vault", { lockedFor: "3650d", timeZone: "Etc/UTC" }],
    ["vault.copies", { every: "1m", wholeEvery: "1h4m", lockedFor: "60s", region: "RegionOne" }],
    ["vault.copies", { every: "158m", accessKeyIdPath: "/etc/twinrun/copies/AWS_ACCESS_KEY_ID" }],
    ["vault.sites.far", { gibMax: 1e9, guests: { "shop/web": { proof: { port: 80, address: "10.0.0.1" } } } }],
    ["watchdog", { alertmanagers: [], webhook: { url: "https://user:secret@chat_1.example.org/a?b#c" } }],
    ["console.clusters", [{ ...cluster, server: "https://rancher.example.org/k8s/clusters/c-m-4f7x" }]],
    ["console", { address: "https://10.0.0.1:4430", clusters: [{ ...cluster, server: "https://[fd00::1]:6443" }] }],
    [
      "quorum",
      { externalEndpoints: ["[fd00::9]:65535"], etcd: { endpoints: ["https://10.0.0.9:2379"], prefix: "/a: b/" } },
    ],
    ["image.pullPolicy", ""],
    ["namespaceOverride", "123"],
  ])("Helm and the program accept %s: %j", (field, value) => {
    expect(() => {
      runParsers(renderWith(field, value));
    }).not.toThrow();
  });

  test.each<ValueCase>([
    ["agent.heartbeatPort", 7_002],
    ["agent.verifyWindow", "22:00-05:00"],
    ["agent.verifyWindow", "22:00-22:00 UTC"],
    ["agent.verifyWindow", "22:00-05:00 Europe/Hamburg"],
    ["agent.extraEnv", { NODE_NAME: "a" }],
    ["screens.port", 9_443],
    ["quorum.etcd.heartbeatMs", 51],
    ["image.repository", "registry.example/twinrun:1.0"],
    ["watchdog.outside", { urlPath: "/etc/twinrun/secret/url" }],
    ["commonLabels", { "app.kubernetes.io/name": "mine" }],
    ["operator.podLabels", { "app.kubernetes.io/component": "mine" }],
  ])("Helm refuses %s: %j, which would fail only later", expectRefusal);

  test.each([".5", "+5e-1", "500000u"])("the pre-upgrade check can read the CPU request %s", (cpu) => {
    const { containers } = findPodSpec(renderWith("agent.resources.requests.cpu", cpu), "Job twinrun-upgrade");
    const flag = containers[0]?.args?.find((arg) => arg.startsWith("--cpu=")) ?? "";
    expect(parseQuantity(flag.slice("--cpu=".length))).toBeCloseTo(0.5);
  });
});
