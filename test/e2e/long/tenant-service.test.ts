/**
 * KubeVirt's quickstart VM, and a HighAvailability VM from a template, behind Services in a namespace with a NetworkPolicy, a
 * ResourceQuota and Multus isolation. The VMs run on node-a and node-b, the operators on node-b and node-c, the clients on node-c.
 * As on Talos, the launchers have the seccomp profile RuntimeDefault, which denies userfaultfd.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../../src/lib/json-merge.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../../src/platform/kube/reflector.ts";
import type { ConnectionAttempt } from "../../lab/clients/reconnecting.ts";
import { provideContainerDisk } from "../../lab/kubernetes/kubevirt/launcher-image.ts";
import { buildMachine, buildProtectedGuest, buildProtection } from "../guest-manifests.ts";
import { kubectl, twinrun } from "../kubectl.ts";
import { findLeader } from "../operator-metrics.ts";
import {
  kubevirtNamespace,
  type Platform,
  startPlatform,
  systemNamespace,
  tenantNamespace as namespace,
} from "../platform.ts";
import { waitUntil } from "../wait-until.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const PORT = 7700;
const HOSTNAME = "kubernetes.io/hostname";
const ID = "vmi.kubevirt.io/id";
const VMI_COUNT = "count/virtualmachineinstances.kubevirt.io";
const guest = { kind: "busybox", address: "10.0.2.2", role: "twinrun.ledger" } as const;
const protection = { placement: { nodes: ["node-a", "node-b"] }, detectionTimeoutMs: 1_500 };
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

type Client = { readonly hosts: readonly string[]; readonly attempts: ConnectionAttempt[]; stop(): void };

describeOnCluster(import.meta.filename)("VMs on the pod network behind Services", () => {
  let platform: Platform;
  let slices: Reflector<KubeObject>;
  let client: Client;
  /** The nodes that had a ready endpoint at any time since the last change of the primary. */
  const seenNodes = new Set<unknown>();
  /** The Services that had no ready endpoint at some time since then. */
  const emptyServices = new Set<unknown>();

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

  function startClient(hosts: readonly string[], pace = "overlapping"): Client {
    const program = join(import.meta.dirname, "../../lab/clients/reconnecting.ts");
    const command = [process.execPath, program, pace, String(PORT), ...hosts];
    const child = platform.lab.node("node-c").spawn(command, ["pipe", "pipe", "inherit"]);
    const attempts: ConnectionAttempt[] = [];
    createInterface(present(child.stdout ?? undefined, "a pipe")).on("line", (line) => {
      attempts.push(JSON.parse(line) as ConnectionAttempt);
    });
    return { hosts, attempts, stop: () => child.stdin?.end() };
  }

  /** A connection that is open while the VM moves would block the client until its timeout. */
  function restartClient(pace?: "sequential"): void {
    client.stop();
    client = startClient(client.hosts, pace);
  }

  const listEndpointNodes = (from = slices.list()): unknown[] =>
    from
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
    const profiles = running.map((pod) => readText(pod, "spec", "securityContext", "seccompProfile", "type"));
    expect(profiles.filter((type) => type !== "RuntimeDefault")).toEqual([]);
    return running.map((pod) => readText(pod, "spec", "nodeName")).sort();
  }

  async function waitForEndpoints(node: string): Promise<void> {
    const expected = client.hosts.map(() => node).join();
    await waitUntil(`each Service has one endpoint, on ${node}`, () => listEndpointNodes().join() === expected);
    seenNodes.clear();
    emptyServices.clear();
  }

  const listAttempts = (sinceMs: number): ConnectionAttempt[] =>
    client.attempts.filter(({ startedAtMs }) => startedAtMs > sinceMs);

  async function waitForReplies(sinceMs = Date.now()): Promise<void> {
    const responses = (host: string): boolean =>
      listAttempts(sinceMs).some((each) => each.host === host && each.isAnswered);
    await waitUntil("each Service answers", () => client.hosts.every(responses));
  }

  async function waitForProtection(name: string): Promise<void> {
    await platform.waitUntilReady(name, faultMsMax / 2);
    expect(await listPolicyNodes(name)).toEqual(["node-a", "node-b"]);
  }

  /** Prints the times since the power loss, which include the detection timeout. */
  async function loseNode(name: string, lost: string, survivor: string): Promise<void> {
    const poweringOff = platform.lab.powerOff(lost);
    const lostAtMs = Date.now();
    restartClient();
    await waitForEndpoints(survivor);
    const routedAtMs = Date.now();
    log(`${name}: ${lost} lost power; endpoints changed after ${routedAtMs - lostAtMs} ms`);
    const node = await platform.cluster.read({ kind: kindOf("v1", "Node"), name: lost });
    await waitUntil("a Service answers", () => listAttempts(routedAtMs).some(({ isAnswered }) => isAnswered));
    log(`${name}: first reply after ${Date.now() - lostAtMs} ms`);
    await waitForReplies(routedAtMs);
    log(`${name}: replies on all Services after ${Date.now() - lostAtMs} ms`);
    await poweringOff;
    expect(readObjects(node, "status", "conditions").find(({ type }) => type === "Ready")?.["status"]).toBe("True");
    expect(await listPolicyNodes(name)).toContain(survivor);
  }

  async function adoptQuickstart(name: string): Promise<string[]> {
    const manifest = mergeJson(buildMachine({ ...guest, name, disks: "pod" }), buildQuickstart(name));
    const machine = await platform.apply(manifest as KubeObject);
    const hosts = [
      await expose("by-vm", { [ID]: name }, machine),
      await expose("by-vmi", { "vm.kubevirt.io/name": name }, await findVmi(name, "node-a")),
      await expose("by-labels", labelsOf(name), machine),
    ];
    await platform.apply(buildProtection({ ...protection, name }));
    return hosts;
  }

  async function createFromTemplate(name: string): Promise<string[]> {
    const manifest = buildProtectedGuest({ ...guest, ...protection, name, mode: "HighAvailability" });
    await platform.apply(
      mergeJson(manifest, { spec: { virtualMachineTemplate: buildQuickstart(name) } }) as KubeObject,
    );
    const vmi = await findVmi(name, "node-a");
    return [await expose("by-vmi", { [ID]: vmi.metadata.name }, vmi), await expose("by-labels", labelsOf(name), vmi)];
  }

  beforeAll(async () => {
    const values = { operator: { affinity: operatorAffinity } };
    platform = await startPlatform({
      kinds: ["busybox"],
      log,
      values,
    });
    const seccompConfiguration = { virtualMachineInstanceProfile: { customProfile: { runtimeDefaultProfile: true } } };
    const kubevirt = { kind: kindOf("kubevirt.io/v1", "KubeVirt"), namespace: kubevirtNamespace, name: "kubevirt" };
    await platform.cluster.patch(kubevirt, { spec: { configuration: { seccompConfiguration } } });
    const archive = await provideContainerDisk("busybox");
    await Promise.all(protection.placement.nodes.map((node) => platform.lab.importImage(node, archive)));
    await platform.setNamespaceIsolation(true);
    await create("v1", "ResourceQuota", "tenant", { hard: { pods: "2", [VMI_COUNT]: "2" } });
    // The API server refuses every VMI until the quota controller has discovered the CRD and counted its objects.
    await waitUntil("the quota counts VMIs", async () => {
      const quota = await platform.cluster.read({ kind: kindOf("v1", "ResourceQuota"), namespace, name: "tenant" });
      return readText(quota, "status", "used", VMI_COUNT);
    });
    const kind = kindOf("discovery.k8s.io/v1", "EndpointSlice");
    slices = new Reflector({ cluster: platform.cluster, kind, scope: { namespace } });
    slices.onChange(() => {
      listEndpointNodes().forEach((node) => seenNodes.add(node));
      for (const slice of slices.list().filter((each) => listEndpointNodes([each]).length === 0)) {
        emptyServices.add(slice.metadata.labels?.["kubernetes.io/service-name"]);
      }
    });
    slices.start();
  }, setUpMsMax);

  afterAll(async () => {
    await slices.stop();
    await platform.stop();
  }, faultMsMax);

  describe.each([
    { what: "the adopted quickstart VM", name: "testvm", start: adoptQuickstart },
    { what: "a HighAvailability VM from a template", name: "web", start: createFromTemplate },
  ])("the Services of $what", ({ name, start }) => {
    beforeAll(async () => {
      const spec = { podSelector: { matchLabels: labelsOf(name) }, ingress: [{ ports: [{ port: PORT }] }] };
      await create("networking.k8s.io/v1", "NetworkPolicy", name, spec);
      client = startClient(await start(name));
      await waitForProtection(name);
      await waitForEndpoints("node-a");
      restartClient();
      await waitForReplies();
    }, faultMsMax);

    afterAll(() => {
      client.stop();
    });

    test(
      "[service-failover] follow a failover while the dead node is still Ready",
      () => loseNode(name, "node-a", "node-b"),
      faultMsMax,
    );

    test(
      "[service-new-standby] never reach a new standby, and no request fails",
      async () => {
        restartClient("sequential");
        const sinceMs = Date.now();
        await platform.lab.powerOn("node-a");
        await waitForProtection(name);
        await waitForReplies();
        expect([...seenNodes]).toEqual(["node-b"]);
        expect([...emptyServices]).toEqual([]);
        expect(listAttempts(sinceMs).filter(({ isAnswered }) => !isAnswered)).toEqual([]);
        log(`${name}: ${listAttempts(sinceMs).length} requests were answered while the standby was replaced`);
      },
      faultMsMax,
    );

    test(
      "follow when the operator's leader dies with the node",
      async () => {
        await waitUntil("the operator on node-b leads", async () => {
          const { metadata, spec } = await findLeader(platform);
          if (spec.nodeName !== "node-b") {
            await kubectl(platform, "delete", "pod", metadata.name, "-n", systemNamespace);
          }
          return spec.nodeName === "node-b";
        });
        await platform.waitForPods(log);
        await loseNode(name, "node-b", "node-a");
        await platform.lab.powerOn("node-b");
        await waitForProtection(name);
      },
      faultMsMax,
    );

    test(
      "follow a switchover",
      async () => {
        await twinrun(platform, "switchover", name, "--namespace", namespace);
        await waitForEndpoints("node-b");
        restartClient();
        await waitForReplies();
        await waitForProtection(name);
        expect(seenNodes).not.toContain("node-a");
      },
      faultMsMax,
    );

    test(
      "last as long as the VM",
      async () => {
        await kubectl(
          platform,
          "label",
          "protectedvm",
          name,
          "--namespace",
          namespace,
          "twinrun.dev/allow-delete=true",
        );
        await kubectl(platform, "delete", "protectedvm", name, "--namespace", namespace);
        if (start === adoptQuickstart) {
          await waitForEndpoints("node-a");
          restartClient();
          await waitForReplies();
          await kubectl(platform, "delete", "virtualmachine", name, "--namespace", namespace);
        }
        await waitUntil("the Services are gone", () => slices.size === 0);
      },
      faultMsMax,
    );
  });
});
