import { afterEach, describe, expect, jest, test } from "@jest/globals";
import { buildPairOn, type PairOn } from "../../test/fixtures/cluster/pairs-on.ts";
import { ROLLOUT_TIMEOUT_MS, SUCCESSOR_SCHEDULING_MS } from "./core/agent-rollout.ts";
import type { ResourceKind } from "../platform/kube/kube-object.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { type AgentRolloutOptions, runAgentRollout } from "./agent-rollout-controller.ts";

const labels = (revision: string): object => ({ labels: { "controller-revision-hash": revision } });
const longAgo = "2026-01-31T08:30:00Z";
const ready = { conditions: [{ type: "Ready", status: "True", lastTransitionTime: longAgo }] };

/** Returns the pods evicted by the first poll. Two nodes have outdated agents, the third a new one. */
async function listEvicted(
  pair: PairOn,
  { observedGeneration = 2, isStandbyGoing = false } = {},
): Promise<readonly string[]> {
  const evicted: string[] = [];
  const agents = { "node-a": "old", "node-b": "old", "node-c": "new" };
  const lists: Readonly<Record<string, readonly object[]>> = {
    DaemonSet: [{ metadata: { generation: 2 }, status: { observedGeneration } }],
    ControllerRevision: [
      { metadata: labels("new"), revision: 7 },
      { metadata: labels("old"), revision: 3 },
    ],
    Pod: Object.entries(agents).map(([nodeName, revision]) => ({
      metadata: { name: `agent-${nodeName}`, ...labels(revision) },
      spec: { nodeName },
      status: ready,
    })),
  };
  const stop = new AbortController();
  await runAgentRollout({
    cluster: {
      list: ({ kind }: ResourceKind) => {
        setTimeout(() => {
          stop.abort();
        });
        return Promise.resolve({ items: lists[kind] ?? [], resourceVersion: "" });
      },
      createSubresource: ({ name }: { readonly name: string }) => {
        evicted.push(name);
        return Promise.resolve(undefined);
      },
    },
    caches: {
      pairs: { list: () => [buildPairOn("web", pair)] },
      vmis: { get: () => ({ metadata: isStandbyGoing ? { deletionTimestamp: longAgo } : {} }) },
      nodes: { list: () => Object.keys(agents).map((name) => ({ metadata: { name }, status: ready })) },
    },
    namespace: "twinrun",
    log: silentLog,
    signal: stop.signal,
  } as unknown as AgentRolloutOptions);
  return evicted;
}

test("an agent of an earlier revision is evicted where the guest does not run", async () => {
  expect(await listEvicted({ runsOn: "node-a" })).toEqual(["agent-node-b"]);
});

test("an agent is evicted despite a guest that never ran and has nothing to lose", async () => {
  expect(await listEvicted({ isNew: true })).toEqual(["agent-node-a"]);
  expect(await listEvicted({})).toEqual([]);
});

test("no agent is evicted while a guest is not in sync, or the DaemonSet's change is not yet observed", async () => {
  expect(await listEvicted({ runsOn: "node-a", isInSync: false })).toEqual([]);
  expect(await listEvicted({ runsOn: "node-a" }, { isStandbyGoing: true })).toEqual([]);
  expect(await listEvicted({ runsOn: "node-a" }, { observedGeneration: 1 })).toEqual([]);
});

describe("with successors", () => {
  /** The pods of agents, each written as "NODE REVISION STATE". */
  let pods: readonly string[];
  let desired: string;
  let evicted: string[];
  let stop: AbortController;

  const running = { containerStatuses: [{ state: { running: { startedAt: longAgo } } }] };
  const statuses: Readonly<Record<string, object>> = { ready, waiting: running, stuck: {} };

  function buildPod(message: string): object {
    const [nodeName, revision = "", state = ""] = message.split(" ");
    return { metadata: { name: message, ...labels(revision) }, spec: { nodeName }, status: statuses[state] };
  }

  function list({ kind }: ResourceKind, { labelSelector }: { readonly labelSelector: string }): Promise<object> {
    const lists: Readonly<Record<string, readonly object[]>> = {
      DaemonSet: [{ metadata: {}, spec: { updateStrategy: { type: "RollingUpdate" } } }],
      ControllerRevision: [{ metadata: labels(desired) }],
      Pod: labelSelector.endsWith("=agent") ? pods.map(buildPod) : [],
    };
    return Promise.resolve({ items: lists[kind] ?? [] });
  }

  /** The successor of an evicted agent is ready at once. */
  function evict({ name }: { readonly name: string }): Promise<void> {
    evicted.push(name);
    const successor = `${name.slice(0, 1)} ${desired}`;
    pods = pods.filter((pod) => pod !== name).map((pod) => (pod.startsWith(successor) ? `${successor} ready` : pod));
    return Promise.resolve();
  }

  function beginRoll(...first: readonly string[]): void {
    jest.useFakeTimers({ now: Date.parse(longAgo) + 3_600_000 });
    [pods, desired, evicted, stop] = [first, "v2", [], new AbortController()];
    const nodes = ["a", "b", "c"].map((name) => ({ metadata: { name }, status: ready }));
    void runAgentRollout({
      cluster: { list, createSubresource: evict },
      caches: { pairs: { list: () => [] }, nodes: { list: () => nodes } },
      namespace: "twinrun",
      log: silentLog,
      signal: stop.signal,
    } as unknown as AgentRolloutOptions);
  }

  afterEach(() => {
    stop.abort();
    jest.useRealTimers();
  });

  async function listEvictedAfter(ms: number): Promise<readonly string[]> {
    await jest.advanceTimersByTimeAsync(ms);
    return evicted;
  }

  test("an upgrade that follows a stuck one gets the full scheduling timeout", async () => {
    beginRoll("a v1 ready", "a v2 stuck");
    expect(await listEvictedAfter(2 * ROLLOUT_TIMEOUT_MS)).toEqual([]);
    [desired, pods] = ["v3", ["a v1 ready"]];
    expect(await listEvictedAfter(SUCCESSOR_SCHEDULING_MS - 1)).toEqual([]);
    expect(await listEvictedAfter(10_000)).toEqual(["a v1 ready"]);
  });

  test("such an upgrade also gets the full startup timeout", async () => {
    beginRoll("a v1 ready", "a v2 stuck", "b v1 ready", "b v2 stuck");
    expect(await listEvictedAfter(2 * ROLLOUT_TIMEOUT_MS)).toEqual([]);
    [desired, pods] = ["v3", ["a v1 ready", "a v3 stuck", "b v1 ready", "b v3 waiting"]];
    expect(await listEvictedAfter(ROLLOUT_TIMEOUT_MS - 1)).toEqual([]);
    expect(await listEvictedAfter(10_000)).toEqual(["b v1 ready"]);
  });

  test("one that does not run delays all other nodes once, and not each of them", async () => {
    beginRoll("a v1 ready", "a v2 stuck", "b v1 ready", "b v2 waiting", "c v1 ready", "c v2 waiting");
    expect(await listEvictedAfter(ROLLOUT_TIMEOUT_MS - 1)).toEqual([]);
    expect(await listEvictedAfter(10_000)).toEqual(["b v1 ready", "c v1 ready"]);
  });
});
