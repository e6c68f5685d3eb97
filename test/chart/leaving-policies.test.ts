/** The admission policies that guard a running replica and a VM's conversion, on a real API server. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "yaml";
import { type Json, mergeJson, readText } from "../../src/lib/json-merge.ts";
import { buildReportedSide } from "../fixtures/api/guest-pair-rows.ts";
import { buildGuestPair } from "../fixtures/cluster/resources.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { renderChart } from "./chart.ts";
import { kubevirtCrds } from "./kubevirt-kinds.ts";

const POLICIES = ["twinrun-primary-deletion", "twinrun-guest-marks"];
const OPERATOR = "system:serviceaccount:twinrun:twinrun-operator";
const pairs = "/apis/twinrun.dev/v1alpha1/namespaces/twinrun/guestpairs";
const kubevirt = "/apis/kubevirt.io/v1/namespaces/shop";
const [vmis, pods] = [`${kubevirt}/virtualmachineinstances`, "/api/v1/namespaces/shop/pods"];
const DENIAL = "kubectl twinrun stop web -n shop";
const running = { phase: "Running", conditions: [{ type: "Ready", status: "True" }] };

let plane: ControlPlane;

/** Returns the refusal, if any. */
async function send(method: string, path: string, body?: unknown, user = "ann"): Promise<string | undefined> {
  const type = method === "PATCH" ? { type: "application/merge-patch+json" } : {};
  const headers = { "Impersonate-User": user, "Impersonate-Group": "system:masters" };
  const response = await plane.admin.send(method, path, { body, headers, ...type });
  return response.status < 300 ? undefined : (readText(response.body, "message") ?? `status ${response.status}`);
}

const FORCE = "&gracePeriodSeconds=0";
const tryDelete = (path: string, query = "", user?: string): Promise<string | undefined> =>
  send("DELETE", `${path}?dryRun=All${query}`, undefined, user);

/** The API server serves a new kind, and sees a new policy or parameter, a moment later. */
async function waitFor(attempt: () => Promise<string | undefined>, expected: string | undefined): Promise<void> {
  const isExpected = (found?: string): boolean => found === expected || found?.includes(expected ?? "\0") === true;
  let refusal = await attempt();
  for (let tries = 0; tries < 300 && !isExpected(refusal); tries += 1) {
    await sleep(100);
    refusal = await attempt();
  }
  expect(refusal).toEqual(expected === undefined ? undefined : expect.stringContaining(expected));
}

const write = (method: string, path: string, body: unknown): Promise<void> =>
  waitFor(() => send(method, path, body, OPERATOR), undefined);

async function createReplica(name: string): Promise<void> {
  const metadata = { name, labels: { "twinrun.dev/guest": "shop.web" } };
  const vmi = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachineInstance" };
  await write("POST", vmis, { ...vmi, metadata, spec: {}, status: running });
  const ownerReferences = [{ ...vmi, name, uid: name }];
  const spec = { nodeName: "node", containers: [{ name: "compute", image: "launcher" }] };
  await write("POST", pods, { apiVersion: "v1", kind: "Pod", metadata: { ...metadata, ownerReferences }, spec });
  await write("PATCH", `${pods}/${name}/status`, { status: running });
}

const report = (node: string, term: number, primaryNode: string): Json =>
  buildReportedSide(node, buildReport({ term, primaryNode }));
const reportOwner = (...sides: readonly Json[]): Promise<void> =>
  write("PATCH", `${pairs}/web/status`, { status: { sides } });

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("the policies for replicas", () => {
  beforeAll(async () => {
    plane = await startControlPlane();
    const own: unknown = parse(readFileSync(join(import.meta.dirname, "../../crds/guestpairs.yaml"), "utf8"));
    for (const crd of [...kubevirtCrds, own]) {
      await write("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd);
    }
    for (const name of ["twinrun", "shop"]) {
      await write("POST", "/api/v1/namespaces", { metadata: { name } });
    }
    await send("POST", "/api/v1/namespaces/shop/serviceaccounts", { metadata: { name: "default" } });
    const metadata = { namespace: "twinrun", annotations: { "twinrun.dev/protected-vm": "shop/web" } };
    await write("POST", pairs, mergeJson(buildGuestPair(), { metadata }));
    await reportOwner(report("node-a", 1, "node-a"), report("node-b", 1, "node-a"));
    await Promise.all(["web-node-a", "web-node-b"].map(createReplica));
    for (const object of renderChart({}).filter(({ metadata: { name } }) => POLICIES.includes(name))) {
      await write("POST", `/apis/${object.apiVersion}/${object.kind.toLowerCase().replace(/y$/, "ie")}s`, object);
    }
    await waitFor(() => tryDelete(`${vmis}/web-node-a`), DENIAL);
  }, 240_000);

  afterAll(async () => {
    await (plane as ControlPlane | undefined)?.stop();
  }, 240_000);

  test.each([vmis, pods])("a user may delete the standby in %s, but not the primary", async (path) => {
    expect(await tryDelete(`${path}/web-node-b`)).toBeUndefined();
    expect(await tryDelete(`${path}/web-node-a`)).toContain(DENIAL);
    expect(await tryDelete(`${path}/web-node-a`, FORCE)).toContain(DENIAL);
    expect(await tryDelete(path)).toContain(DENIAL);
    expect(await tryDelete(path, "", "system:serviceaccount:ci:cleanup")).toContain(DENIAL);
  });

  test.each([
    OPERATOR,
    "system:node:node-a",
    "system:kube-controller-manager",
    "system:serviceaccount:kubevirt:kubevirt-controller",
    ...["namespace-controller", "node-controller", "generic-garbage-collector", "pod-garbage-collector"].map(
      (name) => `system:serviceaccount:kube-system:${name}`,
    ),
  ])("%s may delete both", async (user) => {
    expect([await tryDelete(vmis, "", user), await tryDelete(pods, "", user)]).toEqual([undefined, undefined]);
  });

  test("the pod of a lost node can be deleted by force, and a labelled one in any case", async () => {
    const pod = `${pods}/web-node-a`;
    await write("PATCH", `${pod}/status`, { status: { conditions: [{ type: "Ready", status: "False" }] } });
    expect(await tryDelete(pod)).toContain(DENIAL);
    expect(await tryDelete(pod, FORCE)).toBeUndefined();
    await write("PATCH", pod, { metadata: { labels: { "twinrun.dev/allow-delete": "true" } } });
    expect(await tryDelete(pod)).toBeUndefined();
  });

  test("the guard follows a failover, and ends with the VM's release", async () => {
    await reportOwner(report("node-a", 1, "node-a"), report("node-b", 2, "node-b"));
    await waitFor(() => tryDelete(`${vmis}/web-node-b`), DENIAL);
    expect(await tryDelete(`${vmis}/web-node-a`)).toBeUndefined();
    await write("PATCH", `${pairs}/web`, { spec: { intent: "Release" } });
    await waitFor(() => tryDelete(`${vmis}/web-node-b`), undefined);
  });

  test("only the operator starts a VirtualMachine whose conversion is not complete", async () => {
    const metadata = { name: "web", annotations: { "twinrun.dev/conversion": "{}" } };
    const vm = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata, spec: { runStrategy: "Halted" } };
    await write("POST", `${kubevirt}/virtualmachines`, vm);
    const patch = (body: Json): Promise<string | undefined> =>
      send("PATCH", `${kubevirt}/virtualmachines/web?dryRun=All`, body);
    await waitFor(() => patch({ spec: { runStrategy: "Always" } }), "cannot be started");
    expect(await patch({ metadata: { labels: { app: "web" } } })).toBeUndefined();
  });
});
