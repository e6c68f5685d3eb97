/**
 * Node eligibility and availability.
 *
 * A node is *eligible* if a side may be placed on it, and *lost* if its sides must be replaced. A cordoned node is
 * neither. An unavailable node is lost only after a grace period, because most recover: replacing an agent takes
 * seconds, and a reboot a minute or two.
 */
import { REPLICATION_LINKS_ANNOTATION, UPLINKS_ANNOTATION } from "../../../api/requests.ts";
import { type ClusterNode, findCondition, isTerminating, type Pod } from "./cluster-objects.ts";
import { findMaintenance } from "./maintenance.ts";
import { findIpFamily } from "../../../lib/ip-address.ts";

/** Time that a side's node or agent may be unavailable before the side is replaced. */
export const LOSS_GRACE_MS = 60_000;

export const SCHEDULABLE_LABEL = "kubevirt.io/schedulable";

export type NodeState = {
  readonly name: string;
  readonly node: ClusterNode | undefined;
  /** The reason why the node is ineligible, if it is. */
  readonly blocker: string | undefined;
  /** True if only a ready agent is missing, as during an agent replacement. */
  readonly isAgentUnavailable: boolean;
  /** Unix time in ms since which the node or its agent has been unavailable, if it is. */
  readonly unavailableSinceMs: number | undefined;
};

export function readNodeState(name: string, nodes: readonly ClusterNode[], agents: readonly Pod[]): NodeState {
  const node = nodes.find(({ metadata }) => metadata.name === name);
  const agent = agents.find((pod) => isOn(pod, name) && isWorkingAgent(pod));
  if (node === undefined) {
    return { name, node, blocker: "there is no such node", isAgentUnavailable: false, unavailableSinceMs: 0 };
  }
  const blocker = findNodeBlocker(node, agents);
  const isAgentUnavailable = blocker === "agentMissing" || blocker === "agentNotReady";
  const unavailableSinceMs = findUnavailableSince(node, agent, agents);
  return { name, node, blocker: formatBlocker(node, blocker), isAgentUnavailable, unavailableSinceMs };
}

export const isNodeReady = (node: ClusterNode | undefined): boolean =>
  node !== undefined && findCondition(node, "Ready")?.status === "True";

/** During a graceful shutdown the kubelet has this among its errors in the condition Ready. The reason is the usual one. */
export const SHUTDOWN_MESSAGE = "node is shutting down";

export const isNodeShuttingDown = (node: ClusterNode | undefined): boolean =>
  node !== undefined && findCondition(node, "Ready")?.message?.includes(SHUTDOWN_MESSAGE) === true;

const isOn = (pod: Pod, node: string): boolean => pod.spec?.nodeName === node;
/** True if the agent pod is ready and not terminating. */
export const isWorkingAgent = (pod: Pod): boolean =>
  !isTerminating(pod) && findCondition(pod, "Ready")?.status === "True";

/** The first reason found why no side may be placed on a node. */
export type NodeBlocker =
  "notReady" | "inMaintenance" | "cordoned" | "notSchedulable" | "agentMissing" | "agentNotReady";

/** `agents` may include pods on other nodes. */
export function findNodeBlocker(node: ClusterNode, agents: readonly Pod[]): NodeBlocker | undefined {
  if (!isNodeReady(node)) {
    return "notReady";
  }
  if (findMaintenance(node) !== undefined) {
    return "inMaintenance";
  }
  if (node.spec?.unschedulable === true) {
    return "cordoned";
  }
  if (node.metadata.labels?.[SCHEDULABLE_LABEL] !== "true") {
    return "notSchedulable";
  }
  const own = agents.filter((pod) => isOn(pod, node.metadata.name));
  if (own.some(isWorkingAgent)) {
    return undefined;
  }
  return own.length === 0 ? "agentMissing" : "agentNotReady";
}

const BLOCKER_MESSAGES: Readonly<Record<NodeBlocker, string>> = {
  notReady: "it is not Ready",
  inMaintenance: "it is in maintenance",
  cordoned: "it is cordoned",
  notSchedulable: `KubeVirt does not run VMs on it (label ${SCHEDULABLE_LABEL})`,
  agentMissing: "it has no ready Twinrun agent",
  agentNotReady: "it has no ready Twinrun agent",
};

