import { expect, test } from "@jest/globals";
import {
  listNodesWithoutStoreCapacity,
  listNodesWithoutSurgeCapacity,
  raiseStoreRequests,
  readPodRequests,
  type RequestingPod,
} from "./surge-capacity.ts";

const required = { cpu: 0.1, memory: 256 * 2 ** 20, pods: 1 };
const node = { metadata: { name: "node-a" }, status: { allocatable: { cpu: "2", memory: "4Gi", pods: "4" } } };
const requesting = (cpu: string, memory: string) => ({ resources: { requests: { cpu, memory } } });
const pod = (spec: RequestingPod["spec"], component?: string): RequestingPod => ({
  metadata: {
    labels:
      component === undefined ? {} : { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": component },
  },
  spec: { nodeName: "node-a", ...spec },
});
const guest = (cpu: string, memory: string) => pod({ containers: [requesting(cpu, memory)] });
const agent = pod(
  { containers: [requesting("100m", "256Mi")], initContainers: [requesting("100m", "256Mi")] },
  "agent",
);
const listFullNodes = (...pods: readonly RequestingPod[]) =>
  listNodesWithoutSurgeCapacity([node], pods.map(readPodRequests), required);

test("capacity is counted to the last millicore and byte", () => {
  expect(listFullNodes(agent, guest("1800m", "3584Mi"))).toEqual([]);
  expect(listFullNodes(agent, guest("1801m", "3584Mi"))).toEqual(["node-a (cpu)"]);
  expect(listFullNodes(agent, guest("1801m", "3585Mi"))).toEqual(["node-a (cpu, memory)"]);
  expect(listFullNodes(agent, pod({}), pod({}), pod({}))).toEqual(["node-a (pods)"]);
});

test("a full node without an agent gets no second one", () => {
  expect(listFullNodes(guest("2", "4Gi"))).toEqual([]);
});

test("the preflight pod and the successor of an earlier upgrade are not counted", () => {
  const preflight = pod({ containers: [requesting("50m", "96Mi")] }, "upgrade");
  expect(listFullNodes(agent, agent, preflight, guest("1800m", "3584Mi"))).toEqual([]);
});

test("sidecars and overhead add to a pod, and other init containers count only if they need more", () => {
  const sidecar = { ...requesting("200m", "1Mi"), restartPolicy: "Always" };
  const spec = { containers: [requesting("1", "1Mi")], initContainers: [sidecar, requesting("1", "8Mi")] };
  expect(readPodRequests(pod({ ...spec, overhead: { cpu: "300m" } }))).toMatchObject({ cpu: 1.5, memory: 8 * 2 ** 20 });
});

test("the CPU that the kubelet reports for an agent with engines counts, as it does for the scheduler", () => {
  const busy = { ...agent, status: requesting("600m", "256Mi") };
  expect(listFullNodes(busy, guest("1250m", "1Gi"))).toEqual([]);
  expect(listFullNodes(busy, guest("1301m", "1Gi"))).toEqual(["node-a (cpu)"]);
});

test("the pair store needs only the CPU that its pod does not have yet", () => {
  const store = pod({ containers: [requesting("100m", "1Mi")] }, "pair-store");
  const list = (cpu: number, ...pods: readonly RequestingPod[]) =>
    listNodesWithoutStoreCapacity([node], pods.map(readPodRequests), cpu);
  expect(list(0.5, store, guest("1500m", "1Mi"))).toEqual([]);
  expect(list(0.5, store, guest("1501m", "1Mi"))).toEqual(["node-a"]);
  expect(list(0.1, store, guest("3", "1Mi"))).toEqual([]);
  expect(list(0.5, guest("3", "1Mi"))).toEqual([]);
  expect(list(0.5)).toEqual([]);
});

test("the second agent must fit beside the pair store's new pod", () => {
  const pods = [agent, pod({ containers: [requesting("200m", "1Mi")] }, "pair-store"), guest("1300m", "1Mi")];
  const list = (cpu: number) =>
    listNodesWithoutSurgeCapacity([node], raiseStoreRequests(pods.map(readPodRequests), cpu), required);
  expect([list(0.5), list(0.501)]).toEqual([[], ["node-a (cpu)"]]);
  expect(raiseStoreRequests(pods.map(readPodRequests), 0.1)[1]?.cpu).toBe(0.2);
});
