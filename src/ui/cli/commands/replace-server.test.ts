/** The plugin's commands for lost servers and power failures, against a fake API server. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildSampleCluster, changeSample, findSample } from "../../../../test/console/sample-clusters.ts";
import { FakeApiServer, type FakeObject } from "../../../../test/fixtures/cluster/fake-api-server.ts";
import { buildLocalClaim, loseServer } from "../../../../test/fixtures/ui/lost-server.ts";
import { buildRetiredVolume } from "../../../../test/fixtures/ui/retired-volumes.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { readShutdownRequest } from "../../../api/site-shutdown.ts";
import { present } from "../../../lib/assert.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { mergeJson, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-replace-"));
const kubeconfig = join(directory, "config");
let api: FakeApiServer;

beforeAll(async () => {
  api = await FakeApiServer.open({ "": "alice" });
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", user: "alice", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
    users: [{ name: "alice", user: {} }],
  };
  writeFileSync(kubeconfig, JSON.stringify(config));
});
afterAll(async () => {
  await api.close();
  rmSync(directory, { recursive: true });
});
function reset(): void {
  api.clear();
  api.put(...buildSampleCluster({ nowMs: Date.now() }));
  loseServer(api);
}
beforeEach(reset);

/** `onProgress` is called while the command waits. */
async function twinrun(line: string, onProgress: () => void = () => undefined) {
  let text = "";
  const log = (each: string): void => void (text += `${each}\n`);
  const print = (lines: readonly string[]): void => lines.forEach(log);
  const showProgress = onProgress as Terminal["showProgress"];
  const terminal = { paint: plainPalette, stderrPaint: plainPalette, print, log, showProgress } as Terminal;
  const context = { terminal, environment: { KUBECONFIG: kubeconfig }, ownVersion: "0.4.0" };
  const status = await run(line.split(" "), { ...context, signal: new AbortController().signal });
  return { isOk: status === 0, text };
}

const failure = (text: string): object => ({ isOk: false, text: expect.stringContaining(text) });
const isWrite = ({ method, path }: { method: string; path: string }): boolean =>
  method !== "GET" && !path.includes("selfsubject");
const listNames = (kind: string): readonly string[] =>
  api.objects.flatMap((each) => (each.kind === kind ? [each.metadata.name] : []));
const readRevocation = (): string | undefined =>
  readText(findSample(api, "ConfigMap", "twinrun-revoked"), "data", "node.node-c");

