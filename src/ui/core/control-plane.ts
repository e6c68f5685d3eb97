/** The Kubernetes control plane as the nodes' role labels show it, and the nodes without which it stops. */
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";

const hasRole = ({ metadata: { labels = {} } }: Node, ...roles: readonly string[]): boolean =>
  roles.some((role) => `node-role.kubernetes.io/${role}` in labels);

export const isControlPlane = (node: Node): boolean => hasRole(node, "control-plane", "master");

/** k3s and RKE2 report a member that is unhealthy, or still catches up, on a node that is Ready. */
const isVoting = (node: Node): boolean =>
  isNodeReady(node) &&
  node.status?.conditions?.some(({ type, status }) => type === "EtcdIsVoter" && status !== "True") !== true;

export const formatNodeNames = (nodes: readonly Node[]): string =>
  nodes.map(({ metadata }) => metadata.name).join(", ");

export type ControlPlaneView = {
  /** The nodes with an API server. There are none if the control plane runs outside the cluster. */
  readonly servers: readonly Node[];
  /** The nodes with an API server or an etcd member that does not work. */
  readonly failed: readonly Node[];
  readonly layout: string;
  /** Whether it would stop without this node, even if all others worked. */
  readonly needsByDesign: (node: Node) => boolean;
  readonly needsNow: (node: Node) => boolean;
};

export function viewControlPlane(nodes: readonly Node[]): ControlPlaneView {
  const servers = nodes.filter(isControlPlane);
  // kubeadm and OpenShift have no label for etcd, and run a member beside each API server.
  const isLabeled = nodes.some((node) => hasRole(node, "etcd"));
  const members = nodes.filter((node) => hasRole(node, "etcd", "arbiter") || (!isLabeled && isControlPlane(node)));
  const involved = nodes.filter((node) => servers.includes(node) || members.includes(node));
  const needs = (lost: Node, works: (node: Node) => boolean, votes: (node: Node) => boolean): boolean => {
    const isOther = ({ metadata }: Node): boolean => metadata.name !== lost.metadata.name;
    const hasMajority = 2 * members.filter(isOther).filter(votes).length > members.length;
    return servers.length > 0 && !involved.every(isOther) && !(hasMajority && servers.filter(isOther).some(works));
  };
  const isAnyNode = (): boolean => true;
  return {
    servers,
    failed: involved.filter((node) => !isVoting(node)),
    layout: `API servers on ${formatNodeNames(servers)}; etcd ${isLabeled ? "" : "presumably "}on ${formatNodeNames(members)}`,
    needsByDesign: (node) => needs(node, isAnyNode, isAnyNode),
    needsNow: (node) => needs(node, isNodeReady, isVoting),
  };
}
