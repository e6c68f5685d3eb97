/**
 * KubeVirt's quickstart VM, and a HighAvailability VM from a template, behind Services in a namespace with a NetworkPolicy, a
 * ResourceQuota and Multus isolation. The VMs run on node-a and node-b, the operators on node-b and node-c, the clients on node-c.
 * The lab's CNI enforces no NetworkPolicy, so the API server evaluates the policy's selector.
 */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../../src/platform/kube/reflector.ts";
import type { ConnectionAttempt } from "../../lab/clients/reconnecting.ts";
import { buildMachine, buildProtectedGuest, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { findLeader } from "../operator-metrics.ts";
import {
  chartValues,
  type Platform,
  startPlatform,
  systemNamespace,
  tenantNamespace as namespace,
} from "../platform.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, say, setUpMsMax } from "../witness.ts";

const PORT = 7700;
const HOSTNAME = "kubernetes.io/hostname";
const ID = "vmi.kubevirt.io/id";
const NAMES = ["testvm", "web"];
const guest = { kind: "busybox", address: "10.0.2.2", role: "twinrun.ledger" } as const;
const protection = { placement: { nodes: ["node-a", "node-b"] }, detectionTimeoutMs: 2_000 };
const kinds = { pod: kindOf("v1", "Pod"), vmi: kindOf("kubevirt.io/v1", "VirtualMachineInstance") };

const onNodes = (...values: string[]): Json => ({ matchExpressions: [{ key: HOSTNAME, operator: "In", values }] });
const labelsOf = (name: string): Json => ({ "kubevirt.io/size": "small", "kubevirt.io/domain": name });

/** The quickstart's labels and interface, and a second interface that Multus has to admit. */
const buildQuickstart = (name: string): Json => ({
  spec: {
    template: {
      metadata: { labels: labelsOf(name) },
      spec: {
        affinity: {
          nodeAffinity: {
            preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference: onNodes("node-a") }],
          },
        },
        networks: [
          { name: "default", pod: {} },
          { name: "lan", multus: { networkName: "lan" } },
        ],
        domain: {
          devices: {
            interfaces: [
              { name: "default", masquerade: {} },
              { name: "lan", bridge: {} },
            ],
          },
        },
      },
    },
  },
});

const operatorAffinity = {
  nodeAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [onNodes("node-b", "node-c")] },
  },
  podAntiAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: [
      { topologyKey: HOSTNAME, labelSelector: { matchLabels: { "app.kubernetes.io/component": "operator" } } },
    ],
  },
};

type Client = { readonly name: string; readonly hosts: readonly string[]; readonly attempts: ConnectionAttempt[] };

