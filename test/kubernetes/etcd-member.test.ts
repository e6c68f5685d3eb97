/**
 * `replace-server` replaces a member of a real etcd, with the chart's objects on a real API server. The cluster has no kubelets or
 * controllers, so the test runs the pods' commands on loopback, and does the StatefulSet's work.
 */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { parse } from "yaml";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { KubeFailure } from "../../src/platform/kube/kube-failure.ts";
import type { ReplacementBasis } from "../../src/ui/api/console-protocol.ts";
import { readReplacementOffer, runReplacementStep } from "../../src/ui/console/replacement-steps.ts";
import { execEtcdctl } from "../../src/ui/doctor/quorum-commands.ts";
import { renderChart } from "../chart/chart.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { killMember } from "../fixtures/quorum/etcd-members.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { requireProgram } from "../lab/kubernetes/programs.ts";
import { root } from "../repository.ts";

jest.setTimeout(300_000);

const [CORE, SETS] = ["/api/v1/namespaces/twinrun", "/apis/apps/v1/namespaces/twinrun/statefulsets"];
const CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CLAIM = `${CORE}/persistentvolumeclaims/data-twinrun-etcd-1-0`;
const NAMES = { name: "node-1", to: undefined };

type Member = { clusterIp: string; readonly peerPort: number; readonly clientPort: number; process?: ChildProcess };

const members: Member[] = [];
let plane: ControlPlane;
let directory: string;
let context: Parameters<typeof readReplacementOffer>[0];

const findEtcd = (): string => dirname(requireProgram("etcd"));
const memberOf = (index: number): Member => present(members[index], "a member");

async function send(method: string, path: string, body?: object): Promise<Json> {
  const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
  const response = await plane.admin.send(method, path, body && { body, type });
  expect(response.status < 300 || response).toBe(true);
  return response.body as Json;
}

const setReady = (path: string, status: string): Promise<Json> =>
  send("PATCH", `${path}/status`, { status: { conditions: [{ type: "Ready", status }] } });

/** Translates the addresses and paths of a member's pod. */
const localize = (text: string, index: number): string =>
  members
    .reduce(
      (result, { clusterIp, peerPort, clientPort }, each) =>
        result
          .replaceAll(`$(TWINRUN_ETCD_${each}_SERVICE_HOST)`, clusterIp)
          .replaceAll(`${clusterIp}:2380`, `127.0.0.1:${peerPort}`)
          .replaceAll(`${clusterIp}:2379`, `127.0.0.1:${clientPort}`),
      text.replace(/(0[.]0[.]0[.]0|127[.]0[.]0[.]1)(?=:23(79|80)$)/, memberOf(index).clusterIp),
    )
    .replace("/etc/twinrun/tls", directory)
    .replace("/var/lib/etcd", join(directory, `volume-${index}`));

function execInPod({ pod, command }: { readonly pod: string; readonly command: readonly string[] }): Promise<unknown> {
  const [program = "", ...args] = command.map((word) => localize(word, Number(pod.at(-3))));
  let onOutput: (part: Buffer) => void;
  const restore = (text: string): string =>
    members.reduce((result, each) => result.replaceAll(`127.0.0.1:${each.peerPort}`, `${each.clusterIp}:2380`), text);
  const ended = promisify(execFile)(program, args, { env: { PATH: findEtcd() } }).then(
    ({ stdout }) => onOutput(Buffer.from(restore(stdout))),
    (error: unknown) => Promise.reject(new KubeFailure({ code: "BadAnswer", reason: "" }, String(error))),
  );
  return Promise.resolve({ ended, onOutput: (listener: typeof onOutput) => (onOutput = listener) });
}

async function createPod(index: number, nodeName?: string): Promise<void> {
  const template = readObject(await send("GET", `${SETS}/twinrun-etcd-${index}`), "spec", "template");
  const [{ name, image, command, env } = {}] = readObjects(template, "spec", "containers");
  const metadata = { name: `twinrun-etcd-${index}-0`, labels: readPath(template, "metadata", "labels") };
  await send("POST", `${CORE}/pods`, { metadata, spec: { nodeName, containers: [{ name, image, command, env }] } });
}

