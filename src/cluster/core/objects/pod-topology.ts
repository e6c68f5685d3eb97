/**
 * Scheduling rules that depend on other pods, as kube-scheduler evaluates them: required pod affinity and anti-affinity,
 * and topology spread constraints. Both replicas have the VM's labels and rules, so each is such a pod for the other.
 */
import { isJson, asObjects, asStrings, asText } from "../../../lib/json-merge.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import { findLabelMismatch, findUntoleratedTaint, REQUIRED_RULES } from "./node-rules.ts";
import type { KubeVirt } from "./object-views.ts";
import type { Labels } from "./placement-rule.ts";
import { formatSelector, matchesLabelSelector } from "./selectors.ts";
import type { PodAffinityTerm, InstanceSpec, SpreadConstraint } from "../../../api/kube-types.ts";

/** A pod that holds a node. */
export type ScheduledPod = {
  readonly namespace: string;
  readonly name: string;
  readonly labels: Labels;
  readonly node: string;
  readonly isTerminating: boolean;
  /** Its required terms, which also keep later pods away. */
  readonly antiAffinity: readonly PodAffinityTerm[];
};

/** Pods in other phases do not count for the scheduler. */
export const SCHEDULED_PODS = "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed";

/** What decides on a pod's node, besides the nodes. Rules that need an unknown part are left to the scheduler. */
export type SchedulingFacts = {
  readonly kubevirt?: KubeVirt | undefined;
  readonly pods?: readonly ScheduledPod[] | undefined;
  readonly findNamespaceLabels?: ((name: string) => Labels | undefined) | undefined;
  readonly isNamespaceTerminating?: ((name: string) => boolean) | undefined;
};

/** The pod of a replica. `pods` has none of the VM's own that would make way for it. */
export type PlannedPod = SchedulingFacts & {
  readonly namespace: string;
  readonly labels: Labels;
  /**
   * A replica's pod selects one hostname, so by default the scheduler spreads it over that node alone. If this is set,
   * all nodes that the VM allows count, as they did before its protection.
   */
  readonly spreadsWidely?: boolean;
};

type Subject = Pick<ScheduledPod, "namespace" | "labels">;
type Neighbour = Subject & {
  readonly description: string;
  readonly node: ClusterNode;
  readonly isTerminating?: boolean;
};

/** Describes the first rule that a replica would break on `node`, with the other replica on `peer`. */
export type TopologyCheck = (node: ClusterNode, peer: ClusterNode | undefined) => string | undefined;

export const listAntiAffinityTerms = (spec: InstanceSpec): readonly PodAffinityTerm[] =>
  asObjects(spec.affinity?.podAntiAffinity?.[REQUIRED_RULES]);

/** Selects the pods that matter once, because a cluster has many and the check is made for every pair of nodes. */
export function prepareTopologyCheck(
  spec: InstanceSpec,
  pod: PlannedPod,
  nodes: readonly ClusterNode[],
): TopologyCheck {
  const byName = new Map(nodes.map((node) => [node.metadata.name, node]));
  const locate = ({ node: name, ...other }: ScheduledPod): readonly Neighbour[] => {
    const node = byName.get(name);
    return node === undefined ? [] : [{ ...other, node, description: `pod ${other.namespace}/${other.name}` }];
  };
  const select = (terms: readonly PodAffinityTerm[]): Selection => {
    const matches = (other: Subject): boolean => terms.every((term) => selects(pod, term, other, pod) === true);
    const others = (pod.pods ?? []).filter(matches).flatMap(locate);
    const isSelf = matches(pod);
    const { namespace, labels } = pod;
    return {
      isSelf,
      list: (peer) =>
        isSelf && peer ? [{ namespace, labels, node: peer, description: "its other replica" }, ...others] : others,
    };
  };
  const context = { spec, pod, nodes, select };
  const checks = [
    ...listAntiAffinityTerms(spec).map((term) => checkAntiAffinity(term, context)),
    ...(pod.pods ?? []).flatMap((other) => listRepulsions(other, pod, byName.get(other.node))),
    ...checkAffinity(context),
    ...asObjects(spec.topologySpreadConstraints)
      .filter((constraint) => constraint.whenUnsatisfiable === "DoNotSchedule")
      .map((constraint) => checkSpread(constraint, context)),
  ];
  return (node, peer) => checks.reduce<string | undefined>((found, check) => found ?? check(node, peer), undefined);
}

type Selection = { readonly isSelf: boolean; readonly list: (peer: ClusterNode | undefined) => readonly Neighbour[] };
type Context = {
  readonly spec: InstanceSpec;
  readonly pod: PlannedPod;
  readonly nodes: readonly ClusterNode[];
  /** Selects the pods that match all terms. */
  readonly select: (terms: readonly PodAffinityTerm[]) => Selection;
};

/** Whether a term of `owner` selects `target`; undefined if that depends on labels of a namespace that are unknown. */
function selects(owner: Subject, term: PodAffinityTerm, target: Subject, facts: SchedulingFacts): boolean | undefined {
  const isEqual = (key: string): boolean => target.labels[key] === owner.labels[key];
  const listKeys = (field: "matchLabelKeys" | "mismatchLabelKeys"): readonly string[] =>
    asStrings(term[field]).filter((key) => key in owner.labels);
  const hasLabels =
    matchesLabelSelector(target.labels, term.labelSelector) &&
    listKeys("matchLabelKeys").every(isEqual) &&
    !listKeys("mismatchLabelKeys").some(isEqual);
  return hasLabels && includesNamespace(owner, term, target.namespace, facts);
}

