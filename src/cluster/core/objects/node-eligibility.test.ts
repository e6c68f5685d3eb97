import { expect, test } from "@jest/globals";
import type { ClusterNode, Pod } from "./cluster-objects.ts";
import { LOSS_GRACE_MS, readNodeState, readUplinkAnnotation } from "./node-eligibility.ts";

const bootedAt = "2026-11-27T12:00:00Z";
const nowMs = Date.parse("2026-11-27T13:00:00Z");
const at = (offsetMs: number): string => new Date(nowMs + offsetMs).toISOString();

const node: ClusterNode = {
  apiVersion: "v1",
  kind: "Node",
  metadata: { name: "node-a", labels: { "kubevirt.io/schedulable": "true" } },
  status: {
    conditions: [{ type: "Ready", status: "True", lastTransitionTime: bootedAt }],
    addresses: [{ type: "InternalIP", address: "10.0.0.1" }],
  },
};

function buildAgent(ready: { status: "True" | "False"; since: string }, deletionTimestamp?: string): Pod {
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "agent", ...(deletionTimestamp === undefined ? {} : { deletionTimestamp }) },
    spec: { nodeName: "node-a" },
    status: { conditions: [{ type: "Ready", status: ready.status, lastTransitionTime: ready.since }] },
  };
}

const isLost = (agents: readonly Pod[]): boolean => {
  const { unavailableSinceMs } = readNodeState("node-a", [node], agents);
  return unavailableSinceMs !== undefined && nowMs - unavailableSinceMs >= LOSS_GRACE_MS;
};

test("a node with a ready agent is available", () => {
  const state = readNodeState("node-a", [node], [buildAgent({ status: "True", since: bootedAt })]);
  expect(state).toMatchObject({ blocker: undefined, unavailableSinceMs: undefined });
});

test("a node is lost when its agent has not been ready for longer than the grace period", () => {
  expect(isLost([buildAgent({ status: "False", since: at(-LOSS_GRACE_MS) })])).toBe(true);
  expect(isLost([buildAgent({ status: "False", since: at(-LOSS_GRACE_MS / 2) })])).toBe(false);
});

test("an agent that is being replaced has been unavailable only briefly, however long it was ready before", () => {
  const terminating = buildAgent({ status: "True", since: bootedAt }, at(35_000));
  expect(isLost([terminating])).toBe(false);
  expect(isLost([terminating, buildAgent({ status: "False", since: at(-1_000) })])).toBe(false);
});

test("a successor that has waited for an hour is available, unless it is not running", () => {
  const waited = buildAgent({ status: "False", since: bootedAt });
  const withContainer = (state: object): Pod => ({
    ...waited,
    status: { ...waited.status, containerStatuses: [{ started: false, state }] },
  });
  expect(isLost([withContainer({ running: { startedAt: bootedAt } })])).toBe(false);
  expect(isLost([withContainer({})])).toBe(true);
});

test("an agent that is stuck terminating is lost with its node", () => {
  expect(isLost([buildAgent({ status: "True", since: bootedAt }, at(-LOSS_GRACE_MS))])).toBe(true);
});

test("a node may declare its uplinks", () => {
  const withUplinks = (value: string): ClusterNode => ({
    ...node,
    metadata: { ...node.metadata, annotations: { "twinrun.dev/uplinks": value } },
  });
  expect(readUplinkAnnotation(withUplinks(" eth0, bond1 ,,"))).toEqual(["eth0", "bond1"]);
  expect([node, undefined].map(readUplinkAnnotation)).toEqual([[], []]);
});