async function startMember(index: number): Promise<void> {
  const path = `${CORE}/pods/twinrun-etcd-${index}-0`;
  const [container] = readObjects(await send("GET", path), "spec", "containers");
  const command = (readPath(container, "command") as readonly string[]).map((word) => localize(word, index));
  const env = Object.fromEntries(readObjects(container, "env").map(({ name, value }) => [String(name), String(value)]));
  memberOf(index).process = spawn("setpriv", ["--pdeathsig", "KILL", ...command], {
    stdio: "ignore",
    env: { ...env, PATH: `${findEtcd()}:/usr/bin` },
  });
  await setReady(path, "True");
}

const stopMember = async ({ process: child }: Member): Promise<void> =>
  child && killMember({ name: "", url: "", process: child });

async function createMember(index: number): Promise<void> {
  const [node, claim, volumeName] = [`node-${index}`, `data-twinrun-etcd-${index}-0`, `etcd-${index}`];
  await send("POST", "/api/v1/nodes", { metadata: { name: node, labels: { rack: `${index}` } } });
  await setReady(`/api/v1/nodes/${node}`, "True");
  const matchExpressions = [{ key: "kubernetes.io/hostname", operator: "In", values: [node] }];
  const [accessModes, size] = [["ReadWriteOnce"], { storage: "1Gi" }];
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } };
  await send("POST", "/api/v1/persistentvolumes", {
    metadata: { name: volumeName },
    spec: { accessModes, capacity: size, local: { path: "/etcd" }, nodeAffinity },
  });
  await send("POST", `${CORE}/persistentvolumeclaims`, {
    metadata: { name: claim },
    spec: { accessModes, resources: { requests: size }, volumeName },
  });
  await createPod(index, node);
  await startMember(index);
}

async function install(): Promise<void> {
  await send("POST", "/api/v1/namespaces", { metadata: { name: "twinrun" } });
  await send("POST", `${CORE}/serviceaccounts`, { metadata: { name: "default" } });
  for (const file of readdirSync(join(root, "crds")).filter((name) => /protectedvm|guestpair/i.test(name))) {
    await send("POST", CRDS, parse(readFileSync(join(root, "crds", file), "utf8")) as object);
  }
  const versions = [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } }];
  const names = { plural: "virtualmachines", kind: "VirtualMachine" };
  await send("POST", CRDS, {
    metadata: { name: "virtualmachines.kubevirt.io" },
    spec: { group: "kubevirt.io", scope: "Namespaced", names, versions },
  });
  const labels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "agent" };
  await send("POST", `${CORE}/pods`, {
    metadata: { name: "agent", labels },
    spec: { containers: [{ name: "a", image: "a" }] },
  });
  for (const object of renderChart({ quorum: { store: "etcd" } }, "--show-only=templates/quorum/etcd.yaml")) {
    if (object.kind === "StatefulSet") {
      await send("POST", SETS, object);
    } else if (object.kind === "Service") {
      const clusterIp = readText(await send("POST", `${CORE}/services`, object), "spec", "clusterIP") ?? "";
      members.push({ clusterIp, peerPort: await findFreePort(), clientPort: await findFreePort() });
    }
  }
}

/** Repeats the command until etcd has a leader. */
async function etcdctl(index: number, ...args: readonly string[]): Promise<string> {
  for (let left = 30; ; left -= 1) {
    try {
      return await execEtcdctl(context, `twinrun-etcd-${index}-0`, args);
    } catch (error) {
      expect(left > 0 || error).toBe(true);
      await sleep(1_000);
    }
  }
}

async function readPlan(): Promise<{ readonly text: string; readonly basis: ReplacementBasis }> {
  const offer = await readReplacementOffer(context, NAMES);
  if (offer.tag === "refused") {
    throw new Error(offer.message);
  }
  return { text: offer.confirmation.explains.join("\n"), basis: offer.basis };
}

