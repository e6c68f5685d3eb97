/**
 * The upgrade of the real chart of 0.5.0 on the real API server. The guard is the real program, with the arguments and permissions
 * that the chart gives it. test/e2e/long/upgrade-*.test.ts run the pods.
 */
import { afterAll, afterEach, beforeAll, expect, jest, test } from "@jest/globals";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { parse } from "yaml";
import { readVersion } from "../../config/release/version.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { chartPath, findPodSpec, renderChart } from "../chart/chart.ts";
import { extractCommit } from "../e2e/releases.ts";
import { buildGuestPair, buildProtectedVm, buildSide } from "../fixtures/cluster/resources.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { requireProgram } from "../lab/kubernetes/programs.ts";
import { root } from "../repository.ts";
import { ended, InstallLab, JOBS, KUBEVIRTS, nameOf, type Outcome, PODS } from "./install-lab.ts";

jest.setTimeout(300_000);

const APPS = "/apis/apps/v1/namespaces/twinrun";
const PAIR = "/apis/twinrun.dev/v1alpha1/namespaces/twinrun/guestpairs/web";
const VMI = "/apis/kubevirt.io/v1/namespaces/shop/virtualmachineinstances/web-node-b";
const GATE = "/api/v1/namespaces/twinrun/configmaps/twinrun-upgrade-checked";
const HOOK = "docker.io/twinrun/twinrun-hook:0.5.0";
const SECRET = "correct-horse";

/** The test creates objects that the admission policies allow only to Twinrun. */
const KEPT = { admissionPolicies: { enabled: false }, agent: { logLevel: "warn", extraEnv: { API_TOKEN: SECRET } } };
const INSTALLED = mergeJson(KEPT, { compatibilityVersion: "0.2.0", guests: { cdDrive: true } });
const PAIR_STORE = {
  quorum: { store: "pair", witness: { kind: "quorum", endpoint: "192.0.2.9:7400" }, pair: { minCpu: "500m" } },
};

let lab: InstallLab;
let earlierChart: string;
let kubelet: Server;
/** What the kubelet serves as the log of any pod. */
let guardLog = "";
/** Reverts what a test has changed, last first. */
const reverts: (() => Promise<unknown>)[] = [];

async function create(path: string, object: Json, status?: Json): Promise<void> {
  const own = `${path}/${nameOf(await lab.send("POST", path, object))}`;
  reverts.push(() => lab.plane.admin.send("DELETE", `${own}?gracePeriodSeconds=0`));
  if (status !== undefined) {
    await lab.send("PATCH", `${own}/status`, { status });
  }
}

async function change(path: string, patch: Json, revert: Json): Promise<void> {
  await lab.send("PATCH", path, patch);
  reverts.push(() => lab.send("PATCH", path, revert));
}

/** Runs a pod of a workload's template on node-1. */
function startPod(name: string, workload: Json, patch: Json = {}, phase = "Running"): Promise<void> {
  const template = readObject(workload, "spec", "template");
  const pod = mergeJson(mergeJson(template, { metadata: { name }, spec: { nodeName: "node-1" } }), patch);
  return create(PODS, pod, { phase });
}

/** Runs one pod of each named workload, as 0.5.0 renders it with these values. */
async function startEarlierPods(values: Json = {}, names = ["twinrun-operator", "twinrun-agent"]): Promise<void> {
  const flags = lab.writeValues(JSON.stringify(mergeJson(INSTALLED, values)), "earlier.json");
  const { out } = await runHelm("template", "twinrun", earlierChart, ...flags);
  const objects = out.split(/^---$/m).map((text) => parse(text) as Json | null);
  for (const name of names) {
    const workload = objects.find(
      (each) => nameOf(each ?? {}) === name && readPath(each, "spec", "template") !== undefined,
    );
    await startPod(`${name}-old`, present(workload ?? undefined, name));
  }
}

const runHelm = (...args: string[]): Promise<Outcome> =>
  lab.run(requireProgram("helm"), [...args, "--namespace=twinrun"]);

