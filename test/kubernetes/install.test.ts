/** A new installation by `kubectl twinrun install`, on the real API server. test/e2e/long/first-hour.test.ts runs its pods. */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { parse } from "yaml";
import { REPLICATION_LINKS_ANNOTATION } from "../../src/api/requests.ts";
import { type Json, readPath, readText } from "../../src/lib/json-merge.ts";
import { PROOF_ACCOUNT, PROOF_ANNOTATION } from "../../src/ui/doctor/core/install-proof.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { ended, InstallLab, JOBS, KUBEVIRTS, nameOf, PODS } from "./install-lab.ts";

jest.setTimeout(300_000);

const LINKS = ["--links", "198.51.100.0/24,192.0.2.0/24"];
let lab: InstallLab;
let nodeWithoutImage: string | undefined;
/** The workload or Job whose pod does not come up. */
let stuck: string | undefined;

/** Each node has two networks besides its own. */
async function reportStatus(): Promise<void> {
  for (const pod of (await lab.list("/api/v1/pods")).filter((each) => nameOf(each).startsWith("twinrun-install-"))) {
    const node = readText(pod, "spec", "nodeName") ?? "";
    const message = ["192.0.2", "198.51.100", "203.0.113"].map((net, port) => `eno${port} ${net}.${node.slice(-1)}/24`);
    const [phase, state] =
      node === nodeWithoutImage
        ? ["Pending", { waiting: { reason: "ErrImagePull" } }]
        : ["Succeeded", { terminated: { exitCode: 0, message: message.join("\n") } }];
    const status = { phase, containerStatuses: [{ name: "addresses", state }] };
    const namespace = readText(pod, "metadata", "namespace") ?? "";
    await lab.send("PATCH", `/api/v1/namespaces/${namespace}/pods/${nameOf(pod)}/status`, { status });
  }
  await lab.reportWorkloads(stuck);
}

async function completeJobs(): Promise<void> {
  for (const job of await lab.list(JOBS)) {
    await (nameOf(job) === stuck
      ? addPod("Job", job, { state: { waiting: { reason: "ErrImagePull", message: "no such host" } } })
      : lab.endJob(job, true));
  }
}

/** Creates the owner's pod, unless it exists. */
async function addPod(kind: string, owner: Json, container: Json): Promise<void> {
  const name = `${nameOf(owner)}-0`;
  if ((await lab.list(PODS)).map(nameOf).includes(name)) {
    return;
  }
  const uid = readText(owner, "metadata", "uid");
  const ownerReferences = [{ apiVersion: kind === "Job" ? "batch/v1" : "apps/v1", kind, name: nameOf(owner), uid }];
  await lab.send("POST", PODS, {
    metadata: { name, labels: readPath(owner, "spec", "template", "metadata", "labels"), ownerReferences },
    spec: { nodeName: "node-1", containers: [{ name: "main", image: "a" }] },
  });
  await lab.send("PATCH", `${PODS}/${name}/status`, {
    status: { containerStatuses: [{ name: "main", ...container }] },
  });
}