describe("replace-server", () => {
  const STEP = "replace-server node-c --yes --no-wait";

  function expectReplaced(): void {
    expect(listNames("PersistentVolume")).toEqual(expect.arrayContaining(["pv-tools", "pv-wiki", "pv-web-copy"]));
    expect(listNames("PersistentVolume")).not.toContain("pv-web-disk");
    expect(findSample(api, "PersistentVolumeClaim", "web-disk")).toEqual(
      expect.objectContaining({
        metadata: expect.objectContaining({ annotations: { "meta.helm.sh/release-name": "shop" } }),
        spec: { storageClassName: "local", resources: { requests: { storage: "10Gi" } } },
      }),
    );
    expect(Date.now() - Date.parse(readRevocation() ?? "")).toBeLessThan(60_000);
  }

  test("shows its plan, and changes nothing without a confirmation", async () => {
    const { text } = await twinrun("replace-server node-c --dry-run");
    expect(text).toContain("shop/web has a current copy on node-b.");
    expect(text).toContain("Claim shop/web-disk (volume pv-web-disk) is deleted, and created again empty.");
    expect(text).toMatch(/^Claim shop\/tools .* It is not deleted/m);
    expect(text).toMatch(/these labels: .*rack=2/);
    expect(await twinrun("replace-server node-c")).toEqual(failure("pass --yes"));
    expect(api.requests.filter(isWrite)).toEqual([]);
  });

  test("removes a lost server, and only its replicas' volumes", async () => {
    expect(await twinrun("replace-server node-c --yes")).toMatchObject({ isOk: true });
    expect(listNames("Node")).not.toContain("node-c");
    expectReplaced();
  });

  test.each([1, 2, 3, 4, 5, 6, 7])("can be repeated after write %d has failed", async (failing) => {
    api.admit = (request) =>
      isWrite(request) && api.requests.filter(isWrite).length === failing ? "interrupted" : undefined;
    const results = [await twinrun(STEP), await twinrun(STEP), await twinrun(STEP), await twinrun(STEP)];
    expect(results).toContainEqual(failure("interrupted"));
    expect(results.at(-1)?.text).toContain("the old node-c is removed");
    expectReplaced();
  });

  test("a repetition leaves a new server of the same name alone", async () => {
    const old = findSample(api, "Node", "node-c");
    await twinrun(STEP);
    const revoked = readRevocation();
    api.put({ ...old, metadata: { ...old.metadata, uid: "new" } });
    expect((await twinrun("replace-server node-c --yes")).text).toContain("A new node-c has joined");
    expect(listNames("Node")).toContain("node-c");
    expect(readRevocation()).toBe(revoked);
    expectReplaced();
  });

  test("a volume stays for as long as a pod holds its claim", async () => {
    const claim = findSample(api, "PersistentVolumeClaim", "web-disk");
    await twinrun(STEP);
    api.put(claim);
    changeSample(api, "PersistentVolumeClaim", "web-disk", {
      metadata: { deletionTimestamp: new Date().toISOString() },
    });
    expect((await twinrun(STEP)).text).toContain("waiting for Kubernetes to remove the pods of node-c");
    expect(listNames("PersistentVolume")).toContain("pv-web-disk");
  });

  test("--to changes the placement, and a revocation of all certificates stays", async () => {
    const metadata = { namespace: "twinrun", name: "twinrun-revoked" };
    api.put({ apiVersion: "v1", kind: "ConfigMap", metadata, data: { "node.node-c": "all" } } as FakeObject);
    expect((await twinrun("replace-server node-c --to node-e --yes")).text).toContain("There is no node node-e yet.");
    expect(readPath(findSample(api, "ProtectedVM", "web"), "spec", "placement")).toMatchObject({
      nodes: ["node-e", "node-b"],
      preferredNode: "node-e",
    });
    expect(listNames("PersistentVolumeClaim")).not.toContain("web-disk");
    expect(readRevocation()).toBe("all");
  });

  test("a retired volume is marked on a lost server, and blocks a working one", async () => {
    api.put(...buildLocalClaim("old", "node-c"));
    const retired = { ...buildRetiredVolume("old"), uid: "uid-of-old", node: "node-c", reason: "Diverged" };
    changeSample(api, "ProtectedVM", "web", { status: { retiredVolumes: [retired] } });
    expect((await twinrun("replace-server node-c --dry-run")).text).toMatch(/shop\/old .* data that the VM LACKS/);
    changeSample(api, "Node", "node-c", { status: { conditions: [{ type: "Ready", status: "True" }] } });
    expect(await twinrun(STEP)).toEqual(failure("kubectl twinrun retired release web -n shop old"));
  });

  test("a server whose replica refuses to be overwritten is refused, although the VM runs on the other one", async () => {
    const pair = present(
      api.objects.find(({ kind }) => kind === "GuestPair"),
      "a pair",
    );
    const standby = { node: "node-c", role: "standby", term: 4, conditions: [], conflict: "node-b is behind" };
    const sides = [...readObjects(pair, "status", "sides"), standby];
    changeSample(api, "GuestPair", pair.metadata.name, { status: { sides } });
    expect(await twinrun(STEP)).toEqual(failure("shop/web is not known to have a current copy without node-c"));
  });

  const pin = (volume: string, key: string, ...values: readonly string[]): void =>
    changeSample(api, "PersistentVolume", volume, {
      spec: {
        nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key, operator: "In", values }] }] } },
      },
    });
  const label = (node: string, labels: object): void => changeSample(api, "Node", node, { metadata: { labels } });
  const [ZONE, NODE_ID] = ["topology.kubernetes.io/zone", "openebs.io/nodeid"];

  test.each([
    ["that several nodes can use", "kubernetes.io/hostname", ["node-c", "node-e"]],
    ["of the server's zone", ZONE, ["east"]],
    ["whose ID has the server's name, but has moved to another node", NODE_ID, ["node-c"]],
  ])("a volume %s stays", async (_, key, values) => {
    label("node-c", { [ZONE]: "east" });
    label("node-a", { [NODE_ID]: "node-c" });
    pin("pv-web-disk", key, ...values);
    expect(await twinrun("replace-server node-c --yes")).toMatchObject({ isOk: true });
    expect(listNames("PersistentVolume")).toContain("pv-web-disk");
    expect(findSample(api, "PersistentVolumeClaim", "web-disk").metadata.uid).toBe("uid-of-web-disk");
  });

  test.each([true, false])("a volume with a custom node ID is replaced (the Node exists: %s)", async (hasNode) => {
    label("node-c", { [NODE_ID]: "rack-2-left" });
    pin("pv-web-disk", NODE_ID, "rack-2-left");
    if (!hasNode) {
      api.remove(findSample(api, "Node", "node-c"));
    }
    expect(await twinrun("replace-server node-c --yes")).toMatchObject({ isOk: true });
    expectReplaced();
  });

  test.each([
    ["Released", "Delete", false],
    ["Released", "Retain", true],
    ["Available", "Delete", true],
  ])("a volume without a claim that is %s and has the policy %s stays: %s", async (phase, policy, stays) => {
    const [, volume] = buildLocalClaim("left", "node-c");
    api.put(
      mergeJson({ ...volume }, { spec: { persistentVolumeReclaimPolicy: policy }, status: { phase } }) as FakeObject,
    );
    expect(await twinrun("replace-server node-c --yes")).toMatchObject({ isOk: true });
    expect(listNames("PersistentVolume").includes("pv-left")).toBe(stays);
  });

  test("names the claims that TopoLVM deletes with the Node, and those that keep it from doing so", async () => {
    changeSample(api, "Node", "node-c", { metadata: { finalizers: ["topolvm.io/node"] } });
    changeSample(api, "PersistentVolume", "pv-tools", { spec: { csi: { driver: "topolvm.io" } } });
    const { text } = await twinrun(`${STEP} --dry-run`);
    expect(text).toMatch(/^Claim shop\/tools .* TopoLVM DELETES it with the Node/m);
    expect(text).toMatch(/^Claim shop\/wiki .* It is not deleted/m);
    await twinrun(STEP);
    expect((await twinrun(STEP)).text).toContain("TopoLVM retains its Node until it can delete shop/tools; to allow");
  });

  describe("--restore-labels", () => {
    const RESTORE = "replace-server node-c --restore-labels --yes";
    const LINKS = "twinrun.dev/replication-links";
    const addressed = (address: string): object => ({ addresses: [{ type: "InternalIP", address }] });
    const joinServer = (name: string, address: string, labels = {}): void =>
      api.put({
        apiVersion: "v1",
        kind: "Node",
        metadata: { name, uid: "new", labels },
        status: addressed(address),
      } as FakeObject);

    beforeEach(() => {
      const own = { "node-role.kubernetes.io/etcd": "true", [NODE_ID]: "left", "example.org/host": "node-c" };
      const labels = { ...own, [ZONE]: "east", "kubernetes.io/arch": "amd64" };
      const annotations = { [LINKS]: "direct=198.51.100.3", "twinrun.dev/ignore-hardware": "fan" };
      changeSample(api, "Node", "node-c", { metadata: { labels, annotations }, status: addressed("192.0.2.3") });
    });

    test("adds what the new server lacks, apart from the old one's roles and identity, and only once", async () => {
      expect(await twinrun(RESTORE)).toEqual(failure("no labels of node-c are stored"));
      expect((await twinrun("replace-server node-c --yes")).text).toMatch(/labels: .* node-c --restore-labels\n$/);
      expect(await twinrun(RESTORE)).toEqual(failure("the new node-c has not joined"));
      joinServer("node-c", "192.0.2.3", { [ZONE]: "west" });
      expect((await twinrun(RESTORE)).text).toMatch(
        /set them yourself .*etcd=true .*nodeid=left .*ignore-hardware=fan/,
      );
      const { labels, annotations } = findSample(api, "Node", "node-c").metadata as ObjectMeta;
      expect([labels, annotations]).toEqual([{ rack: "2", [ZONE]: "west" }, { [LINKS]: "direct=198.51.100.3" }]);
      expect(await twinrun(RESTORE)).toEqual(failure("no labels of node-c are stored"));
    });

    test("gives a server with another address none of the old links", async () => {
      await twinrun("replace-server node-c --to node-e --yes");
      joinServer("node-e", "192.0.2.5");
      expect((await twinrun(`${RESTORE} --to node-e`)).text).toMatch(/set them yourself .*replication-links/);
      const { labels, annotations = {} } = findSample(api, "Node", "node-e").metadata as ObjectMeta;
      expect([labels, annotations]).toEqual([{ rack: "2", [ZONE]: "east" }, {}]);
    });

    test("does not take the old Node for the new one, nor change one that was exchanged after the plan", async () => {
      const old = findSample(api, "Node", "node-c");
      await twinrun("replace-server node-c --yes");
      api.put(old);
      expect(await twinrun(RESTORE)).toEqual(failure("the new node-c has not joined"));
      joinServer("node-c", "192.0.2.3");
      api.admit = ({ path }) => {
        if (path.includes("selfsubject")) {
          api.put({ apiVersion: "v1", kind: "Node", metadata: { name: "node-c", uid: "third" } });
        }
        return undefined;
      };
      expect(await twinrun(RESTORE)).toEqual(failure("have changed meanwhile"));
    });
  });

  test("--reason overrides a pair store that waits, in the pod of the remaining server", async () => {
    const labels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "pair-store" };
    for (const nodeName of ["node-c", "node-b"]) {
      const metadata = { namespace: "twinrun", name: `store-${nodeName}`, labels };
      api.put({
        apiVersion: "v1",
        kind: "Pod",
        metadata,
        spec: { nodeName },
        status: { phase: "Running" },
      } as FakeObject);
    }
    const commands: string[] = [];
    api.onStream = (_, query) => (socket) => {
      commands.push(query.getAll("command")[2] ?? "");
      const standing = commands.includes("force-sole") ? "Sole" : "Waiting";
      const report = { node: "node-b", peerNode: "node-c", standing, witness: { problem: "no route" } };
      socket.send(Buffer.from(`\u0001${JSON.stringify(report)}`));
      socket.send(Buffer.from('\u0003{"status":"Success"}'));
      socket.close();
    };
    expect(await twinrun("replace-server node-c --reason fire")).toEqual(failure("on node-b waits (no route)"));
    expect(commands).toEqual(["status"]);
    expect((await twinrun("replace-server node-c --reason fire --yes")).text).toContain("shop/web runs on node-b.");
    expect(commands.filter((each) => each !== "status")).toEqual(["force-sole"]);
    expectReplaced();
  });

  test("says what to do if the API server does not respond", async () => {
    const down = join(directory, "down");
    const stopped = await FakeApiServer.open({});
    writeFileSync(down, readFileSync(kubeconfig, "utf8").replace(api.url.origin, stopped.url.origin));
    await stopped.close();
    const { text } = await twinrun(`replace-server node-c --reason fire --kubeconfig ${down}`);
    expect(text).toMatch(/Do not reboot.*start the witness or node-c.*rebuild-control-plane[.]md/s);
  });

  test.each([
    ["node-b --reason fire", "node-b is Ready, so it is not known to be down"],
    ["node-c --reason fire --restore-labels", "omit --reason"],
    ["node-c --reason fire --to node-b", "--to must not be node-b"],
    ["node-x", "there is no node node-x"],
    ["node-b", "shop/web is not known to have a current copy without node-b"],
    ["node-c --to node-b", "--to must not be node-b"],
    ["node-c --to A_B", "--to must be the name of a node"],
    ["node-c --system-namespace other", "set --system-namespace"],
  ])("%s is refused", async (args, message) => {
    expect(await twinrun(`replace-server ${args} --yes`)).toEqual(failure(message));
    expect(api.requests.filter(isWrite)).toEqual([]);
  });
});