/** Does the work of the controllers for the lost member's StatefulSet and claim. */
async function runControllers(): Promise<void> {
  const path = `${SETS}/twinrun-etcd-1`;
  const observedGeneration = readPath(await send("GET", path), "metadata", "generation");
  await send("PATCH", `${path}/status`, { status: { observedGeneration } });
  const claim = (await plane.admin.send("GET", CLAIM)).body as Json;
  if (readText(claim, "metadata", "deletionTimestamp") !== undefined) {
    await send("PATCH", CLAIM, { metadata: { finalizers: null } });
  }
}

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("the etcd member of a lost server", () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-member-"));
    const request =
      "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt -subj /CN=etcd";
    execFileSync("openssl", [...request.split(" "), "-addext", "subjectAltName=IP:127.0.0.1"], {
      cwd: directory,
      stdio: "ignore",
    });
    copyFileSync(join(directory, "tls.crt"), join(directory, "ca.crt"));
    plane = await startControlPlane();
    const cluster = Object.assign(Cluster.fromKubeconfig(plane.kubeconfigPath), { openPodStream: execInPod });
    context = { cluster, call: {}, systemNamespace: "twinrun", fieldManager: "test" };
    await install();
    for (const index of [0, 1, 2]) {
      await createMember(index);
    }
    await etcdctl(1, "put", "record", "before");
    await stopMember(memberOf(1));
    rmSync(join(directory, "volume-1"), { recursive: true });
    await setReady("/api/v1/nodes/node-1", "Unknown");
  });

  afterAll(async () => {
    await Promise.all(members.map(stopMember));
    (context as typeof context | undefined)?.cluster.close();
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(directory, { recursive: true });
  });

  test("stays while another member is down, even after a confirmation", async () => {
    const { basis } = await readPlan();
    await setReady(`${CORE}/pods/twinrun-etcd-2-0`, "False");
    const plan = await readPlan();
    expect(plan.text).toContain("twinrun-etcd-1 is NOT replaced, because only 1 of the other 2 members run");
    expect(plan.basis.memberClaimUid).toBeUndefined();
    expect(await runReplacementStep(context, NAMES, basis, "admin")).toMatchObject({ tag: "waiting", done: [] });
    await setReady(`${CORE}/pods/twinrun-etcd-2-0`, "True");
  });

  test("is replaced before the Node goes, also by a command that is interrupted after each step", async () => {
    expect((await readPlan()).text).toMatch(/^Claim twinrun\/data-twinrun-etcd-1-0 .* is deleted, and .* is replaced/m);
    const done: string[] = [];
    for (let tag = "waiting", left = 60; tag !== "done"; left -= 1) {
      const step = await runReplacementStep(context, NAMES, (await readPlan()).basis, "admin");
      expect(left > 0 || step).toBe(true);
      done.push(...step.done.filter((line) => !line.startsWith("revoked")));
      tag = step.tag;
      await Promise.all([runControllers(), sleep(500)]);
    }
    expect(done).toEqual([
      "removed the etcd member twinrun-etcd-1",
      "added an empty etcd member twinrun-etcd-1",
      "deleted claim twinrun/data-twinrun-etcd-1-0: a user has given it up",
      "deleted Node node-1",
    ]);
    const volumes = readObjects(await send("GET", "/api/v1/persistentvolumes"), "items");
    expect(volumes.map((volume) => readText(volume, "metadata", "name"))).toEqual(["etcd-0", "etcd-2"]);
  });

  test("joins on the new server with all records, and has a vote", async () => {
    await send("DELETE", `${CORE}/pods/twinrun-etcd-1-0?gracePeriodSeconds=0`);
    await createPod(1, "node-1");
    await startMember(1);
    expect(await etcdctl(1, "get", "record", "--print-value-only")).toBe("before\n");
    await stopMember(memberOf(0));
    await etcdctl(1, "put", "record", "after");
    expect(await etcdctl(2, "get", "record", "--print-value-only")).toBe("after\n");
  });
});