async function runPreflight(account: string, args: readonly string[]): Promise<{ passes: boolean; log: string }> {
  const subject = `/CN=system:serviceaccount:twinrun:${account}`;
  const kubeconfig = lab.plane.writeKubeconfig(account, await lab.plane.ca.issue({ name: account, subject }));
  return new Promise((resolve) => {
    execFile(process.execPath, [...args, "--kubeconfig", kubeconfig], { cwd: root }, (error, stdout, stderr) =>
      resolve({ passes: error === null, log: stdout + stderr }),
    );
  });
}

/** Acts as the Job controller and the kubelet. */
async function runJobs(): Promise<void> {
  for (const job of (await lab.list(JOBS)).filter((each) => readPath(each, "status", "conditions") === undefined)) {
    const pod = readObject(job, "spec", "template", "spec");
    const args = readObjects(pod, "containers")[0]?.["args"] as readonly string[];
    const { passes, log } = await runPreflight(readText(pod, "serviceAccountName") ?? "", args);
    guardLog = log;
    const owner = { apiVersion: "batch/v1", kind: "Job", name: nameOf(job), uid: readText(job, "metadata", "uid") };
    await lab.plane.admin.send("DELETE", `${PODS}/guard?gracePeriodSeconds=0`);
    await startPod(
      "guard",
      job,
      { metadata: { labels: { "job-name": nameOf(job) }, ownerReferences: [owner] } },
      passes ? "Succeeded" : "Failed",
    );
    const state = { terminated: { exitCode: Number(!passes), message: passes ? "" : log } };
    await lab.send("PATCH", `${PODS}/guard/status`, { status: { containerStatuses: [{ name: "upgrade", state }] } });
    await lab.endJob(job, passes);
  }
}

async function startKubelet(): Promise<number> {
  const { certPath, keyPath } = await lab.plane.ca.issue({ name: "kubelet", subject: "/CN=a", hosts: ["127.0.0.1"] });
  const credentials = { cert: readFileSync(certPath), key: readFileSync(keyPath) };
  kubelet = createServer(credentials, (_, response) => response.end(guardLog)).listen(0, "127.0.0.1");
  await once(kubelet, "listening");
  return (kubelet.address() as AddressInfo).port;
}

async function addVm(): Promise<void> {
  const metadata = { annotations: { "twinrun.dev/protected-vm": "shop/web" } };
  await lab.send("POST", "/apis/twinrun.dev/v1alpha1/namespaces/shop/protectedvms", buildProtectedVm());
  await lab.send("POST", join(PAIR, ".."), { ...buildGuestPair(), metadata: { ...metadata, name: "web" } });
  const annotations = { "twinrun.dev/started-as": "standby", "twinrun.dev/hook-image": HOOK };
  await lab.send("POST", join(VMI, ".."), {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachineInstance",
    metadata: { name: "web-node-b", labels: { "twinrun.dev/guest": "shop.web" }, annotations },
    spec: { domain: { resources: { limits: { memory: "1Gi" }, requests: { memory: "1Gi" } } } },
  });
}

/** Plain Helm, as the manual has it. */
const upgradeWithHelm = (values: Json = {}): Promise<Outcome> =>
  runHelm(
    "upgrade",
    "twinrun",
    chartPath,
    "--reset-values",
    ...lab.writeValues(JSON.stringify(mergeJson(KEPT, values))),
  );

/** Runs the init container that rendered manifests give the operator, with the operator's permissions in those manifests. */
async function runInitContainer(values: Json = {}): ReturnType<typeof runPreflight> {
  const objects = renderChart(mergeJson(KEPT, values));
  const rbac = "/apis/rbac.authorization.k8s.io/v1";
  const subjects = [{ kind: "ServiceAccount", namespace: "twinrun", name: "rendered" }];
  const metadata = { name: `rendered-${reverts.length}` };
  for (const [kind, path] of [
    ["ClusterRole", `${rbac}/clusterrole`],
    ["Role", `${rbac}/namespaces/twinrun/role`],
  ]) {
    const role = objects.find((each) => each.kind === kind && each.metadata.name === "twinrun-operator");
    await create(`${path}s`, { metadata, rules: readPath(role, "rules") });
    await create(`${path}bindings`, { metadata, subjects, roleRef: { kind, name: metadata.name } });
  }
  return runPreflight("rendered", findPodSpec(objects, "Deployment twinrun-operator").initContainers?.[0]?.args ?? []);
}

