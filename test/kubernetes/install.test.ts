/**
 * `kubectl twinrun install` with the real Helm and API server. The cluster has no kubelets or controllers, so the test reports the
 * status of pods and workloads. test/e2e/long/first-hour.test.ts runs them.
 */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "yaml";
import { REPLICATION_LINKS_ANNOTATION } from "../../src/api/requests.ts";
import { type Json, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { PROOF_ACCOUNT, PROOF_ANNOTATION } from "../../src/ui/doctor/core/install-proof.ts";
import { runHelm } from "../chart/chart.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";
import { root } from "../repository.ts";

jest.setTimeout(300_000);

const KUBEVIRT = "/apis/kubevirt.io/v1/namespaces/default/kubevirts";
const LINKS = ["--links", "198.51.100.0/24,192.0.2.0/24"];
let plane: ControlPlane;
let directory: string;
let nodeWithoutImage: string | undefined;
/** The workload or Job whose pod does not come up. */
let stuck: string | undefined;

async function send(method: string, path: string, body?: object): Promise<Json> {
  const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
  const response = await plane.admin.send(method, path, body && { body, type });
  // The command deletes its pods while the test reports on them.
  expect(response.status < 300 || (method === "PATCH" && response.status === 404) || response).toBe(true);
  return response.body as Json;
}

const list = async (path: string): Promise<readonly Json[]> => readObjects(await send("GET", path), "items");
const nameOf = (object: Json): string => readText(object, "metadata", "name") ?? "";

async function addNode(number: number, runsVms: boolean): Promise<void> {
  const name = `node-${number}`;
  await send("POST", "/api/v1/nodes", {
    metadata: { name, labels: runsVms ? { "kubevirt.io/schedulable": "true" } : {} },
  });
  const addresses = [{ type: "InternalIP", address: `192.0.2.${number}` }];
  const conditions = [{ type: "Ready", status: "True" }];
  await send("PATCH", `/api/v1/nodes/${name}/status`, { status: { addresses, conditions } });
}

async function addKubeVirt(): Promise<void> {
  const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
  await send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
    metadata: { name: "kubevirts.kubevirt.io" },
    spec: {
      group: "kubevirt.io",
      scope: "Namespaced",
      names: { plural: "kubevirts", kind: "KubeVirt" },
      versions: [{ name: "v1", served: true, storage: true, schema }],
    },
  });
  while ((await plane.admin.send("GET", KUBEVIRT)).status !== 200) {
    await sleep(100);
  }
  await send("POST", KUBEVIRT, {
    apiVersion: "kubevirt.io/v1",
    kind: "KubeVirt",
    metadata: { name: "kubevirt" },
    spec: { configuration: { developerConfiguration: { featureGates: ["Snapshot"] } } },
    status: { phase: "Deployed", observedKubeVirtVersion: "v1.8.0" },
  });
}

/** Each node has two networks besides its own. */
async function reportStatus(): Promise<void> {
  for (const pod of (await list("/api/v1/pods")).filter((each) => nameOf(each).startsWith("twinrun-install-"))) {
    const node = readText(pod, "spec", "nodeName") ?? "";
    const message = ["192.0.2", "198.51.100", "203.0.113"].map((net, port) => `eno${port} ${net}.${node.slice(-1)}/24`);
    const [phase, state] =
      node === nodeWithoutImage
        ? ["Pending", { waiting: { reason: "ErrImagePull" } }]
        : ["Succeeded", { terminated: { exitCode: 0, message: message.join("\n") } }];
    const status = { phase, containerStatuses: [{ name: "addresses", state }] };
    const namespace = readText(pod, "metadata", "namespace") ?? "";
    await send("PATCH", `/api/v1/namespaces/${namespace}/pods/${nameOf(pod)}/status`, { status });
  }
  for (const plural of ["deployments", "statefulsets", "daemonsets"]) {
    const path = `/apis/apps/v1/namespaces/twinrun/${plural}`;
    for (const workload of await list(path)) {
      const replicas = readPath(workload, "spec", "replicas");
      const counts =
        replicas === undefined
          ? { numberReady: 2 }
          : { replicas, updatedReplicas: replicas, readyReplicas: nameOf(workload) === stuck ? 0 : replicas };
      const status = { ...counts, observedGeneration: readPath(workload, "metadata", "generation") };
      await send("PATCH", `${path}/${nameOf(workload)}/status`, { status });
    }
  }
}

