/** Doctor's checks of nodes. */
import { LINK_CAPACITY_ANNOTATION, REPLICATION_LINKS_ANNOTATION } from "../../../api/requests.ts";
import { readLinkCapacity } from "../../../cluster/core/objects/link-capacity.ts";
import { findNodeBlocker, pairLinks } from "../../../cluster/core/objects/node-eligibility.ts";
import { findNodeReport, findProbeBlocker } from "../../../cluster/core/objects/node-reports.ts";
import { present } from "../../../lib/assert.ts";
import { type ClusterFacts, isVersioned, listNodeCapabilities } from "./facts.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { failure, type Finding, type FindingGroup, note, ok, warning } from "./findings.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import { valueOr } from "../../../lib/known.ts";
import { findIpFamily } from "../../../lib/ip-address.ts";
import { checkKubelet, type KubeletFacts } from "./kubelet-checks.ts";
import { ATTACH_REMEDY, checkNodeReport } from "./probe-checks.ts";
import { isOlder } from "./versions.ts";

export type NodeIneligibility = { readonly why: string; readonly remedy: string };

/** Returns why a node cannot host a replica now, with the remedy. The operator uses the same rules. */
export function findNodeIneligibility(node: Node, pods: readonly PodView[]): NodeIneligibility | undefined {
  const { name } = node.metadata;
  const agents = pods.filter((pod) => componentOf(pod) === "agent");
  const blocker = findNodeBlocker(node, agents);
  switch (blocker) {
    case undefined:
      return findProbeIneligibility(name, agents);
    case "notReady":
      return { why: `${name} is not Ready`, remedy: `find out why: kubectl describe node ${name}` };
    case "inMaintenance":
      return { why: `${name} is in maintenance`, remedy: `kubectl twinrun maintenance ${name} end` };
    case "cordoned":
      return { why: `${name} is cordoned`, remedy: `kubectl uncordon ${name}` };
    case "notSchedulable": {
      const remedy = `check its virt-handler: kubectl get pods -A -l kubevirt.io=virt-handler --field-selector spec.nodeName=${name}`;
      return { why: `KubeVirt starts no VM on ${name} (kubevirt.io/schedulable is not true)`, remedy };
    }
    case "agentMissing": {
      const remedy = "check that the agents' DaemonSet tolerates its taints and selects it";
      return { why: `no agent is on ${name}`, remedy };
    }
    case "agentNotReady":
      return { why: `the agent on ${name} is not Ready`, remedy: `kubectl logs ${locateAgent(name, agents)}` };
  }
}

function findProbeIneligibility(node: string, agents: readonly PodView[]): NodeIneligibility | undefined {
  const blocker = findProbeBlocker(node, agents);
  return blocker === undefined ? undefined : { why: `${node}: ${blocker}`, remedy: ATTACH_REMEDY };
}

function locateAgent(node: string, agents: readonly PodView[]): string {
  const { metadata } = present(
    agents.find((pod) => isAgentOn(pod, node)),
    "the agent that is not ready",
  );
  return `-n ${metadata.namespace ?? ""} ${metadata.name}`;
}

const isAgentOn = (pod: PodView, node: string): boolean => componentOf(pod) === "agent" && pod.spec?.nodeName === node;

export function listEligibleNodes({ nodes, pods }: ClusterFacts): readonly Node[] {
  return valueOr(nodes, []).filter((node) => findNodeIneligibility(node, valueOr(pods, [])) === undefined);
}

export const isNotInstalled = ({ workloads }: ClusterFacts): boolean =>
  workloads.tag === "known" && workloads.value.every((each) => componentOf(each) === undefined);

/** Lists the nodes that run KubeVirt or an agent. */
export const listCheckedNodes = ({ nodes, pods }: ClusterFacts): readonly Node[] =>
  valueOr(nodes, []).filter(
    ({ metadata }) =>
      metadata.labels?.["kubevirt.io/schedulable"] !== undefined ||
      valueOr(pods, []).some((pod) => isAgentOn(pod, metadata.name)),
  );

export function checkNodes(facts: ClusterFacts, kubelets?: ReadonlyMap<string, KubeletFacts>): readonly FindingGroup[] {
  const pods = valueOr(facts.pods, []);
  const concerned = listCheckedNodes(facts);
  const [kubevirt] = valueOr(facts.kubevirts, []);
  const hasMachineLabels = !isOlder(kubevirt?.status?.observedKubeVirtVersion ?? "", 1, 6);
  return concerned.map((node) => ({
    subject: `Node ${node.metadata.name}`,
    findings: [
      ...checkNode(node, pods, isNotInstalled(facts)),
      ...checkLinkFamilies(node, concerned),
      checkCapabilities(node, hasMachineLabels),
      ...checkKubelet(kubelets?.get(node.metadata.name)),
    ],
  }));
}

