/** Doctor's check of the Kubernetes control plane: whether it survives the loss of each node, judged by the nodes' roles. */
import { isNodeReady } from "../../../cluster/core/objects/node-eligibility.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { hasRole, isControlPlane } from "../../core/node-roles.ts";
import { type Finding, note, ok, warning } from "./findings.ts";

const CHECK = "ControlPlane";
const IMPACT = "running VMs would continue, but none could start";

/** k3s and RKE2 report a member that is unhealthy, or still catches up, on a node that is Ready. */
const isVoting = (node: Node): boolean =>
  isNodeReady(node) &&
  node.status?.conditions?.some(({ type, status }) => type === "EtcdIsVoter" && status !== "True") !== true;

const formatNames = (nodes: readonly Node[]): string => nodes.map(({ metadata }) => metadata.name).join(", ");

export function checkControlPlane(nodes: readonly Node[]): Finding {
  const servers = nodes.filter(isControlPlane);
  if (servers.length === 0) {
    return ok(CHECK, "no node has the control plane role, so the control plane runs outside the cluster");
  }
  // kubeadm and OpenShift have no label for etcd, and run a member beside each API server.
  const isLabeled = nodes.some((node) => hasRole(node, "etcd"));
  const members = nodes.filter((node) => hasRole(node, "etcd", "arbiter") || (!isLabeled && isControlPlane(node)));
  const layout = `API servers on ${formatNames(servers)}; etcd ${isLabeled ? "" : "presumably "}on ${formatNames(members)}`;
  const involved = nodes.filter((node) => servers.includes(node) || members.includes(node));
  const listVital = (works: (node: Node) => boolean, votes: (node: Node) => boolean): readonly Node[] =>
    involved.filter(
      (lost) =>
        !servers.some((node) => node !== lost && works(node)) ||
        2 * members.filter((node) => node !== lost && votes(node)).length <= members.length,
    );
  const isAnyNode = (): boolean => true;
  const vitalByDesign = listVital(isAnyNode, isAnyNode);
  if (vitalByDesign.length > 0) {
    return warning(
      CHECK,
      `the control plane does not survive the loss of ${formatAlternatives(vitalByDesign)} (${layout}): ${IMPACT}`,
      "run two API servers and three etcd members (docs/guides/two-servers.md), " +
        "or back up the control plane to another host (docs/guides/rebuild-control-plane.md)",
    );
  }
  const vitalNow = listVital(isNodeReady, isVoting);
  const failed = involved.filter((node) => !isVoting(node));
  return vitalNow.length === 0
    ? note(CHECK, `the control plane survives the loss of any one node (${layout})`)
    : warning(
        CHECK,
        `without ${formatNames(failed)}, the control plane does not survive the loss of ${formatAlternatives(vitalNow)}: ${IMPACT}`,
        `repair or replace ${formatNames(failed)} before you reboot another node`,
      );
}

const formatAlternatives = (nodes: readonly Node[]): string => nodes.map(({ metadata }) => metadata.name).join(" or ");