/** Helm waits for the chart's hooks. */
async function completeJobs(): Promise<void> {
  const path = "/apis/batch/v1/namespaces/twinrun/jobs";
  const conditions = ["SuccessCriteriaMet", "Complete"].map((type) => ({ type, status: "True" }));
  const time = "2026-01-01T00:00:00Z";
  const status = { startTime: time, completionTime: time, succeeded: 1, conditions };
  for (const job of await list(path)) {
    await (nameOf(job) === stuck
      ? addPod("Job", job, { state: { waiting: { reason: "ErrImagePull", message: "no such host" } } })
      : send("PATCH", `${path}/${nameOf(job)}/status`, { status }));
  }
}

const PODS = "/api/v1/namespaces/twinrun/pods";

/** Creates the owner's pod, unless it exists. */
async function addPod(kind: string, owner: Json, container: Json): Promise<void> {
  const name = `${nameOf(owner)}-0`;
  if ((await list(PODS)).map(nameOf).includes(name)) {
    return;
  }
  const uid = readText(owner, "metadata", "uid");
  const ownerReferences = [{ apiVersion: kind === "Job" ? "batch/v1" : "apps/v1", kind, name: nameOf(owner), uid }];
  await send("POST", PODS, {
    metadata: { name, labels: readPath(owner, "spec", "template", "metadata", "labels"), ownerReferences },
    spec: { nodeName: "node-1", containers: [{ name: "main", image: "a" }] },
  });
  await send("PATCH", `${PODS}/${name}/status`, { status: { containerStatuses: [{ name: "main", ...container }] } });
}

async function install(args: readonly string[] = [], hasHelm = true) {
  const env = { PATH: `${join(directory, "bin")}${hasHelm ? `:${join(directory, "helm")}` : ""}`, HOME: directory };
  const flags = ["--kubeconfig", plane.kubeconfigPath, ...args];
  const child = spawn(join(root, "src/main/kubectl-twinrun.sh"), ["install", ...flags], { env });
  const output = { out: "", errors: "" };
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output.out += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (output.errors += text));
  const closed = once(child, "close");
  while (child.exitCode === null && child.signalCode === null) {
    await Promise.all([reportStatus(), completeJobs(), sleep(500)]);
  }
  await closed;
  return { status: child.exitCode, ...output };
}

const ended = (status: number, text: string): object => ({ status, errors: expect.stringContaining(text) });

/** What the command may change. */
async function readState(): Promise<object> {
  const [kubevirt] = await list(KUBEVIRT);
  return {
    gates: readPath(kubevirt, "spec", "configuration", "developerConfiguration", "featureGates"),
    links: (await list("/api/v1/nodes")).flatMap(
      (node) => readText(node, "metadata", "annotations", REPLICATION_LINKS_ANNOTATION) ?? [],
    ),
    hasNamespace: (await list("/api/v1/namespaces")).map(nameOf).includes("twinrun"),
    pods: (await list("/api/v1/pods")).map(nameOf),
  };
}
const untouched = { gates: ["Snapshot"], links: [], hasNamespace: false, pods: [] };

function readHelm(...args: string[]): unknown {
  return parse(runHelm(...args, "--namespace=twinrun", "--kubeconfig", plane.kubeconfigPath, "--output=json").stdout);
}

