/** Doctor and the support bundle for a guest with probes. */
import { afterAll, beforeAll, beforeEach, expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { FakeApiServer, type FakeObject } from "../../../test/fixtures/cluster/fake-api-server.ts";
import { buildVmWithProbeWarning } from "../../../test/fixtures/ui/probe-warning.ts";
import { buildCondition, buildVmView, healthyConditions } from "../../../test/fixtures/ui/vm-views.ts";
import { monitoring } from "../../api/monitoring.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { Cluster } from "../../platform/kube/cluster.ts";
import { known } from "../../lib/known.ts";
import { runDoctorChecks } from "./run-checks.ts";
import type { DoctorContext } from "./doctor-context.ts";
import { readClusterFacts } from "./read-facts.ts";
import { collectBundle } from "./support-bundle.ts";

const spec = monitoring.parse({
  probes: [
    { name: "db", port: 5432, postgres: { credentialsSecretRef: { name: "probe" }, query: "SELECT 'hidden-1'" } },
    { name: "page", port: 80, http: { path: "/hidden-2?key=hidden-3" } },
    { name: "line", port: 21, tls: { send: "PASS hidden-4", expect: "hidden-5" } },
  ],
  dependsOn: [{ protectedVm: "db" }, { service: "payments" }],
});
const web = buildVmView({
  spec: { virtualMachineRef: { name: "web" }, monitoring: spec },
  annotations: { "twinrun.dev/change": JSON.stringify(spec) },
  conditions: [...healthyConditions, buildCondition("ObjectiveMet", "False", "Slow", "web is slow")],
});

const build = (kind: string, name: string, rest: object = {}, metadata: object = {}): FakeObject => ({
  apiVersion: "v1",
  kind,
  metadata: { name, namespace: "shop", ...metadata },
  ...rest,
});

const buildProber = (nodeName: string, isReady: boolean, namespace = "shop"): FakeObject =>
  build(
    "Pod",
    `twinrun-prober-${nodeName}`,
    {
      spec: { nodeName, containers: [{ name: "prober" }] },
      status: {
        phase: isReady ? "Running" : "Pending",
        conditions: [{ type: "Ready", status: isReady ? "True" : "False" }],
      },
    },
    { namespace, labels: { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "prober" } },
  );

let api: FakeApiServer;
let context: DoctorContext;
beforeAll(async () => {
  api = await FakeApiServer.open({ token: "anna" });
  const access = { server: api.url, tls: {}, headers: { authorization: "Bearer token" } };
  const cluster = new Cluster({ read: () => Promise.resolve(access), invalidate: () => undefined });
  context = { cluster, call: {}, systemNamespace: "twinrun", ownVersion: "0.1.0" };
});
afterAll(async () => {
  context.cluster.close();
  await api.close();
});
beforeEach(() => {
  api.clear();
  api.put(web);
});

async function listFindings(vm: ProtectedVmView = web): Promise<readonly string[]> {
  const groups = await runDoctorChecks(context, await readClusterFacts(context, { readsSecrets: true }), known([vm]));
  return (groups.at(-1)?.findings ?? [])
    .filter(({ check }) => ["ObjectiveMet", "ProbeCredentials", "DependsOn", "Prober"].includes(check))
    .map(({ level, message }) => `${level}: ${message}`);
}

function createReferencedObjects(): void {
  api.put(
    build("Secret", "probe", { data: { username: "dQ==", password: "hidden-6" } }),
    build("Service", "payments"),
    buildVmView({ name: "db", spec: { monitoring: spec } }),
    buildProber("node-a", true),
    buildProber("node-b", true),
  );
}

test("doctor names what is missing, and a slow guest is no failure", async () => {
  api.put(buildVmView({ name: "db" }), buildProber("node-b", false));
  expect(await listFindings()).toEqual([
    "warning: Slow: web is slow",
    textWith("warning", "Secret probe", "shop"),
    textWith("warning", "db"),
    textWith("warning", "spec.monitoring.dependsOn", "payments", "shop"),
    textWith("warning", "node-a"),
    textWith("warning", "node-b", "Pending"),
  ]);
});

test("doctor finds nothing if all objects exist, and does not report unreadable ones as missing", async () => {
  createReferencedObjects();
  const listLevels = async (): Promise<unknown> => (await listFindings()).slice(1).map((each) => each.split(":")[0]);
  expect(await listLevels()).toEqual(["ok", "ok", "ok", "ok", "ok"]);
  api.forbidden.add("secrets").add("services").add("pods");
  expect(await listLevels()).toEqual(["unknown", "ok", "unknown", "unknown"]);
});

test("a bundle has the logs of the guest's probers and nothing that its probes send, and no Secret is read for it", async () => {
  createReferencedObjects();
  api.put(buildProber("node-a", true, "bank"));
  const { files } = await collectBundle(context, { vms: [web], tailLines: 7 });
  expect(files.flatMap(({ path }) => /\/logs\/(.*)/.exec(path)?.[1] ?? [])).toEqual([
    "shop/twinrun-prober-node-a/prober.log",
    "shop/twinrun-prober-node-b/prober.log",
  ]);
  const all = files.map(({ content }) => content).join("\n");
  expect([all.includes("port: 5432"), all.match(/hidden-\d/g)]).toEqual([true, null]);
  expect(api.requests.filter(({ path }) => path.includes("/secrets"))).toEqual([]);
});

test("doctor shows a probe's warning, and warns of a TCP probe of MySQL before it has run", async () => {
  expect(await listFindings(buildVmWithProbeWarning())).toContainEqual(textWith("warning", "page", "expired"));
  const mysql = buildVmView({ spec: { monitoring: monitoring.parse({ probes: [{ name: "db", port: 3306 }] }) } });
  expect(await listFindings(mysql)).toContainEqual(textWith("warning", "db", "mysql"));
});