const hasGate = async (): Promise<boolean> => (await lab.plane.admin.send("GET", GATE)).status === 200;

/** Helm changes the labels of all of these objects in an upgrade. */
async function listVersions(): Promise<ReadonlySet<unknown>> {
  const paths = [`${APPS}/deployments`, `${APPS}/daemonsets`, "/apis/rbac.authorization.k8s.io/v1/clusterroles"];
  const objects = (await Promise.all(paths.map((path) => lab.list(path)))).flat();
  const own = objects.filter((each) => /^twinrun-(operator|agent|quorum)$/.test(nameOf(each)));
  return new Set(own.map((each) => readText(each, "metadata", "labels", "app.kubernetes.io/version")));
}

async function fillNode(cpu: string): Promise<void> {
  const containers = [{ name: "a", image: "a", resources: { requests: { cpu } } }];
  await create(PODS, { metadata: { name: "busy" }, spec: { nodeName: "node-1", containers } });
}

const withHook = (image: string): Json => ({ metadata: { annotations: { "twinrun.dev/hook-image": image } } });
const withBinding = (binding: Json | null): Json => ({ spec: { configuration: { network: { binding } } } });
const withStandbyIn = (namespace: string): Json => ({
  spec: { sides: [buildSide("node-a"), buildSide("node-b", { vmi: { namespace, name: "web-node-b" } })] },
});

const softDirtyReport = {
  node: "node-b",
  role: "primary",
  state: "protected",
  outputMode: "held",
  reportedAt: "2026-01-01T00:00:00Z",
  observedGeneration: 1,
  term: 1,
  epoch: 1,
  syncPercent: 100,
  takeoversCount: 0,
  disks: [],
  links: [],
  conditions: [],
  tracker: "softDirty",
  tracking: { method: "softDirty" },
};

type Refusal = {
  readonly what: string;
  readonly step: RegExp;
  /** The values of 0.5.0's pods. */
  readonly earlier?: Json;
  readonly values?: Json;
  readonly prepare?: () => Promise<unknown>;
};

