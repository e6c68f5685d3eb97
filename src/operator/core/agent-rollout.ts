/**
 * Agent rollout planner: chooses the next agent to replace. A DaemonSet considers only its pods, not the guests: an
 * agent's engines exit with it, so each guest with a side on the node needs a resync, which must finish before its
 * other agent stops.
 *
 * Guests are protected while the outdated agent runs, so it is stopped only when its successor, the node's next agent,
 * runs beside it and has had time to load (agent/agent-lock.ts).
 *
 * When an agent stops, its guests pause until the quorum responds. So the quorum and its etcd are upgraded first.
 *
 * Engines with different protocols do not connect, so a guest cannot get in sync between a new and an outdated agent.
 * Waiting would leave it unprotected forever, so the outdated agent is replaced next. The guest keeps running, and the
 * new agent adopts it.
 */
import type { PairSummary } from "../../cluster/core/objects/pair-summary.ts";
import { elapsedSince } from "../../lib/elapsed.ts";
import { describePause } from "../../cluster/core/pair/failed-switchovers.ts";

export type AgentPod = {
  readonly name: string;
  readonly node: string;
  readonly isOutdated: boolean;
  readonly isTerminating: boolean;
  readonly isReady: boolean;
  /** When the pod's readiness last changed; undefined if the pod does not say. */
  readonly sinceMs: number | undefined;
  /** When its container started; undefined while that does not run. */
  readonly runsSinceMs: number | undefined;
};

export type AgentRolloutView = {
  /** The agents on Ready nodes. */
  readonly agents: readonly AgentPod[];
  /** Whether the DaemonSet starts successors beside outdated agents. */
  readonly isSurging: boolean;
  readonly pairs: readonly PairSummary[];
  /** Nodes whose guests cannot get in sync, because the node is NotReady, cordoned or in maintenance. */
  readonly outOfServiceNodes: ReadonlySet<string>;
  /** Replicas of the quorum or members of its etcd are being replaced. */
  readonly isQuorumChanging: boolean;
  readonly nowMs: number;
  /** When the rollout to the current desired version was first observed. */
  readonly startedAtMs: number;
  /** When an agent was replaced last in this rollout; `startedAtMs` before the first. */
  readonly lastStepMs: number;
};

export type AgentRolloutStep =
  | { readonly tag: "done" }
  | { readonly tag: "replace"; readonly pod: string; readonly node: string }
  | { readonly tag: "wait"; readonly until: string };

/** After a new agent has been ready for this long, the reports of what its guests lost have arrived. */
export const AGENT_SETTLE_MS = 10_000;
/** A successor that has run for this long has loaded its code and started its engines. */
export const SUCCESSOR_LOAD_MS = 20_000;
/** A successor that is still unscheduled after this time does not fit beside the outdated agent. */
export const SUCCESSOR_SCHEDULING_MS = 60_000;
/** An agent that is not ready for this long does not become ready by itself. */
const BROKEN_AFTER_MS = 60_000;
/** How long guests that have no side on a node may delay the replacement of its agent. */
export const ROLLOUT_TIMEOUT_MS = 900_000;

export function planAgentRollout(view: AgentRolloutView): AgentRolloutStep {
  const outdated = view.agents.filter(({ isOutdated, isTerminating }) => isOutdated && !isTerminating);
  if (outdated.length === 0) {
    return { tag: "done" };
  }
  const broken = outdated.find((agent) => isBroken(agent, view.nowMs));
  if (broken !== undefined) {
    return replace(broken);
  }
  const until = findRolloutBlocker(view);
  if (until !== undefined) {
    return { tag: "wait", until };
  }
  const isWaiting = ({ node, isOutdated }: AgentPod): boolean =>
    !isOutdated && outdated.some((old) => old.node === node);
  const unsettled = view.agents.filter((agent) => !isWaiting(agent) && !isSettled(agent, view.nowMs));
  const prepared = outdated.filter((agent) => isSuccessorPrepared(agent, view));
  const mismatched = sortByGuests(prepared, view).find(({ node }) =>
    resolvesProtocolMismatch(node, unsettled, view.pairs),
  );
  if (mismatched !== undefined) {
    return replace(mismatched);
  }
  if (unsettled[0] !== undefined) {
    return { tag: "wait", until: `the agent on ${unsettled[0].node} has been ready for ${AGENT_SETTLE_MS / 1_000} s` };
  }
  return awaitSuccessors(outdated, prepared, view) ?? chooseAmong(prepared, view);
}

/** A guest with a protocol mismatch is unprotected while it waits, so then the quorum only has to be responsive. */
function findRolloutBlocker({ pairs, isQuorumChanging, lastStepMs, nowMs }: AgentRolloutView): string | undefined {
  if (pairs.some(({ hasProtocolSkew }) => hasProtocolSkew)) {
    return undefined;
  }
  const rebootedVm = pairs.find((pair) => pair.rebootedVm !== undefined)?.rebootedVm;
  if (rebootedVm !== undefined) {
    return `a user acts, because ${describePause(rebootedVm)}`;
  }
  const awaitsQuorum = isQuorumChanging && elapsedSince(lastStepMs, nowMs) < ROLLOUT_TIMEOUT_MS;
  return awaitsQuorum ? "the quorum and its etcd are replaced" : undefined;
}

