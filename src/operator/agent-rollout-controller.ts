/**
 * Agent rollout controller: replaces outdated agents one at a time, when it is safe for their guests. Runs only on the leader.
 */
import {
  type AgentPod,
  type AgentRolloutStep,
  type AgentRolloutView,
  isBeingReplaced,
  planAgentRollout,
} from "./core/agent-rollout.ts";
import {
  type ClusterNode,
  findCondition,
  isTerminating,
  type Pod,
  REVISION_LABEL,
} from "../cluster/core/objects/cluster-objects.ts";
import { isEtcdChanging } from "./core/etcd-rollout.ts";
import { hasDrainTaint } from "../cluster/core/objects/drain-taint.ts";
import { findMaintenance } from "../cluster/core/objects/maintenance.ts";
import { type PairSummary, summarizePair } from "../cluster/core/objects/pair-summary.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { keyOf, kindOf, type KubeObject } from "../platform/kube/kube-object.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { listEtcdMembers } from "./etcd-rollout-controller.ts";
import { cachedKinds, type ObjectCaches } from "../cluster/informers/object-caches.ts";

export type AgentRolloutOptions = {
  readonly cluster: Pick<Cluster, "list" | "read" | "createSubresource">;
  readonly caches: Pick<ObjectCaches, "pairs" | "nodes" | "vmis" | "scheduling">;
  readonly namespace: string;
  readonly log: Log;
  readonly signal: AbortSignal;
};

type DaemonSet = KubeObject & {
  readonly spec?: { readonly updateStrategy?: { readonly type?: string } };
  readonly status?: { readonly observedGeneration?: number };
};
type Revision = KubeObject & { readonly revision?: number };
/**
 * Timestamps of the rollout to one revision. A second upgrade in mid-rollout resets them, because it has new successors.
 */
type RolloutTimes = Pick<AgentRolloutView, "startedAtMs" | "lastStepMs"> & { readonly desired: string | undefined };
type RolloutPoll = { readonly step: AgentRolloutStep; readonly times: RolloutTimes };

const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=agent";
const quorumSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component in (quorum,pair-store)";
const checkEveryMs = 5_000;
/** Polls faster after a replacement, because guests may be unprotected until the next one. */
const fastPoll = { checkEveryMs: 500, forMs: 30_000 };

/** Runs until the signal is aborted; never rejects. */
export async function runAgentRollout(options: AgentRolloutOptions): Promise<void> {
  const { log, signal } = options;
  let times: RolloutTimes | undefined;
  let fastPollUntilMs = 0;
  let lastLogged = "";
  while (!signal.aborted) {
    const poll = await stepAgentRollout(options, times).catch((error: unknown) => {
      log.warn({ error }, "the agent rollout failed; retrying");
      return undefined;
    });
    if (poll !== undefined) {
      const { step } = poll;
      times =
        step.tag === "wait" ? poll.times : step.tag === "done" ? undefined : { ...poll.times, lastStepMs: Date.now() };
      fastPollUntilMs = step.tag === "replace" ? Date.now() + fastPoll.forMs : fastPollUntilMs;
      lastLogged = logWait(step, lastLogged, log);
    }
    await sleep(Date.now() < fastPollUntilMs ? fastPoll.checkEveryMs : checkEveryMs, signal);
  }
}

/** Logs what the rollout waits for, unless it equals `lastLogged`. Returns that message, or "" if it is not waiting. */
function logWait(step: AgentRolloutStep, lastLogged: string, log: Log): string {
  const message = step.tag === "wait" ? `outdated agents wait until ${step.until}` : "";
  if (message !== lastLogged && message !== "") {
    log.info({}, message);
  }
  return message;
}