function includesNamespace(
  owner: Subject,
  term: PodAffinityTerm,
  name: string,
  facts: SchedulingFacts,
): boolean | undefined {
  const [named, selector] = [asStrings(term.namespaces), term.namespaceSelector];
  if (!isJson(selector)) {
    return named.length === 0 ? name === owner.namespace : named.includes(name);
  }
  if (named.includes(name) || Object.keys(selector).length === 0) {
    return true;
  }
  const labels = facts.findNamespaceLabels?.(name);
  return labels && matchesLabelSelector(labels, selector);
}

const keyOf = (term: PodAffinityTerm): string => asText(term.topologyKey) ?? "";
const domainOf = ({ metadata }: ClusterNode, term: PodAffinityTerm): string | undefined =>
  metadata.labels?.[keyOf(term)];
const formatDomain = (node: ClusterNode, term: PodAffinityTerm): string =>
  `${keyOf(term)}=${domainOf(node, term) ?? ""}`;
const formatTerm = (term: PodAffinityTerm): string => `${formatSelector(term.labelSelector)} by ${keyOf(term)}`;

const sharesDomain = (one: ClusterNode, other: ClusterNode, term: PodAffinityTerm): boolean =>
  domainOf(one, term) !== undefined && domainOf(one, term) === domainOf(other, term);

function checkAntiAffinity(term: PodAffinityTerm, { select }: Context): TopologyCheck {
  const { list } = select([term]);
  return (node, peer) => {
    const near = list(peer).find((other) => sharesDomain(node, other.node, term));
    return (
      near &&
      `the VM's pod anti-affinity (${formatTerm(term)}) excludes ${formatDomain(node, term)}, because of ` +
        `${near.description} on ${near.node.metadata.name}`
    );
  };
}

function listRepulsions(other: ScheduledPod, pod: PlannedPod, at: ClusterNode | undefined): readonly TopologyCheck[] {
  return other.antiAffinity
    .filter((term) => selects(other, term, pod, pod) === true)
    .map(
      (term) => (node) =>
        at !== undefined && sharesDomain(node, at, term)
          ? `the pod anti-affinity of pod ${other.namespace}/${other.name} (${formatTerm(term)}) keeps the VM out of ${formatDomain(node, term)}`
          : undefined,
    );
}

/** The first pod of a series that selects itself may go to any domain. */
function checkAffinity({ spec, pod, select }: Context): readonly TopologyCheck[] {
  const terms = asObjects(spec.affinity?.podAffinity?.[REQUIRED_RULES]);
  const isKnown = pod.pods?.every((other) => terms.every((term) => selects(pod, term, other, pod) !== undefined));
  return terms.map((term) => {
    const { isSelf, list } = select(terms);
    return (node, peer) => {
      const partners = list(peer).filter((other) => terms.some((each) => domainOf(other.node, each) !== undefined));
      const isMet = partners.length === 0 ? isSelf : partners.some((other) => sharesDomain(node, other.node, term));
      if (domainOf(node, term) === undefined) {
        return `it lacks the label ${keyOf(term)} of the VM's pod affinity`;
      }
      return isMet || isKnown !== true
        ? undefined
        : `the VM's pod affinity (${formatTerm(term)}) selects no pod in ${formatDomain(node, term)}`;
    };
  });
}

function checkSpread(constraint: SpreadConstraint, context: Context): TopologyCheck {
  const { spec, pod, nodes, select } = context;
  const { isSelf, list } = select([constraint]);
  const read = (field: "minDomains" | "maxSkew"): number => Number(constraint[field] ?? 1);
  const ignoresAffinity = constraint.nodeAffinityPolicy === "Ignore";
  const allowed = nodes.filter(
    (node) =>
      domainOf(node, constraint) !== undefined &&
      (ignoresAffinity || findLabelMismatch(spec, node, pod.kubevirt) === undefined) &&
      (constraint.nodeTaintsPolicy !== "Honor" || findUntoleratedTaint(spec, node) === undefined),
  );
  return (node, peer) => {
    if (domainOf(node, constraint) === undefined) {
      return `it lacks the label ${keyOf(constraint)} of the VM's topologySpreadConstraints`;
    }
    const counted = ignoresAffinity || pod.spreadsWidely === true ? allowed : [node];
    const counts = countByDomain(constraint, counted, list(peer));
    const least = counts.size < read("minDomains") ? 0 : Math.min(...counts.values());
    const skew = (counts.get(domainOf(node, constraint)) ?? 0) + Number(isSelf) - least;
    return skew <= read("maxSkew") || pod.pods === undefined
      ? undefined
      : `a replica in ${formatDomain(node, constraint)} would exceed maxSkew ${read("maxSkew")} of the VM's ` +
          `topologySpreadConstraints (${formatTerm(constraint)})`;
  };
}

function countByDomain(
  constraint: SpreadConstraint,
  nodes: readonly ClusterNode[],
  pods: readonly Neighbour[],
): ReadonlyMap<string | undefined, number> {
  const names = new Set(nodes.map(({ metadata }) => metadata.name));
  const counts = new Map(nodes.map((node) => [domainOf(node, constraint), 0]));
  for (const { node } of pods.filter((each) => each.isTerminating !== true && names.has(each.node.metadata.name))) {
    const domain = domainOf(node, constraint);
    counts.set(domain, (counts.get(domain) ?? 0) + 1);
  }
  return counts;
}
