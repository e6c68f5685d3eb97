import { afterEach, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createSecureServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { failureWith, textWith, varying } from "../../../test/fixtures/messages.ts";
import { until } from "../../../test/fixtures/replication/agent-host.ts";
import {
  buildProbeSample,
  buildProbedRound,
  slowedByDisk,
  timedOutSample,
} from "../../../test/fixtures/monitoring/probed-round.ts";
import { present } from "../../lib/assert.ts";
import { ensureCaDirectory, issueCertificate } from "../../platform/net/pki.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { OtlpExporter } from "./otlp-exporter.ts";
import { parseOtlpFlags } from "./otlp-flags.ts";
import { OtlpHistograms } from "./otlp-histograms.ts";
import { ProbeMetrics } from "./probe-metrics.ts";

type Point = { readonly attributes: readonly { readonly key: string; readonly value: object }[] };
type Metric = { readonly name: string; readonly histogram: { readonly dataPoints: readonly Point[] } };
type Export = {
  readonly resourceMetrics: readonly { readonly scopeMetrics: readonly { readonly metrics: readonly Metric[] }[] }[];
};

/** The points of an export, each with the name of its metric and with plain attributes. */
const listPoints = (body: unknown): readonly object[] =>
  ((body as Export).resourceMetrics[0]?.scopeMetrics[0]?.metrics ?? []).flatMap(({ name, histogram }) =>
    histogram.dataPoints.map((point) => ({
      ...point,
      name,
      attributes: Object.fromEntries(
        point.attributes.map(({ key, value }) => [key, Object.values(value)[0] as unknown]),
      ),
    })),
  );

test("probes have the names, attributes and buckets of the semantic conventions, and nothing of their requests", () => {
  const histograms = new OtlpHistograms();
  const probes = [
    { name: "web", port: 443, https: { path: "/SECRET", serverName: "shop.example", expectStatus: 200 } },
    { name: "db", port: 5432, postgres: { credentialsSecretRef: { name: "probe" }, query: "SELECT 'SECRET'" } },
    { name: "cache", port: 6379, redis: {} },
    { name: "ssh", port: 22, tcp: { send: "SECRET" } },
  ];
  histograms.record(buildProbedRound([buildProbeSample(10)], probes));
  histograms.record(buildProbedRound([buildProbeSample(20_000)], probes));
  const body = histograms.encode({}, Date.parse("2026-01-31T10:42:30Z"));
  const http = { "http.request.method": "GET", "http.response.status_code": "200", "server.address": "shop.example" };
  expect(listPoints(body)).toMatchObject([
    {
      name: "http.client.request.duration",
      attributes: { ...http, "server.port": "443", "k8s.namespace.name": "shop" },
    },
    {
      name: "db.client.operation.duration",
      attributes: { "db.system.name": "postgresql", "db.namespace": "postgres", "server.address": "orders" },
      explicitBounds: [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10],
      bucketCounts: ["0", "0", "1", "0", "0", "0", "0", "0", "0", "1"],
      count: "2",
      sum: 20.01,
      startTimeUnixNano: "1769856119000000000",
      timeUnixNano: "1769856150000000000",
    },
    { name: "db.client.operation.duration", attributes: { "db.system.name": "redis", "db.operation.name": "PING" } },
    { name: "twinrun.probe.request.duration", attributes: { "twinrun.probe.name": "ssh" } },
  ]);
  expect(JSON.stringify(body)).not.toContain("SECRET");
});

test("a failure has its error.type, and a removed probe or guest has no points", () => {
  const histograms = new OtlpHistograms();
  histograms.record(buildProbedRound([buildProbeSample(10)], [{ name: "old", port: 22 }]));
  histograms.record(buildProbedRound([timedOutSample]));
  expect(listPoints(histograms.encode({}, 0))).toMatchObject([{ attributes: { "error.type": "TimedOut" }, sum: 5 }]);
  histograms.forget("shop", "orders");
  expect(histograms.encode({}, 0)).toBeUndefined();
});

test.each([
  [{ otlp: "collector:4318" }, ["--otlp", "URL"]],
  [{ otlp: "https://me:SECRET@collector" }, "--otlp"],
  [{ otlp: "http://collector", "otlp-ca": "/ca.crt" }, "--otlp-ca needs"],
  [{ "otlp-headers": "/headers" }, "--otlp"],
])("the flags %j are refused", (values, message) => {
  expect(() => parseOtlpFlags(values)).toThrow(failureWith("BadFlag", message));
});

const cleanups: (() => void)[] = [];
afterEach(() => {
  cleanups.splice(0).forEach((cleanup) => {
    cleanup();
  });
});

type Received = { readonly request: IncomingMessage; readonly response: ServerResponse; readonly body: unknown };

/** Exports a round to the server. The test responds to each request itself. */
async function exportTo(server: Server, flagsOf: (port: number) => Parameters<typeof parseOtlpFlags>[0]) {
  const received: Received[] = [];
  server.on(
    "request",
    (request, response) => void json(request).then((body) => received.push({ request, response, body })),
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const target = present(parseOtlpFlags(flagsOf((server.address() as AddressInfo).port)), "there is a receiver");
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, message: string) => void warnings.push(message) };
  const exporter = new OtlpExporter({ target, identity: "operator-0", log, everyMs: 10 });
  cleanups.push(() => {
    exporter.close();
    server.close().closeAllConnections();
  });
  const metrics = new ProbeMetrics(exporter);
  metrics.record(buildProbedRound([buildProbeSample(10)]), slowedByDisk);
  return { metrics, warnings, next: () => until("an export arrives", () => received.shift()) };
}