describeOnCluster(import.meta.filename)("VMs on the pod network behind Services", () => {
  let platform: Platform;
  let slices: Reflector<KubeObject>;
  const clients: Client[] = [];
  const cleanups: (() => unknown)[] = [];
  /** The nodes that had a ready endpoint at any time since the last change of the primary. */
  const seenNodes = new Set<unknown>();

  const create = (apiVersion: string, kind: string, name: string, spec: Json): Promise<KubeObject> =>
    platform.apply({ apiVersion, kind, metadata: { namespace, name }, spec } as KubeObject);

  /** Returns the Service's address. `virtctl expose` makes the exposed object the owner. */
  async function expose(name: string, selector: Json, ...owners: KubeObject[]): Promise<string> {
    const ownerReferences = owners.map(({ apiVersion, kind, metadata }) => ({
      apiVersion,
      kind,
      name: metadata.name,
      uid: metadata.uid ?? "",
      controller: true,
    }));
    const metadata = { namespace, name, ownerReferences };
    const service = { apiVersion: "v1", kind: "Service", metadata, spec: { selector, ports: [{ port: PORT }] } };
    return present(readText(await platform.cluster.create(service), "spec", "clusterIP"), "an address");
  }

  const findVmi = (name: string, node: string): Promise<KubeObject> =>
    waitUntil(`${name} has a running VMI on ${node}`, async () => {
      const labelSelector = `kubevirt.io/domain=${name},kubevirt.io/nodeName=${node}`;
      const { items } = await platform.cluster.list(kinds.vmi, { namespace, labelSelector });
      return items.find((vmi) => readText(vmi, "status", "phase") === "Running");
    });

  function startClient(name: string, hosts: readonly string[]): void {
    const program = join(import.meta.dirname, "../../lab/clients/reconnecting.ts");
    const command = [process.execPath, program, String(PORT), ...hosts];
    const child = platform.lab.node("node-c").spawn(command, ["pipe", "pipe", "inherit"]);
    const attempts: ConnectionAttempt[] = [];
    createInterface(present(child.stdout ?? undefined, "a pipe")).on("line", (line) => {
      attempts.push(JSON.parse(line) as ConnectionAttempt);
    });
    clients.push({ name, hosts, attempts });
    cleanups.push(() => child.stdin?.end());
  }

  const listEndpointNodes = (name = ""): unknown[] =>
    slices
      .list()
      .filter(({ metadata }) => metadata.name.startsWith(name))
      .flatMap((slice) => readObjects(slice, "endpoints"))
      .filter((endpoint) => readPath(endpoint, "conditions", "ready") === true)
      .map(({ nodeName }) => nodeName);

  /** The nodes of the running pods that the VM's NetworkPolicy selects. */
  async function listPolicyNodes(name: string): Promise<(string | undefined)[]> {
    const policy: unknown = JSON.parse(
      await kubectl(platform, "get", "networkpolicy", name, "-n", namespace, "-ojson"),
    );
    const labels = Object.entries(readObject(policy, "spec", "podSelector", "matchLabels"));
    const labelSelector = labels.map((entry) => entry.join("=")).join(",");
    const { items } = await platform.cluster.list(kinds.pod, { namespace, labelSelector });
    const running = items.filter((pod) => readText(pod, "status", "phase") === "Running");
    return running.map((pod) => readText(pod, "spec", "nodeName")).sort();
  }

  /** Waits until every Service has `node` as its only endpoint and answers, and prints how long that took. */
  async function waitForServices(node: string, sinceMs = Date.now()): Promise<void> {
    const waits = clients.map(async ({ name, hosts, attempts }) => {
      const wanted = hosts.map(() => node).join();
      await waitUntil(`the Services of ${name} have only ${node}`, () => listEndpointNodes(name).join() === wanted);
      const routedAtMs = Date.now();
      const findReply = (host: string): ConnectionAttempt | undefined =>
        attempts.find((each) => each.host === host && each.isAnswered && each.startedAtMs > routedAtMs);
      await waitUntil(`each Service of ${name} answers`, () => hosts.every((host) => findReply(host) !== undefined));
      say(
        `${name}: endpoints after ${routedAtMs - sinceMs} ms, replies on all Services after ${Date.now() - sinceMs} ms`,
      );
    });
    await Promise.all(waits);
    seenNodes.clear();
  }

  async function waitForProtection(): Promise<void> {
    for (const name of NAMES) {
      await platform.waitUntilReady(name, faultMsMax / 2);
      expect(await listPolicyNodes(name)).toEqual(["node-a", "node-b"]);
    }
  }

  async function loseNode(lost: string, survivor: string): Promise<void> {
    const lostAtMs = Date.now();
    say(`${lost} loses power`);
    await Promise.all([platform.lab.powerOff(lost), waitForServices(survivor, lostAtMs)]);
    const node = await platform.cluster.read({ kind: kindOf("v1", "Node"), name: lost });
    expect(readObjects(node, "status", "conditions").find(({ type }) => type === "Ready")?.["status"]).toBe("True");
    for (const name of NAMES) {
      expect(await listPolicyNodes(name)).toContain(survivor);
    }
  }

  beforeAll(async () => {
    const values = { ...chartValues("lease"), operator: { affinity: operatorAffinity } };
    platform = await startPlatform({
      store: "lease",
      kinds: ["busybox"],
      say,
      installChart: (started) => started.installChart(values, say),
    });
    await platform.setNamespaceIsolation(true);
    await create("v1", "ResourceQuota", "tenant", {
      hard: { pods: "4", "count/virtualmachineinstances.kubevirt.io": "4" },
    });
    for (const name of NAMES) {
      const spec = { podSelector: { matchLabels: labelsOf(name) }, ingress: [{ ports: [{ port: PORT }] }] };
      await create("networking.k8s.io/v1", "NetworkPolicy", name, spec);
    }
    const kind = kindOf("discovery.k8s.io/v1", "EndpointSlice");
    slices = new Reflector({ cluster: platform.cluster, kind, scope: { namespace } });
    slices.onChange(() => {
      listEndpointNodes().forEach((node) => seenNodes.add(node));
    });
    slices.start();
    cleanups.push(() => slices.stop());
  }, setUpMsMax);

  afterAll(async () => {
    for (const cleanup of cleanups) {
      await cleanup();
    }
    await platform.stop();
  }, faultMsMax);

  test(
    "Services reach the VMs once they are protected, and the policies select both replicas",
    async () => {
      const manifest = mergeJson(buildMachine({ ...guest, name: "testvm", disks: "pod" }), buildQuickstart("testvm"));
      const machine = await platform.apply(manifest as KubeObject);
      const adopted = [
        await expose("testvm-vm", { [ID]: "testvm" }, machine),
        await expose("testvm-vmi", { "vm.kubevirt.io/name": "testvm" }, await findVmi("testvm", "node-a")),
        await expose("testvm-labels", labelsOf("testvm")),
      ];
      await platform.apply(buildProtection({ ...protection, name: "testvm" }));
      const web = buildProtectedGuest({ ...guest, ...protection, name: "web", mode: "HighAvailability" });
      await platform.apply(mergeJson(web, { spec: { virtualMachineTemplate: buildQuickstart("web") } }) as KubeObject);
      await waitForProtection();
      const vmi = await findVmi("web", "node-a");
      startClient("testvm", adopted);
      startClient("web", [
        await expose("web-vmi", { [ID]: vmi.metadata.name }, vmi),
        await expose("web-labels", labelsOf("web")),
      ]);
      await waitForServices("node-a");
    },
    faultMsMax,
  );

  test(
    "[service-failover] they follow a failover while the dead node is still Ready",
    () => loseNode("node-a", "node-b"),
    faultMsMax,
  );

  test(
    "[service-new-standby] a new standby never becomes an endpoint, and no request fails",
    async () => {
      const sinceMs = Date.now();
      await platform.lab.powerOn("node-a");
      await waitForProtection();
      expect([...seenNodes]).toEqual(["node-b"]);
      const attempts = clients.flatMap((client) => client.attempts).filter(({ startedAtMs }) => startedAtMs > sinceMs);
      expect(attempts).not.toEqual([]);
      expect(attempts.filter(({ isAnswered }) => !isAnswered)).toEqual([]);
      say(`${attempts.length} requests were answered meanwhile`);
    },
    faultMsMax,
  );

  test(
    "they follow when the operator's leader dies with the node",
    async () => {
      await waitUntil("the operator on node-b leads", async () => {
        const { metadata, spec } = await findLeader(platform);
        if (spec.nodeName !== "node-b") {
          await kubectl(platform, "delete", "pod", metadata.name, "-n", systemNamespace);
        }
        return spec.nodeName === "node-b";
      });
      await platform.waitForPods(say);
      await loseNode("node-b", "node-a");
      await platform.lab.powerOn("node-b");
      await waitForProtection();
    },
    faultMsMax,
  );

  test(
    "they follow a switchover",
    async () => {
      await Promise.all(NAMES.map((name) => twinrun(platform, "switchover", name, "--namespace", namespace)));
      await waitForServices("node-b");
      await waitForProtection();
      expect(seenNodes).not.toContain("node-a");
    },
    faultMsMax,
  );

  test(
    "they reach the VirtualMachine after its protection has ended",
    async () => {
      await kubectl(platform, "delete", "protectedvm", "--all", "--namespace", namespace);
      clients.pop();
      await waitForServices("node-a");
      await waitUntil("the Service that the template's VMI owned is gone", async () => {
        return (
          (await platform.cluster.read({ kind: kindOf("v1", "Service"), namespace, name: "web-vmi" })) === undefined
        );
      });
    },
    faultMsMax,
  );
});