/** What the command may change. */
async function readState(): Promise<object> {
  const [kubevirt] = await lab.list(KUBEVIRTS);
  return {
    gates: readPath(kubevirt, "spec", "configuration", "developerConfiguration", "featureGates"),
    links: (await lab.list("/api/v1/nodes")).flatMap(
      (node) => readText(node, "metadata", "annotations", REPLICATION_LINKS_ANNOTATION) ?? [],
    ),
    hasNamespace: (await lab.list("/api/v1/namespaces")).map(nameOf).includes("twinrun"),
    pods: (await lab.list("/api/v1/pods")).map(nameOf),
  };
}
const untouched = { gates: ["Snapshot"], links: [], hasNamespace: false, pods: [] };

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("install, as the cluster grows", () => {
  beforeAll(async () => {
    lab = await InstallLab.start(() => Promise.all([reportStatus(), completeJobs()]));
    await lab.send("POST", "/api/v1/namespaces/kube-system/serviceaccounts", { metadata: { name: "default" } });
    const annotations = { "storageclass.kubernetes.io/is-default-class": "true" };
    await lab.send("POST", "/apis/storage.k8s.io/v1/storageclasses", {
      metadata: { name: "a", annotations },
      provisioner: "a",
    });
    await lab.addNode(1, true);
  });

  afterAll(async () => (lab as InstallLab | undefined)?.stop());

  test("names a wrong flag", async () => {
    expect(await lab.install(["--witness", "office"])).toMatchObject(ended(2, "--witness must be HOST:PORT"));
    expect(await lab.install(lab.writeValues("- a"))).toMatchObject(ended(2, "must be one YAML map"));
  });

  test("names what is missing: Helm, KubeVirt, a second server and a witness", async () => {
    expect(await lab.install([], false)).toMatchObject(ended(1, "helm is not on the PATH"));
    expect(await lab.install()).toMatchObject(ended(3, "there is no KubeVirt in this cluster: install KubeVirt"));
    await lab.addKubeVirt(["Snapshot"]);
    expect(await lab.install()).toMatchObject(ended(3, "needs two nodes that can run VMs, but only node-1 can"));
    await lab.addNode(2, true);
    expect(await lab.install()).toMatchObject(ended(3, "pass --witness"));
    await lab.addNode(3, false);
  });

  test("changes nothing for a missing image, ambiguous subnets, a wrong value, a dry run, or without consent", async () => {
    nodeWithoutImage = "node-3";
    expect(await lab.install()).toMatchObject(ended(3, "node-3 cannot get the image"));
    nodeWithoutImage = undefined;
    expect(await lab.install()).toMatchObject(ended(3, "share several networks"));
    expect(await lab.install([...LINKS, "--yes", ...lab.writeValues("agent: { colour: red }")])).toMatchObject(
      ended(1, "colour"),
    );
    expect(await lab.install([...LINKS, "--dry-run"])).toMatchObject(ended(0, "lacks the feature gate Sidecar"));
    expect(await lab.install(LINKS)).toMatchObject(ended(3, "not a terminal; pass --yes"));
    expect(await readState()).toEqual(untouched);
  });

  test("installs the values that it prints, and fails without the smoke test's failover", async () => {
    const { status, out, errors } = await lab.install([...LINKS, "--yes", ...lab.writeValues("agent: { surge: off }")]);
    expect(parse(out)).toMatchObject({ quorum: { store: "etcd" }, agent: { surge: false } });
    expect(lab.readHelm("get", "values", "twinrun")).toEqual(parse(out));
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
    const before = { state: await readState(), values: lab.readHelm("get", "values", "twinrun") as Json };
    await lab.send("POST", "/api/v1/namespaces/twinrun/serviceaccounts", { metadata: { name: "default" } });
    const again = await lab.install([...LINKS, "--timeout", "5m"]);
    expect(again).toMatchObject(ended(1, "Smoke test"));
    expect(again.errors).toContain("FitNodes");
    expect(again.errors).toContain("is already installed with these values");
    expect({ state: await readState(), values: parse(again.out) as Json }).toEqual(before);
    expect(lab.readHelm("history", "twinrun")).toHaveLength(1);
    const other = await lab.install(["--system-namespace", "other"]);
    expect(other).toMatchObject(ended(3, "already installed in the namespace twinrun"));
  });

  test("asks before the quorum loses its third vote, which the flag decides over the values", async () => {
    const flags = ["--witness", "none", ...lab.writeValues("quorum: { store: etcd }")];
    expect(await lab.install([...flags, "--dry-run"])).toMatchObject(ended(0, "to the pair store without a witness"));
    expect(await lab.install(flags)).toMatchObject(ended(3, "pass --yes"));
    expect(lab.readHelm("history", "twinrun")).toHaveLength(1);
  });

  test("quotes the error of a pod that crashes", async () => {
    stuck = "twinrun-etcd-0";
    const message = '{"level":"warn","msg":"failed to verify flags","error":"cannot set both"}';
    const state = { waiting: { reason: "CrashLoopBackOff" } };
    const set = await lab.send("GET", `/apis/apps/v1/namespaces/twinrun/statefulsets/${stuck}`);
    await addPod("StatefulSet", set, { restartCount: 4, state, lastState: { terminated: { exitCode: 1, message } } });
    const { status, errors } = await lab.install(["--timeout", "5s"]);
    expect(errors).toMatch(/WARN +Pods: Pod twinrun.twinrun-etcd-0-0 on node-1 .*verify flags: cannot set both/);
    expect(status).not.toBe(0);
    await lab.send("DELETE", `${PODS}/${stuck}-0?gracePeriodSeconds=0`);
  });

  test("stops Helm if its hook does not start, and leaves a release that can be changed", async () => {
    stuck = "twinrun-upgrade";
    const result = await lab.install(["--timeout", "3s", ...lab.writeValues("agent: { logLevel: warn }")]);
    stuck = undefined;
    expect(result).toMatchObject(ended(1, "Pod twinrun/twinrun-upgrade-0 on node-1 cannot start"));
    expect(lab.readHelm("history", "twinrun")).toMatchObject([{ status: "deployed" }, { status: "failed" }]);
  });

  test("runs no smoke test once one has passed, also after an upgrade", async () => {
    const metadata = { annotations: { [PROOF_ANNOTATION]: "2027-01-01T00:00:00Z" } };
    await lab.send("PATCH", `/api/v1/namespaces/twinrun/serviceaccounts/${PROOF_ACCOUNT}`, { metadata });
    const { errors } = await lab.install(lab.writeValues("agent: { logLevel: error }"));
    expect(errors).toContain("FitNodes");
    expect(errors).not.toContain("Smoke test");
  });

  test("adds values to the installed ones, but not from a chart with other images", async () => {
    const volumes = "extraVolumes: [{ name: a, secret: { secretName: a, defaultMode: 0440 } }]";
    const { errors } = await lab.install([
      ...lab.writeValues(`# Saved on Windows\r\nagent: { logLevel: warn, ${volumes} }\r\n---\r\n`, "first.yaml"),
      ...lab.writeValues("agent: { logLevel: debug }"),
      ...lab.writeValues("", "empty.yaml"),
    ]);
    expect(errors).toContain("empty.yaml has no values");
    expect(lab.readHelm("get", "values", "twinrun")).toMatchObject({
      agent: { surge: false, logLevel: "debug", extraVolumes: [{ secret: { defaultMode: 0o440 } }] },
    });
    const spec = { template: { spec: { containers: [{ name: "operator", image: "registry.example/twinrun:1" }] } } };
    await lab.send("PATCH", "/apis/apps/v1/namespaces/twinrun/deployments/twinrun-operator", { spec });
    const refused = await lab.install(lab.writeValues("agent: { logLevel: warn }"));
    expect(refused).toMatchObject(ended(3, "would replace the image registry.example/twinrun:1"));
  });
});