function formatBlocker(node: ClusterNode, blocker: NodeBlocker | undefined): string | undefined {
  if (blocker !== undefined) {
    return BLOCKER_MESSAGES[blocker];
  }
  return readLinks(node).length === 0 ? "it has no InternalIP" : undefined;
}

/** During an agent replacement there are two pods, and the latest time counts. Without any pod the state is unknown. */
function findUnavailableSince(node: ClusterNode, agent: Pod | undefined, agents: readonly Pod[]): number | undefined {
  const ready = findCondition(node, "Ready");
  if (ready?.status !== "True") {
    return readTime(ready?.lastTransitionTime);
  }
  if (agent !== undefined) {
    return undefined;
  }
  const times = agents
    .filter((pod) => isOn(pod, node.metadata.name) && !isStarting(pod))
    .flatMap((pod) => findNotReadySince(pod) ?? []);
  return times.length === 0 ? undefined : Math.max(...times);
}

/** True for a new agent that waits for the previous one. It is not ready, but the previous agent still serves the node. */
const isStarting = ({ status }: Pod): boolean =>
  status?.containerStatuses?.some(({ started, state }) => started === false && state?.running !== undefined) === true;

/** A terminating pod stays Ready until its deletionTimestamp, which is initially in the future. */
function findNotReadySince(pod: Pod): number | undefined {
  const ready = findCondition(pod, "Ready");
  const since = ready?.status === "True" ? pod.metadata.deletionTimestamp : ready?.lastTransitionTime;
  return since === undefined || since === null ? undefined : readTime(since);
}

function readTime(text: string | null | undefined): number {
  const timeMs = Date.parse(text ?? "");
  return Number.isNaN(timeMs) ? 0 : timeMs;
}

export type NodeLink = { readonly name: string; readonly host: string };

/** The replication links of the node; the preferred link is the first. */
function readLinks(
  node: ClusterNode,
  internal: readonly NodeLink[] = listInternalLinks(node).slice(0, 1),
): readonly NodeLink[] {
  const declared = node.metadata.annotations?.[REPLICATION_LINKS_ANNOTATION] ?? "";
  const links = declared.split(",").flatMap((pair) => {
    const [name = "", host = ""] = pair.split("=").map((part) => part.trim());
    return name === "" || host === "" ? [] : [{ name, host }];
  });
  return links.length > 0 ? links : internal;
}

const UPLINKS_MAX = 8;

/** Reads the declared interfaces through which clients reach the node's guests. */
export function readUplinkAnnotation(node: ClusterNode | undefined): readonly string[] {
  const declared = node?.metadata.annotations?.[UPLINKS_ANNOTATION] ?? "";
  const names = declared.split(",").map((name) => name.trim());
  return names.filter((name) => name !== "").slice(0, UPLINKS_MAX);
}

const listInternalLinks = ({ status }: ClusterNode): readonly NodeLink[] =>
  (status?.addresses ?? []).flatMap(({ type, address }) =>
    type === "InternalIP" ? [{ name: "node", host: address }] : [],
  );

type LinkPair = readonly [readonly NodeLink[], readonly NodeLink[]];

/**
 * The link between the nodes' first InternalIPs. If their families differ, it is in one that both nodes have. The choice does not
 * depend on the order of the nodes.
 */
export function pairInternalLinks(first: ClusterNode, second: ClusterNode): LinkPair {
  const [ones, others] = [listInternalLinks(first), listInternalLinks(second)];
  const [family, otherFamily] = [ones, others].map(([link]) => findIpFamily(link?.host ?? ""));
  for (const common of family === otherFamily ? [] : ["IPv4", "IPv6"]) {
    const [one, other] = [ones, others].map((links) => links.find(({ host }) => findIpFamily(host) === common));
    if (one !== undefined && other !== undefined) {
      return [[one], [other]];
    }
  }
  return [ones.slice(0, 1), others.slice(0, 1)];
}

/** Links that both nodes have, in the order of the first; the nodes' own addresses when they share no other. */
export function pairLinks(first: ClusterNode, second: ClusterNode): LinkPair {
  const internal = pairInternalLinks(first, second);
  const [firstLinks, secondLinks] = [readLinks(first, internal[0]), readLinks(second, internal[1])];
  const shared = firstLinks.flatMap((link) => {
    const other = secondLinks.find(({ name }) => name === link.name);
    return other === undefined ? [] : [{ link, other }];
  });
  return shared.length > 0 ? [shared.map(({ link }) => link), shared.map(({ other }) => other)] : internal;
}