function isSuccessorPrepared({ node }: AgentPod, view: AgentRolloutView): boolean {
  const { agents, pairs, isSurging, nowMs, lastStepMs } = view;
  const successors = agents.filter((agent) => agent.node === node && !agent.isOutdated);
  const successor = successors.find(({ isTerminating }) => !isTerminating);
  if (successor === undefined) {
    // A terminating successor was schedulable, and the DaemonSet is about to create another.
    const isUnschedulable = successors.length === 0 && elapsedSince(lastStepMs, nowMs) >= SUCCESSOR_SCHEDULING_MS;
    return !isSurging || isUnschedulable || pairs.some(({ hasProtocolSkew }) => hasProtocolSkew);
  }
  return successor.runsSinceMs !== undefined && elapsedSince(successor.runsSinceMs, nowMs) >= SUCCESSOR_LOAD_MS;
}

/** All successors are waited for, because with another protocol the first replacement makes all others urgent. */
function awaitSuccessors(
  outdated: readonly AgentPod[],
  prepared: readonly AgentPod[],
  { nowMs, startedAtMs }: AgentRolloutView,
): AgentRolloutStep | undefined {
  const late = outdated.find((agent) => !prepared.includes(agent));
  const isSkipped = prepared.length > 0 && elapsedSince(startedAtMs, nowMs) >= ROLLOUT_TIMEOUT_MS;
  return late === undefined || isSkipped
    ? undefined
    : { tag: "wait", until: `the next agent on ${late.node} has run for ${SUCCESSOR_LOAD_MS / 1_000} s` };
}

/**
 * Checks whether a guest of this node has a protocol mismatch and its agent can be replaced now. A new agent on another
 * node need not have settled if it has reported every guest that the two nodes share: only its report reveals a
 * mismatch.
 */
function resolvesProtocolMismatch(
  node: string,
  unsettled: readonly AgentPod[],
  pairs: readonly PairSummary[],
): boolean {
  const own = pairs.filter(({ nodes }) => nodes.includes(node));
  const isReported = ({ hasProtocolSkew, nodes }: PairSummary): boolean =>
    hasProtocolSkew || !unsettled.some((agent) => nodes.includes(agent.node));
  return (
    own.some(({ hasProtocolSkew }) => hasProtocolSkew) &&
    own.every(isReported) &&
    findPrerequisite(node, pairs) === undefined
  );
}

/** Whether a pod is being replaced by another one, or was a moment ago. One that does not get ready for a minute is neither. */
export const isBeingReplaced = (pod: Pick<AgentPod, "isTerminating" | "isReady" | "sinceMs">, nowMs: number): boolean =>
  !isSettled(pod, nowMs) && !isBroken(pod, nowMs);

const replace = ({ name, node }: AgentPod): AgentRolloutStep => ({ tag: "replace", pod: name, node });

const isBroken = ({ isReady, sinceMs }: Pick<AgentPod, "isReady" | "sinceMs">, nowMs: number): boolean =>
  !isReady && sinceMs !== undefined && nowMs - sinceMs >= BROKEN_AFTER_MS;

const isSettled = (
  { isReady, isTerminating, sinceMs }: Pick<AgentPod, "isTerminating" | "isReady" | "sinceMs">,
  nowMs: number,
): boolean => isReady && !isTerminating && (sinceMs === undefined || elapsedSince(sinceMs, nowMs) >= AGENT_SETTLE_MS);

/** The node where the fewest guests run comes first, because these guests need a copy of all their memory. */
function sortByGuests(agents: readonly AgentPod[], { pairs }: AgentRolloutView): readonly AgentPod[] {
  const guestsOn = ({ node }: AgentPod): number => pairs.filter(({ primary }) => primary === node).length;
  return agents.toSorted((left, right) => guestsOn(left) - guestsOn(right) || left.node.localeCompare(right.node));
}

function chooseAmong(outdated: readonly AgentPod[], view: AgentRolloutView): AgentRolloutStep {
  const { pairs, nowMs, lastStepMs, outOfServiceNodes } = view;
  const ordered = sortByGuests(outdated, view);
  const resyncing = pairs.find(
    ({ isRedundant, nodes }) => !isRedundant && !nodes.some((node) => outOfServiceNodes.has(node)),
  );
  if (resyncing !== undefined && elapsedSince(lastStepMs, nowMs) < ROLLOUT_TIMEOUT_MS) {
    return { tag: "wait", until: `${resyncing.guest} is in sync` };
  }
  const first = ordered.find(({ node }) => findPrerequisite(node, pairs) === undefined);
  return first === undefined
    ? { tag: "wait", until: findPrerequisite(ordered[0]?.node ?? "", pairs) ?? "" }
    : replace(first);
}

/** Finds an unmet prerequisite for replacing the agent, without which a guest would be paused or unreachable. */
function findPrerequisite(node: string, pairs: readonly PairSummary[]): string | undefined {
  const prerequisites = pairs
    .filter(({ nodes }) => nodes.includes(node))
    .flatMap((pair) => {
      const prerequisite = findPrerequisiteOf(pair, node);
      return prerequisite === undefined ? [] : [`${pair.guest} has ${prerequisite}`];
    });
  return prerequisites[0];
}

function findPrerequisiteOf(pair: PairSummary, node: string): string | undefined {
  const { isRedundant, hasProtocolSkew, primary, failoverBlocker, switchoverBlocker } = pair;
  if (isRedundant) {
    return primary === node ? switchoverBlocker : failoverBlocker;
  }
  if (hasProtocolSkew && primary !== undefined) {
    return failoverBlocker;
  }
  // The primary is on this node, or unknown.
  return primary === undefined || primary === node ? "a second complete copy" : undefined;
}
