/** Prober pods on a fake cluster, and the status when they are not running. */
import { afterEach, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { nodeOfPod, FakeMonitoring, startPod } from "../../../test/fixtures/monitoring/fake-monitoring.ts";
import { buildShopNode } from "../../../test/fixtures/monitoring/probed-shop.ts";
import type { Json } from "../../lib/json-merge.ts";

let world: FakeMonitoring;

afterEach(() => world.loop.stop());

const countCalls = (desired: string): number => world.calls.filter((call) => call === desired).length;
const listPlaces = (): string[] =>
  [...world.pods.values()].map((pod) => `${pod.metadata.namespace ?? ""}/${nodeOfPod(pod)}`).sort();
const readProblem = (): string | undefined => world.read()?.probes[0]?.trouble;
const without = { spec: { monitoring: undefined } };

test("the guests of a namespace share one prober on each node, which a new leader keeps", async () => {
  world = new FakeMonitoring({}, { name: "mail" }, { namespace: "bank" });
  await world.advance(15);
  await world.changeLeader();
  await world.advance(15);
  expect([listPlaces(), countCalls("create Pod")]).toEqual([
    ["bank/node-a", "bank/node-b", "shop/node-a", "shop/node-b"],
    4,
  ]);
  expect([...world.pods.values()].find(({ metadata }) => metadata.namespace === "shop")).toMatchObject({
    metadata: {
      annotations: { "k8s.v1.cni.cncf.io/networks": '[{"name":"lan","namespace":"shop"}]' },
      ownerReferences: [{ kind: "Secret", uid: "uid-of-secret", controller: true }],
    },
    spec: { tolerations: [{ key: "guests", operator: "Exists" }] },
  });
  expect(world.secrets.get("shop")).toMatchObject({
    identity: { service: "prober", name: "shop" },
    owners: [{ name: "mail" }, { name: "web" }],
  });
});

test("pods, certificate and metrics are removed with the last probe, also if the leader changes just then", async () => {
  world = new FakeMonitoring({}, { name: "mail" });
  await world.advance(15);
  world.put(without);
  await world.advance(5);
  expect([listPlaces().length, [...world.rounds.keys()]]).toEqual([2, ["shop/mail"]]);
  expect(world.secrets.get("shop")?.owners).toMatchObject([{ name: "mail" }]);
  world.put({ name: "mail", ...without });
  await world.changeLeader();
  await world.advance(15);
  world.calls.length = 0;
  await world.advance(120);
  expect([world.pods.size, world.secrets.size, world.rounds.size, world.calls]).toEqual([0, 0, 0, []]);
});

test("pods are replaced once for other credentials, and once for another image", async () => {
  world = new FakeMonitoring({});
  await world.advance(15);
  world.put({
    monitoring: { probes: [{ name: "db", port: 5_432, postgres: { credentialsSecretRef: { name: "login" } } }] },
  });
  await world.advance(60);
  world.settings = { ...world.settings, image: "registry.example/twinrun:2" };
  await world.changeLeader();
  await world.advance(60);
  expect([countCalls("create Pod"), countCalls("remove Pod")]).toEqual([6, 4]);
  const sources = [{ secret: { name: "login", optional: true } }];
  const pod = {
    spec: { containers: [{ image: "registry.example/twinrun:2" }], volumes: [{}, { projected: { sources } }] },
  };
  expect([...world.pods.values()]).toMatchObject([pod, pod]);
});

test("a refusal is reported with the server's message, and retried with backoff until it succeeds", async () => {
  world = new FakeMonitoring({});
  world.refusal = "exceeded quota: small, requested: pods=1";
  await world.advance(900);
  expect(readProblem()).toEqual(textWith("node-b", "exceeded quota: small"));
  expect(countCalls("create Pod")).toBeLessThanOrEqual(2 * 8);
  world.refusal = undefined;
  await world.advance(330);
  expect(world.read()?.probes).toMatchObject([{ state: "Met" }]);
});

test("a pod that the kubelet rejects is reported, and recreated with backoff", async () => {
  world = new FakeMonitoring({});
  world.kubelet = () => ({
    status: { phase: "Failed", reason: "OutOfmemory", message: "Node didn't have enough resource" },
  });
  await world.advance(900);
  expect(readProblem()).toEqual(
    textWith("kubectl describe pod twinrun-prober-", "-n shop", "OutOfmemory: Node didn't"),
  );
  expect(countCalls("create Pod")).toBeGreaterThan(2);
  expect(countCalls("create Pod")).toBeLessThanOrEqual(2 * 8);
});

const withContainer = (container: Json) => (): Json => ({ status: { containerStatuses: [container] } });

test.each<[string, FakeMonitoring["kubelet"], Names]>([
  [
    "its image cannot be pulled",
    withContainer({ state: { waiting: { reason: "ImagePullBackOff", message: "no such image" } } }),
    /ImagePullBackOff: no such image$/,
  ],
  [
    "it ends again and again",
    withContainer({
      state: { waiting: { reason: "CrashLoopBackOff" } },
      lastState: { terminated: { reason: "OOMKilled" } },
    }),
    /OOMKilled$/,
  ],
  [
    "its network is not set up",
    withContainer({ state: { waiting: { reason: "ContainerCreating" } } }),
    ["shop/lan", "kubectl"],
  ],
  ["the network gives it no address", (pod) => startPod(pod, []), ["shop/lan", "network.attachment"]],
])("a prober stays, and the status says why nothing is measured, when %s", async (_when, kubelet, message) => {
  world = new FakeMonitoring({});
  world.kubelet = kubelet;
  await world.advance(120);
  expect([readProblem(), countCalls("create Pod"), world.assignments.size]).toEqual([textWith(message), 2, 0]);
});

test("a prober that has started before Multus gets no assignment, and is replaced", async () => {
  world = new FakeMonitoring({});
  world.kubelet = (pod) => ({ status: startPod(pod)["status"] });
  await world.advance(120);
  expect([readProblem(), world.assignments.size]).toEqual([textWith("without the network shop/lan", "Multus"), 0]);
  expect(countCalls("create Pod")).toBeLessThanOrEqual(2 * 6);
  world.kubelet = startPod;
  await world.advance(330);
  expect(world.read()?.probes).toMatchObject([{ state: "Met" }]);
});

test("a prober is replaced once after a VM's port on its node has left its bridge", async () => {
  world = new FakeMonitoring({});
  await world.advance(60);
  // The node's clock is ahead.
  const lastAt = new Date(world.nowMs + 32_000).toISOString();
  const times = { firstAt: lastAt, lastAt, count: 1, incidents: [] };
  const fault = { ...times, code: "UplinkDown", state: "InService", message: "down", done: "none", remedy: "none" };
  const faults = [
    { ...fault, node: "node-a", component: "uplink/eno1" },
    { ...fault, node: "node-b", component: "uplink/port:veth01" },
  ];
  const readTimes = (): unknown[] =>
    [...world.pods.values()].map((pod) => [nodeOfPod(pod), (pod.metadata.creationTimestamp ?? "") > lastAt]);
  world.put({ status: { faults } });
  await world.advance(700);
  expect([countCalls("remove Pod"), ...readTimes()]).toEqual([1, ["node-a", false], ["node-b", true]]);
});

test("a drained node gets its prober back when it is uncordoned, and the guest is probed meanwhile", async () => {
  world = new FakeMonitoring({});
  world.nodes.set("node-b", buildShopNode("node-b", { unschedulable: true }));
  await world.advance(60);
  expect([listPlaces(), world.read()?.probes[0]?.state]).toEqual([["shop/node-a"], "Met"]);
  world.nodes.set("node-b", buildShopNode("node-b"));
  await world.advance(5);
  expect(listPlaces()).toEqual(["shop/node-a", "shop/node-b"]);
});

test("copies of a prober that a tenant has created get no assignment, and one of another name is left alone", async () => {
  world = new FakeMonitoring({});
  await world.advance(15);
  for (const pod of [...world.pods.values()]) {
    world.putPod({ ...pod, metadata: { ...pod.metadata, namespace: "stranger" } });
    world.putPod({ ...pod, metadata: { ...pod.metadata, namespace: "stranger", name: "own" } });
  }
  await world.advance(15);
  expect([...world.assignments.keys()].sort()).toEqual(["shop/node-a", "shop/node-b"]);
  expect([...world.pods.keys()].filter((key) => key.startsWith("stranger"))).toEqual(["stranger/own"]);
  expect([...world.secrets.keys()]).toEqual(["shop"]);
});