describe("a power-off that would take the quorum", () => {
  const putPod = (component: string, nodeName: string): void => {
    const labels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": component };
    const metadata = { namespace: "twinrun", name: `twinrun-${component}-${nodeName}`, labels };
    const status = { conditions: [{ type: "Ready", status: "True" }] };
    api.put({ apiVersion: "v1", kind: "Pod", metadata, spec: { nodeName }, status } as FakeObject);
  };
  const readVerdict = async (): Promise<unknown> =>
    JSON.parse((await twinrun("maintenance node-e status -o json")).text);

  /** node-e has no VM, and node-c is down. */
  beforeEach(() => {
    const node = findSample(api, "Node", "node-b");
    api.put({ ...node, metadata: { name: "node-e", uid: "uid-of-node-e" } });
  });

  test.each(["maintenance node-e begin --yes", "replace-server node-e --yes"])("is refused by %s", async (line) => {
    ["node-b", "node-c", "node-e"].forEach((node) => putPod("etcd", node));
    expect(await twinrun(line)).toEqual(failure("the quorum's etcd would have 1 of 3 members"));
    expect(api.requests.filter(isWrite)).toEqual([]);
    expect(await twinrun("replace-server node-c --yes")).toMatchObject({ isOk: true });
  });

  test("is no longer requested if a member fails after the evacuation", async () => {
    ["node-b", "node-d", "node-e"].forEach((node) => putPod("etcd", node));
    expect((await twinrun("maintenance node-e begin --yes")).text).toContain("node-e may be switched off now");
    expect((await twinrun("replace-server node-e --yes --no-wait")).text).toContain("power node-e off now");
    changeSample(api, "Pod", "twinrun-etcd-node-d", { status: { conditions: [] } });
    expect(await readVerdict()).toMatchObject({ mayBeSwitchedOff: false });
    expect(await twinrun("replace-server node-e --yes --no-wait")).toEqual(failure("no majority"));
  });

  test("follows the report on a pair store, but only while an operator maintains it", async () => {
    ["node-b", "node-e"].forEach((node) => putPod("pair-store", node));
    const lease = {
      metadata: { namespace: "twinrun", name: "twinrun-operator" },
      spec: { renewTime: new Date().toISOString() },
    };
    api.put({ ...lease, apiVersion: "coordination.k8s.io/v1", kind: "Lease" });
    const metadata = { namespace: "twinrun", name: "twinrun-pair-store" };
    const data = { reason: "NotRedundant", message: "The pair survives the loss of node-b, but not of node-e." };
    api.put({ apiVersion: "v1", kind: "ConfigMap", metadata, data } as FakeObject);
    expect(await twinrun("maintenance node-e begin --yes")).toEqual(failure("the pair store could not decide"));
    changeSample(api, "ConfigMap", metadata.name, { data: { reason: "Redundant" } });
    await twinrun("maintenance node-e begin --yes --no-wait");
    expect(await readVerdict()).toMatchObject({ mayBeSwitchedOff: true });
    changeSample(api, "Lease", "twinrun-operator", { spec: { renewTime: null } });
    expect(await readVerdict()).toMatchObject({
      mayBeSwitchedOff: false,
      says: expect.stringContaining("no operator"),
    });
  });

  test("is known from the operator's Lease to a user who may read neither pods nor ConfigMaps", async () => {
    api.forbidden.add("pods").add("configmaps");
    const report = (holder: string, pairStore: object, isReady = true): void => {
      const members = ["node-b", "node-e"].map((node) => ({ component: "pair-store", node, isReady }));
      const annotations = { "twinrun.dev/quorum": JSON.stringify({ holder, members, pairStore }) };
      const metadata = { namespace: "twinrun", name: "twinrun-operator", annotations };
      const spec = { holderIdentity: "leader", renewTime: new Date().toISOString() };
      api.put({ apiVersion: "coordination.k8s.io/v1", kind: "Lease", metadata, spec } as FakeObject);
    };
    const message = "The pair survives the loss of node-b, but not of node-e.";
    report("leader", { reason: "NotRedundant", message });
    expect(await twinrun("maintenance node-e begin --yes")).toEqual(failure("the pair store could not decide"));
    const redundant = { reason: "Redundant", message: "" };
    report("leader", redundant);
    await twinrun("maintenance node-e begin --yes --no-wait");
    expect(await readVerdict()).toMatchObject({ mayBeSwitchedOff: true });
    report("leader", redundant, false);
    expect(await readVerdict()).toMatchObject({ mayBeSwitchedOff: false });
    report("former leader", redundant);
    expect(await readVerdict()).toMatchObject({ mayBeSwitchedOff: false });
  });

  test("cannot be ruled out by a user who may not list pods, whose evacuation still ends", async () => {
    api.forbidden.add("pods");
    const text = expect.stringContaining("no VM needs node-e, but it is unknown whether the quorum works without it");
    expect(await twinrun("maintenance node-e begin --yes")).toEqual({ isOk: true, text });
    expect(await readVerdict()).toMatchObject({ mayBeSwitchedOff: false, says: text });
  });
});

