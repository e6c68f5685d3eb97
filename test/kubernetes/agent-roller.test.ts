/**
 * Agent rollout by the operator, with a real API server and DaemonSet controller. There is no kubelet: the test binds
 * pods to nodes, marks them ready, and removes evicted ones.
 */
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { type AgentRolloutOptions, runAgentRollout } from "../../src/operator/agent-rollout-controller.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { buildPairOn } from "../fixtures/cluster/pairs-on.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";

jest.setTimeout(240_000);
const namespace = "twinrun";
const nodes = ["node-a", "node-b"];
const labels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "agent" };
const podKind = kindOf("v1", "Pod");
const ready = { conditions: [{ type: "Ready", status: "True", lastTransitionTime: "2026-01-31T08:30:00Z" }] };

type Pod = KubeObject & {
  readonly spec: {
    readonly nodeName?: string;
    readonly containers: readonly { readonly image: string }[];
    readonly affinity: unknown;
  };
};

const daemonSet = (image: string): KubeObject =>
  ({
    apiVersion: "apps/v1",
    kind: "DaemonSet",
    metadata: { name: "twinrun-agent", namespace, labels },
    spec: {
      selector: { matchLabels: labels },
      updateStrategy: { type: "OnDelete" },
      template: {
        metadata: { labels },
        spec: { containers: [{ name: "agent", image }], tolerations: [{ operator: "Exists" }] },
      },
    },
  }) as KubeObject;

describeWith(["etcd", "kube-apiserver", "kube-controller-manager"], import.meta.filename)("agents", () => {
  let plane: ControlPlane;
  let cluster: Cluster;
  const stopKubelets = new AbortController();
  let beforeAgentStarts: (() => void) | undefined;
  let fakeKubelet: Promise<void> = Promise.resolve();

  beforeAll(async () => {
    plane = await startControlPlane({ with: ["kube-controller-manager"] });
    cluster = Cluster.fromKubeconfig(plane.kubeconfigPath);
    await cluster.create({ apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } });
    for (const name of nodes) {
      await cluster.create({ apiVersion: "v1", kind: "Node", metadata: { name } });
    }
    await cluster.apply(daemonSet("agent:1"), "test");
    fakeKubelet = runFakeKubelets();
  });

  afterAll(async () => {
    stopKubelets.abort();
    await fakeKubelet;
    (cluster as Cluster | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
  });

  const listPods = async (): Promise<readonly Pod[]> => (await cluster.list<Pod>(podKind, { namespace })).items;

  async function runFakeKubelets(): Promise<void> {
    while (!stopKubelets.signal.aborted) {
      for (const pod of await listPods()) {
        await syncPod(pod);
      }
      await sleep(200);
    }
  }

  /** The node of a DaemonSet's pod is in its affinity; a scheduler would bind it. */
  async function syncPod({ metadata, spec }: Pod): Promise<void> {
    const ref = { kind: podKind, namespace, name: metadata.name };
    const name = nodes.find((node) => JSON.stringify(spec.affinity).includes(node));
    if (metadata.deletionTimestamp !== undefined) {
      await cluster.remove(ref, { gracePeriodSeconds: 0 });
    } else if (spec.nodeName === undefined) {
      beforeAgentStarts?.();
      const target = { apiVersion: "v1", kind: "Node", name };
      const binding = { apiVersion: "v1", kind: "Binding", metadata: { name: metadata.name }, target };
      await cluster.createSubresource(ref, "binding", binding);
      await cluster.patch(ref, { status: ready }, { subresource: "status" });
    }
  }

  /** `NODE IMAGE` of each agent, when there is one on every node. */
  async function listAgents(): Promise<readonly string[]> {
    const running = (await listPods()).filter(({ metadata }) => metadata.deletionTimestamp === undefined);
    return running.map(({ spec }) => `${spec.nodeName ?? ""} ${spec.containers[0]?.image ?? ""}`).sort();
  }

  async function waitForAgents(expected: readonly string[]): Promise<void> {
    while (JSON.stringify(await listAgents()) !== JSON.stringify(expected)) {
      await sleep(200);
    }
  }

  test("stay when their DaemonSet changes, and are replaced by the operator, nodes without the guest first", async () => {
    await waitForAgents(["node-a agent:1", "node-b agent:1"]);
    await cluster.apply(daemonSet("agent:2"), "test", { force: true });
    await sleep(2_000);
    expect(await listAgents()).toEqual(["node-a agent:1", "node-b agent:1"]);
    let pair = buildPairOn("web", { runsOn: "node-a" });
    beforeAgentStarts = () => {
      pair = buildPairOn("web", { runsOn: "node-a", isInSync: false });
    };
    const stop = new AbortController();
    const rolling = runAgentRollout({
      caches: {
        pairs: { list: () => [pair] },
        vmis: { get: () => undefined },
        nodes: { list: () => nodes.map((name) => ({ metadata: { name }, status: ready })) },
      },
      cluster,
      namespace,
      log: silentLog,
      signal: stop.signal,
    } as unknown as AgentRolloutOptions);
    await waitForAgents(["node-a agent:1", "node-b agent:2"]);
    beforeAgentStarts = undefined;
    await sleep(6_000); // The operator polls every five seconds.
    expect(await listAgents()).toEqual(["node-a agent:1", "node-b agent:2"]);
    pair = buildPairOn("web", { runsOn: "node-a" });
    await waitForAgents(["node-a agent:2", "node-b agent:2"]);
    stop.abort();
    await rolling;
  });
});
