import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { silentLog } from "../platform/telemetry/log.ts";
import { type OperatorSpreadOptions, OperatorSpread } from "./operator-spread-controller.ts";

const CONTROL_PLANE = { "node-role.kubernetes.io/control-plane": "" };
const readyAs = (status: string, lastTransitionTime = "2026-01-31T08:30:00Z"): object => ({
  conditions: [{ type: "Ready", status, lastTransitionTime }],
});

const buildNode = (name: string, { labels = CONTROL_PLANE, ...rest }: Record<string, object> = {}): object => ({
  metadata: { name, labels },
  status: readyAs("True"),
  ...rest,
});

const buildPod = (
  name: string,
  nodeName: string,
  { metadata = {}, spec = {}, status = readyAs("True") } = {},
): object => ({
  metadata: { name, labels: { "pod-template-hash": "1" }, ...metadata },
  spec: { nodeName, ...spec },
  status,
});

const [leader, spare] = [buildPod("leader", "a"), buildPod("spare", "a")];
type Site = { pods: readonly object[]; nodes: readonly object[]; refusal?: Error | undefined };

/** Returns a function that polls once, and returns the pods that were evicted. */
function start(site: Site): () => Promise<readonly string[]> {
  const evicted: string[] = [];
  const spread = new OperatorSpread({
    cluster: {
      list: () => Promise.resolve({ items: site.pods }),
      createSubresource: ({ name }: { readonly name: string }) =>
        site.refusal === undefined ? Promise.resolve(evicted.push(name)) : Promise.reject(site.refusal),
    },
    caches: { nodes: { list: () => site.nodes } },
    identity: "leader",
    log: silentLog,
  } as unknown as OperatorSpreadOptions);
  return async () => {
    await spread.step();
    return evicted.splice(0);
  };
}

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

test("the spare leaves the leader's node as soon as a rebooted server is back", async () => {
  // A graceful shutdown leaves completed pods, and a power loss terminating ones.
  const completed = buildPod("completed", "b", { status: { ...readyAs("False"), phase: "Succeeded" } });
  const stuck = buildPod("stuck", "b", { metadata: { deletionTimestamp: "2026-01-31T08:31:00Z" } });
  const site = {
    pods: [completed, stuck, spare, leader],
    nodes: [buildNode("a"), buildNode("b", { status: readyAs("Unknown") })],
  };
  const poll = start(site);
  expect(await poll()).toEqual([]);
  site.nodes = [buildNode("a"), buildNode("b")];
  expect(await poll()).toEqual(["spare"]);
});

test("a spare that returns to the same node stays until the nodes change, or ten minutes have passed", async () => {
  const site: Site = { pods: [leader, spare], nodes: [buildNode("a"), buildNode("b")], refusal: new Error("budget") };
  const poll = start(site);
  await expect(poll()).rejects.toThrow("budget");
  site.refusal = undefined;
  expect([await poll(), await poll()]).toEqual([["spare"], []]);
  site.nodes = [buildNode("a"), buildNode("b", { status: readyAs("True", "2026-01-31T09:00:00Z") })];
  expect([await poll(), await poll()]).toEqual([["spare"], []]);
  jest.advanceTimersByTime(600_000);
  expect([await poll(), await poll()]).toEqual([["spare"], []]);
});

test("the spare moves again after a drain without a reboot", async () => {
  const site = { pods: [leader, spare], nodes: [buildNode("a"), buildNode("b")] };
  const poll = start(site);
  await poll();
  site.nodes = [buildNode("a"), buildNode("b", { spec: { unschedulable: true } })];
  expect(await poll()).toEqual([]);
  site.nodes = [buildNode("a"), buildNode("b")];
  expect(await poll()).toEqual(["spare"]);
});

test.each<[string, Partial<Site>]>([
  ["it is on another node", { pods: [leader, buildPod("spare", "b")] }],
  ["a third pod is on another node", { pods: [leader, spare, buildPod("third", "b")] }],
  ["there is none", { pods: [leader] }],
  ["the leader is no pod", { pods: [spare, buildPod("other", "a")] }],
  ["it is not ready", { pods: [leader, buildPod("spare", "a", { status: readyAs("False") })] }],
  [
    "a rollout is in progress",
    { pods: [leader, buildPod("spare", "a", { metadata: { labels: { "pod-template-hash": "2" } } })] },
  ],
  [
    "its selector allows no other node",
    { pods: [leader, buildPod("spare", "a", { spec: { nodeSelector: { x: "y" } } })] },
  ],
  ["there is no other node", { nodes: [buildNode("a")] }],
  ["it would leave the control plane", { nodes: [buildNode("a"), buildNode("b", { labels: {} })] }],
  ...["node-role.kubernetes.io/etcd", "node.kubernetes.io/not-ready"].map((key): [string, Partial<Site>] => [
    `the other node has the taint ${key}`,
    { nodes: [buildNode("a"), buildNode("b", { spec: { taints: [{ key, effect: "NoSchedule" }] } })] },
  ]),
])("no spare is evicted if %s", async (_, site) => {
  expect(await start({ pods: [leader, spare], nodes: [buildNode("a"), buildNode("b")], ...site })()).toEqual([]);
});

test("a spare on a worker moves to any other node", async () => {
  const nodes = ["a", "b"].map((name) => buildNode(name, { labels: {} }));
  expect(await start({ pods: [leader, spare], nodes })()).toEqual(["spare"]);
});