describe("stop --all", () => {
  const listVms = (): readonly FakeObject[] => api.objects.filter(({ kind }) => kind === "ProtectedVM");
  const reportStopped = (): void =>
    listVms().forEach(({ metadata }) =>
      changeSample(api, "ProtectedVM", metadata.name, { status: { power: { phase: "Stopped", message: "" } } }),
    );

  test("requests the stop in reverse start order, and waits for it", async () => {
    changeSample(api, "ProtectedVM", "web", { spec: { start: { order: 2 } } });
    changeSample(api, "Node", "node-b", { status: { nodeInfo: { bootID: "first" } } });
    expect((await twinrun("stop --all -A --yes --timeout 4m", reportStopped)).text).toMatch(/^\d VMs stopped$/m);
    expect(api.requests.find(isWrite)?.path).toContain("/protectedvms/web");
    const { at = "", until = "", bootIds } = readShutdownRequest(findSample(api, "ProtectedVM", "web") as never) ?? {};
    expect([Date.parse(until) - Date.parse(at), bootIds?.["node-b"]]).toEqual([9 * 60_000, "first"]);
    expect(JSON.stringify(api.requests.filter(isWrite))).not.toContain("runState");
    await twinrun("start --all -A --no-wait");
    expect(JSON.stringify(listVms())).not.toContain("bootIds");
  });

  test.each([
    ["--timeout 4m", 240_000],
    ["--timeout 4m --for 2m", 120_000],
    ["", 600_000],
    ["--no-wait", NaN],
  ])("the request of %j has the deadline", async (flags, afterMs) => {
    await twinrun(`stop --all -A --yes ${flags}`.trim(), reportStopped);
    const { at = "", deadline = "" } = readShutdownRequest(findSample(api, "ProtectedVM", "web") as never) ?? {};
    expect(Date.parse(deadline) - Date.parse(at)).toBe(afterMs);
  });

  test("waits on while the API server fails, and needs no permission for VMIs", async () => {
    let failuresCount = 0;
    api.admit = ({ method, path }) => {
      const isPoll = method === "GET" && api.requests.some(isWrite);
      return path.includes("/virtualmachineinstances") || (isPoll && failuresCount++ === 0) ? "denied" : undefined;
    };
    expect((await twinrun("stop --all -A --yes", reportStopped)).text).toMatch(/^\d VMs stopped$/m);
    expect(failuresCount).toBeGreaterThan(1);
  });

  test("a request that fails does not keep the other VMs running", async () => {
    api.admit = (request) => (isWrite(request) && request.path.includes("/ledger") ? "denied" : undefined);
    expect(await twinrun("stop --all -A --yes", reportStopped)).toEqual(failure("the request for bank/ledger failed"));
    expect(JSON.stringify(findSample(api, "ProtectedVM", "web"))).toContain("bootIds");
  });

  test.each([
    ["stop", "either the name of a VM or --all"],
    ["stop web --all", "either the name of a VM or --all"],
    ["stop web --for 5m", "--for needs --all"],
    ["stop --all --for 1s", "--for must be between"],
    ["stop --all", "pass --yes"],
  ])("%s is refused", async (line, message) => {
    expect(await twinrun(line)).toEqual(failure(message));
    expect(api.requests.filter(isWrite)).toEqual([]);
  });
});