test("an export goes over TLS with the headers of a mounted Secret", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-otlp-"));
  cleanups.push(() => {
    rmSync(directory, { recursive: true });
  });
  const [pki, headers] = [join(directory, "pki"), join(directory, "headers")];
  await ensureCaDirectory(pki);
  const files = await issueCertificate(pki, { identity: { service: "monitor", name: "m" }, hosts: ["127.0.0.1"] });
  mkdirSync(join(headers, "..data"), { recursive: true });
  writeFileSync(join(headers, "Authorization"), "Bearer SECRET\n");
  const server = createSecureServer({ cert: readFileSync(files.certPath), key: readFileSync(files.keyPath) });
  const { next } = await exportTo(server, (port) => ({
    otlp: `https://127.0.0.1:${port}/otlp/v1/metrics`,
    "otlp-headers": headers,
    "otlp-ca": files.caPath,
  }));
  const { request, body } = await next();
  expect([request.method, request.url]).toEqual(["POST", "/otlp/v1/metrics"]);
  expect(request.headers).toMatchObject({ authorization: "Bearer SECRET", "content-type": "application/json" });
  expect(listPoints(body)).toMatchObject([{ name: "http.client.request.duration", count: "1" }]);
});

test("a receiver that hangs, fails or rejects points costs one line of the log and a count, and loses no sample", async () => {
  const { metrics, warnings, next } = await exportTo(createServer(), (port) => ({ otlp: `http://127.0.0.1:${port}` }));
  const hanging = await next();
  metrics.record(buildProbedRound([buildProbeSample(10)]), slowedByDisk);
  hanging.response.destroy();
  (await next()).response.writeHead(503).end();
  (await next()).response.end('{"partialSuccess":{"rejectedDataPoints":"1"}}');
  const taken = await next();
  taken.response.end('{"partialSuccess":{}}');
  await next();
  expect(listPoints(taken.body)).toMatchObject([{ count: "2" }]);
  expect(metrics.format()).toContain('total{result="taken"} 1\ntwinrun_otlp_exports_total{result="failed"} 3\n');
  expect(warnings).toEqual([textWith("OTLP", "http://127.0.0.1:", varying(/\(.*\)/))]);
});