function writeValues(text: string, name = "values.yaml"): string[] {
  writeFileSync(join(directory, name), text);
  return ["--values", join(directory, name)];
}

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("install, as the cluster grows", () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-install-"));
    ["bin", "helm"].forEach((name) => mkdirSync(join(directory, name)));
    ["sh", "dirname", "readlink"].forEach((name) => symlinkSync(`/bin/${name}`, join(directory, "bin", name)));
    symlinkSync(requirePrograms(["helm"]).get("helm") ?? "", join(directory, "helm/helm"));
    plane = await startControlPlane();
    await send("POST", "/api/v1/namespaces/kube-system/serviceaccounts", { metadata: { name: "default" } });
    const annotations = { "storageclass.kubernetes.io/is-default-class": "true" };
    await send("POST", "/apis/storage.k8s.io/v1/storageclasses", {
      metadata: { name: "a", annotations },
      provisioner: "a",
    });
    await addNode(1, true);
  });

  afterAll(async () => {
    rmSync(directory, { recursive: true });
    await (plane as ControlPlane | undefined)?.stop();
  });

  test("names a wrong flag", async () => {
    expect(await install(["--witness", "office"])).toMatchObject(ended(2, "--witness must be HOST:PORT"));
    expect(await install(writeValues("- a"))).toMatchObject(ended(2, "must be one YAML map"));
  });

  test("names what is missing: Helm, KubeVirt, a second server and a witness", async () => {
    expect(await install([], false)).toMatchObject(ended(1, "helm is not on the PATH"));
    expect(await install()).toMatchObject(ended(3, "there is no KubeVirt in this cluster: install KubeVirt"));
    await addKubeVirt();
    expect(await install()).toMatchObject(ended(3, "needs two nodes that can run VMs, but only node-1 can"));
    await addNode(2, true);
    expect(await install()).toMatchObject(ended(3, "pass --witness"));
    await addNode(3, false);
  });

  test("changes nothing for a missing image, ambiguous subnets, a wrong value, a dry run, or without consent", async () => {
    nodeWithoutImage = "node-3";
    expect(await install()).toMatchObject(ended(3, "node-3 cannot get the image"));
    nodeWithoutImage = undefined;
    expect(await install()).toMatchObject(ended(3, "share several networks"));
    expect(await install([...LINKS, "--yes", ...writeValues("agent: { colour: red }")])).toMatchObject(
      ended(1, "colour"),
    );
    expect(await install([...LINKS, "--dry-run"])).toMatchObject(ended(0, "lacks the feature gate Sidecar"));
    expect(await install(LINKS)).toMatchObject(ended(3, "not a terminal; pass --yes"));
    expect(await readState()).toEqual(untouched);
  });

  test("installs the values that it prints, and fails without the smoke test's failover", async () => {
    const { status, out, errors } = await install([...LINKS, "--yes", ...writeValues("agent: { surge: off }")]);
    expect(parse(out)).toMatchObject({ quorum: { store: "etcd" }, agent: { surge: false } });
    expect(readHelm("get", "values", "twinrun")).toEqual(parse(out));
    expect(out).toContain(`# kubectl annotate node node-2 ${REPLICATION_LINKS_ANNOTATION}=link1=198.51.100.2,`);
    expect(errors).toContain("FitNodes");
    expect({ status, errors }).toMatchObject(ended(1, "Smoke test"));
    expect(await readState()).toEqual({
      gates: ["Snapshot", "Sidecar"],
      links: ["link1=198.51.100.1,link2=192.0.2.1", "link1=198.51.100.2,link2=192.0.2.2"],
      hasNamespace: true,
      pods: [],
    });
  });

  test("can be repeated, and retains the installed values", async () => {
    const before = { state: await readState(), values: readHelm("get", "values", "twinrun") as Json };
    await send("POST", "/api/v1/namespaces/twinrun/serviceaccounts", { metadata: { name: "default" } });
    const again = await install([...LINKS, "--timeout", "5m"]);
    expect(again).toMatchObject(ended(1, "Smoke test"));
    expect(again.errors).toContain("FitNodes");
    expect(again.errors).toContain("is already installed with these values");
    expect({ state: await readState(), values: parse(again.out) as Json }).toEqual(before);
    expect(readHelm("history", "twinrun")).toHaveLength(1);
    const other = await install(["--system-namespace", "other"]);
    expect(other).toMatchObject(ended(3, "already installed in the namespace twinrun"));
  });

  test("asks before the quorum loses its third vote, which the flag decides over the values", async () => {
    const flags = ["--witness", "none", ...writeValues("quorum: { store: etcd }")];
    expect(await install([...flags, "--dry-run"])).toMatchObject(ended(0, "to the pair store without a witness"));
    expect(await install(flags)).toMatchObject(ended(3, "pass --yes"));
    expect(readHelm("history", "twinrun")).toHaveLength(1);
  });

  test("quotes the error of a pod that crashes", async () => {
    stuck = "twinrun-etcd-0";
    const message = '{"level":"warn","msg":"failed to verify flags","error":"cannot set both"}';
    const state = { waiting: { reason: "CrashLoopBackOff" } };
    const set = await send("GET", `/apis/apps/v1/namespaces/twinrun/statefulsets/${stuck}`);
    await addPod("StatefulSet", set, { restartCount: 4, state, lastState: { terminated: { exitCode: 1, message } } });
    const { status, errors } = await install(["--timeout", "5s"]);
    expect(errors).toMatch(/WARN +Pods: Pod twinrun.twinrun-etcd-0-0 on node-1 .*verify flags: cannot set both/);
    expect(status).not.toBe(0);
    await send("DELETE", `${PODS}/${stuck}-0?gracePeriodSeconds=0`);
  });

  test("stops Helm if its hook does not start, and leaves a release that can be changed", async () => {
    stuck = "twinrun-upgrade";
    const result = await install(["--timeout", "3s", ...writeValues("agent: { logLevel: warn }")]);
    stuck = undefined;
    expect(result).toMatchObject(ended(1, "Pod twinrun/twinrun-upgrade-0 on node-1 cannot start"));
    expect(readHelm("history", "twinrun")).toMatchObject([{ status: "deployed" }, { status: "failed" }]);
  });

  test("runs no smoke test once one has passed, also after an upgrade", async () => {
    const metadata = { annotations: { [PROOF_ANNOTATION]: "2027-01-01T00:00:00Z" } };
    await send("PATCH", `/api/v1/namespaces/twinrun/serviceaccounts/${PROOF_ACCOUNT}`, { metadata });
    const { errors } = await install(writeValues("agent: { logLevel: error }"));
    expect(errors).toContain("FitNodes");
    expect(errors).not.toContain("Smoke test");
  });

  test("adds values to the installed ones, but not from a chart with other images", async () => {
    const volumes = "extraVolumes: [{ name: a, secret: { secretName: a, defaultMode: 0440 } }]";
    const { errors } = await install([
      ...writeValues(`# Saved on Windows\r\nagent: { logLevel: warn, ${volumes} }\r\n---\r\n`, "first.yaml"),
      ...writeValues("agent: { logLevel: debug }"),
      ...writeValues("", "empty.yaml"),
    ]);
    expect(errors).toContain("empty.yaml has no values");
    expect(readHelm("get", "values", "twinrun")).toMatchObject({
      agent: { surge: false, logLevel: "debug", extraVolumes: [{ secret: { defaultMode: 0o440 } }] },
    });
    const spec = { template: { spec: { containers: [{ name: "operator", image: "registry.example/twinrun:1" }] } } };
    await send("PATCH", "/apis/apps/v1/namespaces/twinrun/deployments/twinrun-operator", { spec });
    const refused = await install(writeValues("agent: { logLevel: warn }"));
    expect(refused).toMatchObject(ended(3, "would replace the image registry.example/twinrun:1"));
  });
});