function checkNode(node: Node, pods: readonly PodView[], isBeforeInstallation: boolean): readonly Finding[] {
  const links = [checkLinks(node), ...checkLinkCapacity(node)];
  if (isBeforeInstallation && findNodeBlocker(node, []) === "agentMissing") {
    return links;
  }
  const ineligibility = findNodeIneligibility(node, pods);
  const eligibility =
    ineligibility === undefined
      ? ok("NodeFit", "Ready, schedulable, and its agent is Ready")
      : warning("NodeFit", `cannot host a replica: ${ineligibility.why}`, ineligibility.remedy);
  const agents = pods.filter((pod) => isAgentOn(pod, node.metadata.name));
  const probed = agents.length === 0 ? [] : checkNodeReport(findNodeReport(node.metadata.name, agents));
  return [eligibility, ...probed, ...links];
}

function checkLinks({ metadata, status }: Node): Finding {
  const annotation = metadata.annotations?.[REPLICATION_LINKS_ANNOTATION];
  const address = status?.addresses?.find(({ type }) => type === "InternalIP")?.address;
  const example = `${REPLICATION_LINKS_ANNOTATION}=ring=ADDRESS,lan=ADDRESS`;
  const advise = (message: string): Finding =>
    failure("ReplicationLinks", message, `kubectl annotate node ${metadata.name} --overwrite ${example}`);
  if (annotation !== undefined) {
    const hosts = annotation
      .split(",")
      .map((link) => /^[a-z0-9](?:[-a-z0-9.]*[a-z0-9])?=(\S+)$/.exec(link.trim())?.[1] ?? "");
    const hint = hosts.includes("") ? "" : "; an address has no brackets, port or prefix length, and is not link-local";
    return hosts.every(isLinkHost)
      ? ok("ReplicationLinks", annotation)
      : advise(
          `the annotation ${REPLICATION_LINKS_ANNOTATION} is "${annotation}", which is not NAME=ADDRESS,...${hint}`,
        );
  }
  return address === undefined
    ? advise("it has neither an InternalIP nor the annotation that names its links")
    : note(
        "ReplicationLinks",
        `one link, over the node's own address ${address}; a second one would survive a cut cable`,
      );
}

/** A name or an IP address. A link-local IPv6 address can be bound only with a zone. */
const isLinkHost = (host: string): boolean =>
  /^([-\w.]+|fe80:[0-9a-f:]+%[-\w.]+)$/i.test(host) || (findIpFamily(host) !== undefined && !/^fe80:/i.test(host));

/** Reports the first link whose two ends have different IP families. */
function checkLinkFamilies(node: Node, nodes: readonly Node[]): readonly Finding[] {
  for (const other of nodes) {
    const [ownLinks, otherLinks] = pairLinks(node, other);
    for (const [index, { name, host }] of ownLinks.entries()) {
      const [own, remote] = [host, otherLinks[index]?.host ?? ""].map(findIpFamily);
      if (own !== undefined && remote !== undefined && own !== remote) {
        const message = `link ${name} has ${own} here and ${remote} on ${other.metadata.name}, so it cannot connect`;
        const remedy = `give both nodes addresses of one family in the annotation ${REPLICATION_LINKS_ANNOTATION}`;
        return [failure("ReplicationLinks", message, remedy)];
      }
    }
  }
  return [];
}

/** A non-numeric annotation counts as missing. */
function checkLinkCapacity(node: Node): readonly Finding[] {
  const declared = node.metadata.annotations?.[LINK_CAPACITY_ANNOTATION];
  if (declared === undefined) {
    return [];
  }
  return readLinkCapacity(node) !== undefined
    ? [ok("LinkCapacity", `its replication links carry ${declared} MiB/s, of which every VM has its share`)]
    : [
        warning(
          "LinkCapacity",
          `the annotation ${LINK_CAPACITY_ANNOTATION} is "${declared}", which is not a number of MiB/s: no VM is limited to a share`,
          `declare what its links carry: kubectl annotate node ${node.metadata.name} --overwrite ${LINK_CAPACITY_ANNOTATION}=MIB_PER_SECOND`,
        ),
      ];
}

/** KubeVirt labels nodes with machine types since 1.6. */
function checkCapabilities(node: Node, hasMachineLabels: boolean): Finding {
  const machineTypes = listNodeCapabilities(node, "machine").filter(isVersioned);
  const models = listNodeCapabilities(node, "model");
  return (machineTypes.length > 0 || !hasMachineLabels) && models.length > 0
    ? ok("NodeLabels", `${machineTypes.length} machine types, ${models.length} CPU models`)
    : warning(
        "NodeLabels",
        `KubeVirt names ${machineTypes.length} versioned machine types and ${models.length} CPU models of it; a VM needs one of each in common with the other node`,
        "wait for virt-handler's node labeller, and check its log (without KVM: developerConfiguration.useEmulation)",
      );
}
