/**
 * Operator spread planner: finds a spare operator that shares the leader's node although another node could run it.
 *
 * While a server is away, its operator is recreated on the other one, and Kubernetes never moves it back. The next failure would
 * take both. Required anti-affinity would leave the spare Pending instead, so that no upgrade or rollout finishes on one server.
 */
import {
  type ClusterNode,
  findCondition,
  isTerminating,
  type Pod,
} from "../../cluster/core/objects/cluster-objects.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import { findLabelMismatch, findUntoleratedTaint, STATE_TAINTS } from "../../cluster/core/objects/node-rules.ts";
import type { InstanceSpec } from "../../api/kube-types.ts";

/** A pod as the API server lists it. Its scheduling rules have the same names as a VMI's. */
type ListedPod = Pod & { readonly spec?: InstanceSpec | undefined; readonly status?: { readonly phase?: string } };

const CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane";

/** The taints of a node that was away outlast its condition Ready by some seconds. */
const isAvailable = (node: ClusterNode): boolean =>
  isNodeReady(node) &&
  node.spec?.unschedulable !== true &&
  !(node.spec?.taints ?? []).some(({ key }) => STATE_TAINTS.includes(key));

/** A text that changes when a node comes or goes, also by a short reboot. */
export const identifyAvailableNodes = (nodes: readonly ClusterNode[]): string =>
  nodes
    .filter(isAvailable)
    .map((node) => `${node.metadata.name} ${findCondition(node, "Ready")?.lastTransitionTime ?? ""}`)
    .toSorted()
    .join();

/** Returns the pod to evict. `leader` is the name of the leader's pod. */
export function chooseSpareToMove(
  pods: readonly ListedPod[],
  nodes: readonly ClusterNode[],
  leader: string,
): string | undefined {
  const live = pods.filter((pod) => !isTerminating(pod) && !["Succeeded", "Failed"].includes(pod.status?.phase ?? ""));
  const own = live.find(({ metadata }) => metadata.name === leader);
  const spare = live.find((pod) => pod !== own);
  if (own === undefined || spare === undefined || !live.every((pod) => isSettledBeside(pod, own))) {
    return undefined;
  }
  const home = nodes.find(({ metadata }) => metadata.name === own.spec?.nodeName);
  // The operator's token can read Secrets, so it stays on the control plane. With only one such node, it needs that node anyway.
  const others = nodes.filter((node) => node !== home && (isControlPlane(node) || !isControlPlane(home)));
  return others.some((node) => canRun(node, spare)) ? spare.metadata.name : undefined;
}

const readRevision = ({ metadata }: Pod): string | undefined => metadata.labels?.["pod-template-hash"];

const isSettledBeside = (pod: Pod, leader: Pod): boolean =>
  pod.spec?.nodeName === leader.spec?.nodeName &&
  findCondition(pod, "Ready")?.status === "True" &&
  readRevision(pod) === readRevision(leader);

const isControlPlane = (node: ClusterNode | undefined): boolean => CONTROL_PLANE_LABEL in { ...node?.metadata.labels };

const canRun = (node: ClusterNode, { spec = {} }: ListedPod): boolean =>
  isAvailable(node) && (findUntoleratedTaint(spec, node) ?? findLabelMismatch(spec, node, undefined)) === undefined;