const REFUSALS: readonly Refusal[] = [
  { what: "Leases, while the values change to etcd", earlier: { quorum: { store: "lease" } }, step: /store=pair/ },
  {
    what: "an unfinished import of Leases",
    earlier: PAIR_STORE,
    values: PAIR_STORE,
    prepare: () =>
      create("/apis/coordination.k8s.io/v1/namespaces/twinrun/leases", {
        metadata: { name: "record", annotations: { "twinrun.dev/quorum-record": "{}" } },
      }),
    step: /has not imported/,
  },
  {
    what: "a shared replica",
    prepare: () => change(PAIR, withStandbyIn("twinrun-guests"), withStandbyIn("shop")),
    step: /shop.web.*guests.move=true/,
  },
  {
    what: "a shared claim",
    prepare: async () => {
      const claims = "/api/v1/namespaces/twinrun-guests/persistentvolumeclaims";
      await create(claims, {
        metadata: { name: "disk", labels: { "twinrun.dev/guest": "shop.web" } },
        spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } },
      });
      await lab.send("PATCH", `${claims}/disk`, { metadata: { finalizers: null } });
    },
    step: /shop.web.*guests.move=true/,
  },
  {
    what: "an agent of 0.4.0",
    prepare: () =>
      lab.send("PATCH", `${PODS}/twinrun-agent-old`, {
        metadata: { labels: { "app.kubernetes.io/version": "0.4.0" } },
      }),
    step: /twinrun-agent-old.*Upgrade to 0.5.0 first/,
  },
  {
    what: "a hook of 0.4.0",
    prepare: () => change(VMI, withHook("hook:0.4.0"), withHook(HOOK)),
    step: /shop.web.*renewLaunchers=true/,
  },
  {
    what: "the tracker softDirty",
    prepare: () => change(`${PAIR}/status`, { status: { sides: [softDirtyReport] } }, { status: { sides: null } }),
    step: /softDirty.*shop.web.*restart/,
  },
  {
    what: "a network binding of 0.4.0",
    values: { hook: { mode: "NetworkBinding" } },
    prepare: () =>
      change(`${KUBEVIRTS}/kubevirt`, withBinding({ twinrun: { sidecarImage: "hook:0.4.0" } }), withBinding(null)),
    step: new RegExp(`sidecarImage to ${HOOK}`),
  },
  {
    what: "a full quota",
    prepare: () => {
      const hard = { "limits.memory": "1Gi" };
      return create(
        "/api/v1/namespaces/shop/resourcequotas",
        { metadata: { name: "vms" }, spec: { hard } },
        { hard, used: hard },
      );
    },
    step: /Raise shop.vms \(limits.memory by 70Mi\)/,
  },
  {
    what: "a full server of the pair store",
    earlier: PAIR_STORE,
    values: PAIR_STORE,
    prepare: async () => {
      await startEarlierPods(mergeJson(PAIR_STORE, { quorum: { pair: { minCpu: 0 } } }), ["twinrun-quorum"]);
      await fillNode("3500m");
    },
    step: /0.5 CPUs on node-1.*quorum.pair.minCpu/,
  },
];

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("an installation of 0.5.0", () => {
  beforeAll(async () => {
    lab = await InstallLab.start(() => Promise.all([lab.reportWorkloads(), runJobs()]));
    const tree = join(lab.directory, "earlier");
    mkdirSync(tree);
    extractCommit("0.5.0", tree, "charts");
    earlierChart = join(tree, "charts/twinrun");
    const daemonEndpoints = { kubeletEndpoint: { Port: await startKubelet() } };
    const status = { daemonEndpoints, allocatable: { cpu: "4", memory: "64Gi", pods: "100" } };
    for (const number of [1, 2, 3]) {
      await lab.addNode(number, true, "127.0.0.1");
      await lab.send("PATCH", `/api/v1/nodes/node-${number}/status`, { status });
    }
    await lab.addKubeVirt(["Sidecar"]);
    await lab.addKind("VirtualMachineInstance");
    for (const name of ["twinrun", "shop"]) {
      await lab.send("POST", "/api/v1/namespaces", { metadata: { name } });
    }
    await lab.send("POST", "/api/v1/namespaces/twinrun/serviceaccounts", { metadata: { name: "default" } });
    const annotations = { "storageclass.kubernetes.io/is-default-class": "true" };
    await lab.send("POST", "/apis/storage.k8s.io/v1/storageclasses", {
      metadata: { name: "a", annotations },
      provisioner: "a",
    });
    const flags = lab.writeValues(JSON.stringify(INSTALLED));
    expect(await runHelm("install", "twinrun", earlierChart, ...flags)).toMatchObject({ status: 0 });
    await addVm();
  });

  afterEach(async () => {
    for (const revert of reverts.splice(0).toReversed()) {
      await revert();
    }
    await lab.plane.admin.send("DELETE", GATE);
  });

  afterAll(async () => {
    (kubelet as Server | undefined)?.close();
    await (lab as InstallLab | undefined)?.stop();
  });

  test.each(REFUSALS)("is refused with $what, with the step to take", async ({ earlier, values, prepare, step }) => {
    await startEarlierPods(earlier);
    await prepare?.();
    // The chart itself refuses to enter the pair store from the installed etcd.
    if (values !== PAIR_STORE) {
      expect(await upgradeWithHelm(values)).toMatchObject({ status: 1, errors: expect.stringMatching(step) });
      expect(await listVersions()).toEqual(new Set(["0.5.0"]));
    }
    expect(await runInitContainer(values)).toEqual({ passes: false, log: expect.stringMatching(step) });
    expect(await hasGate()).toBe(false);
  });

  test("plain Helm names the stored values that are gone", async () => {
    const result = await runHelm("upgrade", "twinrun", chartPath, "--reset-then-reuse-values");
    expect(result).toMatchObject({ status: 1, errors: expect.stringMatching(/^(?=.*cdDrive)(?=.*compatibilityV)/s) });
  });

  test("the init container lets the new pods start, and never refuses an operator that is upgraded already", async () => {
    await startEarlierPods();
    expect(await runInitContainer()).toEqual({ passes: true, log: expect.stringContaining("nothing prevents") });
    expect(await hasGate()).toBe(true);
    await lab.send("DELETE", GATE);
    await lab.send("DELETE", `${PODS}/twinrun-operator-old?gracePeriodSeconds=0`);
    await change(VMI, withHook("hook:0.4.0"), withHook(HOOK));
    expect(await runInitContainer()).toEqual({ passes: true, log: "" });
    expect(await hasGate()).toBe(true);
  });

  test("new agents and quorum pods of rendered manifests mount what the init container creates", () => {
    for (const name of ["DaemonSet twinrun-agent", "Deployment twinrun-quorum"]) {
      const pod = findPodSpec(renderChart(), name);
      const volume = readObjects(pod, "volumes").find((each) =>
        GATE.endsWith(`/${readText(each, "configMap", "name")}`),
      );
      expect(volume?.["configMap"]).not.toHaveProperty("optional");
      expect(pod.containers[0]?.volumeMounts?.map((mount) => mount.name)).toContain(volume?.["name"]);
    }
  });

  test("install refuses before it asks, and leaves no revision", async () => {
    const history = lab.readHelm("history", "twinrun");
    await startEarlierPods({ quorum: { store: "lease" } });
    const refused = await lab.install(lab.writeValues("quorum: { store: lease }"));
    expect(refused).toMatchObject({
      ...ended(3, "nothing has changed:\n- the quorum stores its records in Leases"),
      out: "",
    });
    expect(lab.readHelm("history", "twinrun")).toEqual(history);
  });

  test("install names a wrong value, and drops none without a confirmation", async () => {
    const history = lab.readHelm("history", "twinrun");
    await startEarlierPods();
    expect(await lab.install(["--yes", ...lab.writeValues("hook: { mode: Plugin }")])).toMatchObject(
      ended(1, "Sidecar"),
    );
    const unknown = "drops them:\n  compatibilityVersion\n  guests.cdDrive=true\n";
    expect(await lab.install(["--dry-run"])).toMatchObject(ended(0, unknown));
    expect(await lab.install()).toMatchObject(ended(3, "not a terminal; pass --yes"));
    expect(lab.readHelm("history", "twinrun")).toEqual(history);
  });

  test("install quotes a refusal of the hook", async () => {
    await startEarlierPods();
    await fillNode("4");
    expect(await lab.install(["--yes"])).toMatchObject(
      ended(3, "nothing has changed:\n- the next agent would preempt"),
    );
    expect(await listVersions()).toEqual(new Set(["0.5.0"]));
  });

  test("install upgrades, retains the known values, prints no secret, and waits for the agents", async () => {
    await startEarlierPods({ vault: { enabled: true, requireConsent: false } });
    const { status, out, errors } = await lab.install(["--yes", "--timeout", "5s"]);
    expect({ status, errors }).toMatchObject(ended(4, "one at a time: 1 left); the upgrade continues"));
    expect(errors).toContain("Warning: a recovery now needs consent");
    expect(await listVersions()).toEqual(new Set([readVersion()]));
    expect(lab.readHelm("get", "values", "twinrun")).toEqual({ ...KEPT, guests: {} });
    expect(out + errors).not.toContain(SECRET);
    expect(out).toContain("# agent.extraEnv.API_TOKEN stays installed");
    expect(parse(out)).toMatchObject({ agent: { logLevel: "warn" } });
  });

  test("a repeated install waits again, and ends when the last agent is replaced", async () => {
    await startEarlierPods({}, ["twinrun-agent"]);
    lab.onProgress = async (errors) => {
      if (errors.includes("1 left")) {
        await lab.plane.admin.send("DELETE", `${PODS}/twinrun-agent-old?gracePeriodSeconds=0`);
      }
    };
    expect(await lab.install()).toMatchObject(ended(0, `Twinrun is upgraded to ${readVersion()}`));
  });

  test("once the new operator runs, the guard refuses nothing that needs 0.5.0", async () => {
    await startPod("twinrun-operator-new", await lab.send("GET", `${APPS}/deployments/twinrun-operator`));
    await change(VMI, withHook("hook@sha256:a"), withHook(HOOK));
    expect(await upgradeWithHelm({ agent: { logLevel: "info" } })).toMatchObject(ended(0, "nothing prevents"));
  });
});