/** Returns the planned step and the timestamps that it is based on; undefined until the DaemonSet's status is current. */
async function stepAgentRollout(
  options: AgentRolloutOptions,
  before: RolloutTimes | undefined,
): Promise<RolloutPoll | undefined> {
  const { cluster, caches, namespace, log, signal } = options;
  const scope = { namespace, labelSelector };
  const sets = await cluster.list<DaemonSet>(kindOf("apps/v1", "DaemonSet"), scope, { signal });
  const [set] = sets.items;
  if (set === undefined || (set.status?.observedGeneration ?? 0) < (set.metadata.generation ?? 0)) {
    return undefined;
  }
  const revisions = await cluster.list<Revision>(kindOf("apps/v1", "ControllerRevision"), scope, { signal });
  const desired = findDesiredRevision(revisions.items);
  const times = continueTimes(before, desired);
  const pods = await cluster.list<KubeObject & Pod>(cachedKinds.pod, scope, { signal });
  const nodes = caches.nodes.list();
  const agents = pods.items
    .map((pod) => readAgent(pod, desired))
    .filter(({ node }) => nodes.some((each) => each.metadata.name === node && hasReadyCondition(each)));
  const step = planAgentRollout({
    agents,
    isSurging: set.spec?.updateStrategy?.type === "RollingUpdate",
    pairs: summarizePairs(caches),
    outOfServiceNodes: new Set(
      nodes
        .filter((node) => isOutOfService(node) || hasDrainTaint(node, caches.scheduling))
        .map(({ metadata }) => metadata.name),
    ),
    // Only an outdated agent has to wait for it.
    isQuorumChanging: agents.some(({ isOutdated }) => isOutdated) && (await isQuorumChanging(options)),
    nowMs: Date.now(),
    startedAtMs: times.startedAtMs,
    lastStepMs: times.lastStepMs,
  });
  if (step.tag === "replace") {
    log.info({ pod: step.pod, node: step.node }, "replacing an outdated agent");
    const eviction = { apiVersion: "policy/v1", kind: "Eviction", metadata: { namespace, name: step.pod } };
    await cluster.createSubresource({ kind: cachedKinds.pod, namespace, name: step.pod }, "eviction", eviction, {
      signal,
    });
  }
  return { step, times };
}

function findDesiredRevision(revisions: readonly Revision[]): string | undefined {
  const [latest] = revisions.toSorted((left, right) => (right.revision ?? 0) - (left.revision ?? 0));
  return latest?.metadata.labels?.[REVISION_LABEL];
}

function continueTimes(before: RolloutTimes | undefined, desired: string | undefined): RolloutTimes {
  const nowMs = Date.now();
  return before !== undefined && before.desired === desired
    ? before
    : { desired, startedAtMs: nowMs, lastStepMs: nowMs };
}

/** The quorum's Deployment replaces its replicas in turn, each as soon as the previous replica is ready. */
async function isQuorumChanging(options: AgentRolloutOptions): Promise<boolean> {
  const { cluster, namespace, signal } = options;
  const scope = { namespace, labelSelector: quorumSelector };
  const replicas = await cluster.list<KubeObject & Pod>(cachedKinds.pod, scope, { signal });
  const nowMs = Date.now();
  return (
    replicas.items.some((pod) => isBeingReplaced(readPhase(pod), nowMs)) ||
    isEtcdChanging(await listEtcdMembers(options), nowMs)
  );
}

const summarizePairs = ({ pairs, vmis }: Pick<ObjectCaches, "pairs" | "vmis">): readonly PairSummary[] =>
  pairs.list().map((pair) => summarizePair(pair, (name) => vmis.get(keyOf(name))));

const hasReadyCondition = (node: ClusterNode): boolean => findCondition(node, "Ready")?.status === "True";

const isOutOfService = (node: ClusterNode): boolean =>
  !hasReadyCondition(node) || node.spec?.unschedulable === true || findMaintenance(node) !== undefined;

function readAgent(pod: Pod, desired: string | undefined): AgentPod {
  return {
    name: pod.metadata.name,
    node: pod.spec?.nodeName ?? "",
    isOutdated: desired !== undefined && pod.metadata.labels?.[REVISION_LABEL] !== desired,
    ...readPhase(pod),
    runsSinceMs: readStart(pod),
  };
}

function readStart({ status }: Pod): number | undefined {
  const startedAt = status?.containerStatuses?.[0]?.state?.running?.startedAt;
  return startedAt === undefined ? undefined : Date.parse(startedAt ?? "");
}

/** An unscheduled pod has no transition time for Ready. */
function readPhase(pod: Pod): Pick<AgentPod, "isTerminating" | "isReady" | "sinceMs"> {
  const ready = findCondition(pod, "Ready");
  const sinceMs = Date.parse(ready?.lastTransitionTime ?? pod.metadata.creationTimestamp ?? "");
  return {
    isTerminating: isTerminating(pod),
    isReady: ready?.status === "True",
    sinceMs: Number.isNaN(sinceMs) ? undefined : sinceMs,
  };
}