describe("overrides on a node", () => {
  /** Returns the commands that are run in pods. Each prints `output`. */
  function serveCommands(output: object): readonly string[] {
    const commands: string[] = [];
    api.onStream = (_, query) => (socket) => {
      commands.push(query.getAll("command").join(" "));
      socket.send(Buffer.from(`\u0001${JSON.stringify(output)}`));
      socket.send(Buffer.from('\u0003{"status":"Success"}'));
      socket.close();
    };
    return commands;
  }

  beforeEach(() => {
    const labels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "pair-store" };
    const metadata = { namespace: "twinrun", name: "twinrun-quorum-x", labels };
    api.put({
      apiVersion: "v1",
      kind: "Pod",
      metadata,
      spec: { nodeName: "node-b" },
      status: { phase: "Running" },
    } as FakeObject);
  });

  test("force-sole needs a waiting store and a confirmation", async () => {
    serveCommands({ standing: "Paired", leader: "node-c" });
    expect(await twinrun("pair force-sole node-b --yes")).toEqual(failure("needs no override"));
    expect(await twinrun("pair force-sole node-a --yes")).toEqual(failure("there is one on node-b"));
    const commands = serveCommands({ standing: "Waiting", peerNode: "node-c" });
    expect(await twinrun("pair force-sole node-b")).toEqual(failure("If node-c still runs"));
    expect(commands.join()).not.toContain("force-sole");
    expect((await twinrun("pair force-sole node-b --yes")).text).toContain("shop/web on node-b: ");
    expect(commands.at(-1)).toBe("node src/main/pair.ts force-sole --confirm --directory=/var/lib/twinrun-pair");
  });

  test("accept-content is for a replica of a VM that does not run", async () => {
    const commands = serveCommands({});
    changeSample(api, "Pod", "twinrun-agent-node-b", { status: { phase: "Running" } });
    expect(await twinrun("accept-content web node-a --yes")).toEqual(failure("web has no replica on node-a"));
    expect(await twinrun("accept-content web node-b --yes")).toEqual(failure("web is running"));
    changeSample(api, "ProtectedVM", "web", { status: { conditions: [{ type: "Running", status: "False" }] } });
    expect(await twinrun("accept-content web node-b")).toEqual(failure("OVERWRITE"));
    expect(await twinrun("accept-content web node-b --yes")).toMatchObject({ isOk: true });
    expect(commands).toEqual(["node src/main/accept-content.ts --vm=web-0a1b2c3d --node=node-b"]);
  });
});
