/**
 * Node selection for a new guest or a replacement side.
 *
 * `prepareEligibility` decides which nodes may host a replica, for the operator and for the checks of `protect` and the console.
 * The choice is made once and stored in the GuestPair; later passes only validate it. The eligible nodes with the
 * fewest sides win, which spreads guests. Ties are broken by name, so the result is deterministic.
 */
import type { StalledReason } from "../../../api/conditions.ts";
import type { ClusterNode, Pod } from "../objects/cluster-objects.ts";
import { canHostStandby, chooseMachine, type MachineModel } from "../objects/common-machine.ts";
import { readMemorySize } from "../objects/guest-size.ts";
import { readReplicaNodeState } from "../objects/drain-taint.ts";
import type { NodeState } from "../objects/node-eligibility.ts";
import { findLabelMismatch, findUntoleratedTaint } from "../objects/node-rules.ts";
import { prepareTopologyCheck, type PlannedPod } from "../objects/pod-topology.ts";
import { findProbeBlocker } from "../objects/node-reports.ts";
import {
  canPair,
  findSite,
  hasLabels,
  type Labels,
  type PlacementRule,
  type Sites,
} from "../objects/placement-rule.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { MOVE_REMEDY } from "./volume-affinity.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";
import { asText } from "../../../lib/json-merge.ts";

export type SchedulingInput = {
  readonly instanceSpec: InstanceSpec;
  readonly nodes: readonly ClusterNode[];
  /** Without it, only the rules that depend on a node alone apply. */
  readonly pod?: PlannedPod | undefined;
};

export type PlacementInput = SchedulingInput & {
  readonly rule: PlacementRule;
  readonly agents: readonly Pod[];
  /** Number of sides on each node. */
  readonly load: ReadonlyMap<string, number>;
  /** Comes before other nodes that a selector matches. */
  readonly preferredNode?: string | undefined;
  /** Nodes isolated for this guest after repeated faults. */
  readonly isolated: ReadonlySet<string>;
  /** Nodes isolated for other guests. They are used only if named explicitly. */
  readonly isolatedForOthers: ReadonlySet<string>;
  /** The node of the guest, if it runs already; it is moved only if it has to be. */
  readonly current: string | undefined;
  /** Nodes that cannot access the guest's existing volumes, each with a message. */
  readonly unreachable: ReadonlyMap<string, string>;
  /** ProtectedVMs that no node may be shared with, by node. */
  readonly avoided: ReadonlyMap<string, string>;
  /** Nodes with saturated links, each with a message. */
  readonly saturatedLinks: ReadonlyMap<string, string>;
  /** Nodes at their replica limit, each with a message. */
  readonly fullNodes?: ReadonlyMap<string, string>;
  /** Restricts placement to the group's nodes, with the primary on `first`. */
  readonly group?: { readonly name: string; readonly nodes: readonly string[]; readonly first: string } | undefined;
};

export type Placement =
  | {
      readonly tag: "placed";
      readonly first: ClusterNode;
      readonly second: ClusterNode;
      readonly machine: MachineModel;
    }
  | { readonly tag: "stalled"; readonly reason: StalledReason; readonly message: string };

/** The input of a decision that knows of no other protected VMs, faults or volumes. */
export const NO_CONSTRAINTS: Omit<PlacementInput, keyof SchedulingInput | "rule" | "agents"> = {
  load: new Map(),
  isolated: new Set(),
  isolatedForOthers: new Set(),
  current: undefined,
  unreachable: new Map(),
  avoided: new Map(),
  saturatedLinks: new Map(),
};

/** Describes the first scheduling rule that a replica would break on `node`, with the other replica on `peer`. */
export function prepareRuleCheck({
  instanceSpec,
  nodes,
  pod,
}: SchedulingInput): (node: ClusterNode, peer?: ClusterNode) => string | undefined {
  const checkTopology = pod && prepareTopologyCheck(instanceSpec, pod, nodes);
  return (node, peer) =>
    findLabelMismatch(instanceSpec, node, pod?.kubevirt) ??
    findUntoleratedTaint(instanceSpec, node) ??
    findMemoryBlocker(node, instanceSpec) ??
    checkTopology?.(node, peer);
}

/** Describes why the named node cannot host a replica, with the other replica on `peer`. */
type Eligibility = (name: string, peer?: ClusterNode) => string | undefined;

/** The CPU is a matter of both nodes, and is checked when they are paired. */
export function prepareEligibility(input: PlacementInput): Eligibility {
  const checkRules = prepareRuleCheck(input);
  return (name, peer) => {
    const { node, blocker } = readReplicaNodeState(name, input, input.pod);
    return (
      blocker ??
      findProbeBlocker(name, input.agents) ??
      findIsolationBlocker(input, name) ??
      findAffinityBlocker(input, name) ??
      input.saturatedLinks.get(name) ??
      input.fullNodes?.get(name) ??
      (node && checkRules(node, peer))
    );
  };
}

/** Nodes that keep the VM's topology spread are preferred even where the scheduler would not insist; see PlannedPod. */
const spreadWidely = (input: PlacementInput): PlacementInput => ({
  ...input,
  pod: input.pod && { ...input.pod, spreadsWidely: true },
});

export function decidePlacement(input: PlacementInput): Placement {
  const preferred = decideNodes(spreadWidely(input));
  return preferred.tag === "placed" ? preferred : decideNodes(input);
}

function decideNodes(input: PlacementInput): Placement {
  const { rule } = input;
  if (rule.tag === "unknown") {
    return { tag: "stalled", ...describeMissingSitePair(rule.pair) };
  }
  if (rule.tag === "sites" && rule.latencyProblem !== undefined) {
    return { tag: "stalled", reason: "SitesTooFar", message: rule.latencyProblem };
  }
  const check = prepareEligibility(input);
  const candidates = listNames(input).map((name) => ({ name, node: findNode(input, name), blocker: check(name) }));
  const eligible = candidates.filter(({ blocker }) => blocker === undefined);
  const nodes = eligible.flatMap(({ node }) => (node === undefined ? [] : [node]));
  if (!nodes.some((one) => nodes.some((other) => one !== other && canPair(rule, one, other)))) {
    return { tag: "stalled", ...explainUnplaceable(input, candidates, eligible) };
  }
  return decidePair(input, nodes, check);
}

function explainUnplaceable(
  { rule, group, saturatedLinks }: PlacementInput,
  candidates: readonly Candidate[],
  eligible: readonly Candidate[],
): { readonly reason: StalledReason; readonly message: string } {
  const missing = formatMissingNodes(rule, candidates, eligible);
  if (candidates.some(({ name, blocker }) => blocker !== undefined && blocker === saturatedLinks.get(name))) {
    return { reason: "LinkFull", message: missing };
  }
  if (group === undefined) {
    return { reason: "NodesMissing", message: missing };
  }
  const message =
    `group ${group.name} is on ${group.nodes.join(" and ")}, and the VM must use those nodes: ${missing}; match its ` +
    "placement to the group's, or remove it from the group";
  return { reason: "GroupElsewhere", message };
}

export const describeMissingSitePair = (
  pair: string,
): { readonly reason: StalledReason; readonly message: string } => ({
  reason: "SplitSitePairNotFound",
  message: `there is no SplitSitePair ${pair}: create it, or reference another one in spec.placement.splitSitePairRef`,
});

/** Selects the first two nodes that may host the replicas together, preferring the guest's current node as primary. */
function decidePair(
  { rule, instanceSpec, current, group, unreachable }: PlacementInput,
  eligible: readonly ClusterNode[],
  check: Eligibility,
): Placement {
  const bootable = eligible.filter(({ metadata }) => !unreachable.has(metadata.name));
  if (bootable.length === 0) {
    return { tag: "stalled", reason: "StorageUnusable", message: formatUnreachable(unreachable, eligible) };
  }
  const own = bootable.find(({ metadata }) => metadata.name === (group?.first ?? current));
  const [differences, conflicts]: [string[], string[]] = [[], []];
  const primaryCandidates = own === undefined ? bootable : [own];
  for (const [index, first] of primaryCandidates.entries()) {
    const tried = primaryCandidates.slice(0, index + 1);
    for (const second of eligible.filter((other) => !tried.includes(other) && canPair(rule, first, other))) {
      const conflict = check(second.metadata.name, first);
      const choice = chooseMachine(instanceSpec, first, second);
      if (choice.tag === "none") {
        differences.push(choice.message);
      } else if (conflict === undefined) {
        return { tag: "placed", first, second, machine: choice.machine };
      } else {
        conflicts.push(`${second.metadata.name}: ${conflict}`);
      }
    }
  }
  return explainUnpaired(differences, conflicts);
}

function explainUnpaired(differences: readonly string[], conflicts: readonly string[]): Placement {
  const details = [...new Set([...conflicts, ...differences])].slice(0, 3).join("; ");
  if (conflicts.length > 0) {
    const message = `${details}: both replicas follow the VM's scheduling rules, so choose other nodes or change the rule`;
    return { tag: "stalled", reason: "NodesMissing", message };
  }
  const remedy = "choose similar nodes, or set an older CPU model or machine type in the VM's spec";
  return { tag: "stalled", reason: "NodesDiffer", message: `${details}: ${remedy}` };
}

function formatUnreachable(unreachable: ReadonlyMap<string, string>, eligible: readonly ClusterNode[]): string {
  const message = new Set(eligible.flatMap(({ metadata }) => unreachable.get(metadata.name) ?? []));
  const names = eligible.map(({ metadata }) => metadata.name).join(" or ");
  return `${[...message].join("; ")}, and the VM cannot be started on ${names}: ${MOVE_REMEDY}`;
}

type ReplacedSides = { readonly lost: string; readonly survivor: string };

/** Finds a node for a lost side; the other side stays on its node. */
export function decideReplacement(
  input: PlacementInput,
  sides: ReplacedSides,
  machine: MachineModel,
  excluded: readonly string[] = [],
): ClusterNode | undefined {
  const find = (each: PlacementInput): ClusterNode | undefined =>
    listReplacements(each, sides, machine).find(
      ({ name, blocker }) => blocker === undefined && !excluded.includes(name),
    )?.node;
  return find(spreadWidely(input)) ?? find(input);
}

/** Explains why {@link decideReplacement} finds no node; empty if the placement names no other. */
export const formatRejectedReplacements = (
  input: PlacementInput,
  sides: ReplacedSides,
  machine: MachineModel,
): string => formatBlockers(listReplacements(input, sides, machine));

function listReplacements(
  input: PlacementInput,
  { lost, survivor }: ReplacedSides,
  machine: MachineModel,
): readonly Candidate[] {
  const { rule, instanceSpec } = input;
  const [check, peer] = [prepareEligibility(input), findNode(input, survivor)];
  const findCpuBlocker = (node: ClusterNode | undefined): string | undefined =>
    node === undefined || canHostStandby(node, peer, instanceSpec, machine)
      ? undefined
      : "it cannot provide the VM's CPU or machine type";
  return listNames(input)
    .filter((name) => name !== lost && name !== survivor)
    .map((name) => ({ name, node: findNode(input, name) }))
    .filter(({ node }) => (peer === undefined || node === undefined ? rule.tag !== "sites" : canPair(rule, peer, node)))
    .map(({ name, node }) => ({ name, node, blocker: check(name, peer) ?? findCpuBlocker(node) }));
}

type Candidate = Pick<NodeState, "name" | "node" | "blocker">;

const findNode = ({ nodes }: PlacementInput, name: string): ClusterNode | undefined =>
  nodes.find(({ metadata }) => metadata.name === name);

function findAffinityBlocker({ avoided, group }: PlacementInput, name: string): string | undefined {
  const other = avoided.get(name);
  if (other !== undefined) {
    return `it hosts ${other}, which must not share a node with this VM (placement.apartFrom)`;
  }
  return group?.nodes.includes(name) === false ? `group ${group.name} is not there` : undefined;
}

/** If the user names the two nodes, faults that they had with other guests do not count. */
function findIsolationBlocker({ rule, isolated, isolatedForOthers }: PlacementInput, name: string): string | undefined {
  const isIsolated = isolated.has(name) || (rule.tag !== "nodes" && isolatedForOthers.has(name));
  return isIsolated ? "it is isolated after repeated faults (kubectl twinrun faults -A)" : undefined;
}

function listNames({ rule, nodes, load, preferredNode }: PlacementInput): readonly string[] {
  const rank = (name: string): number => (name === preferredNode ? -1 : (load.get(name) ?? 0));
  const list = (matches: (node: ClusterNode) => boolean): readonly string[] =>
    nodes
      .filter(matches)
      .map(({ metadata }) => metadata.name)
      .sort((left, right) => rank(left) - rank(right) || left.localeCompare(right));
  switch (rule.tag) {
    case "nodes":
      return rule.names;
    case "labels":
      return list((node) => hasLabels(node, rule.nodeSelector));
    case "sites":
      // The sites keep their order, because the guest starts in the first one.
      return rule.sites.flatMap((site) => list((node) => findSite(node, rule.sites) === site));
    case "unknown":
      return [];
  }
}

/** Checks only allocatable memory. Current free capacity is left to the scheduler. */
function findMemoryBlocker(node: ClusterNode, instanceSpec: InstanceSpec): string | undefined {
  const needed = readMemorySize(instanceSpec) ?? "";
  // Kubernetes counts huge pages apart from a node's other memory.
  const pageSize = asText(instanceSpec.domain?.memory?.hugepages?.pageSize);
  const resource = pageSize === undefined ? "memory" : `hugepages-${pageSize}`;
  const allocatable = node.status?.allocatable?.[resource] ?? "";
  const isInsufficient = (parseQuantity(needed) ?? 0) > (parseQuantity(allocatable) ?? Infinity);
  return isInsufficient ? `its ${allocatable} of ${resource} are less than the VM's ${needed}` : undefined;
}

function formatBlockers(candidates: readonly Candidate[]): string {
  const blockers = candidates.flatMap(({ name, blocker }) => (blocker === undefined ? [] : [`${name}: ${blocker}`]));
  return (blockers.length > 4 ? [...blockers.slice(0, 4), `and ${blockers.length - 4} more`] : blockers).join("; ");
}

function formatMissingNodes(
  rule: PlacementRule,
  candidates: readonly Candidate[],
  eligible: readonly Candidate[],
): string {
  const details = formatBlockers(candidates) || "label more nodes";
  switch (rule.tag) {
    case "nodes":
      return `the VM needs both of its nodes: ${details}`;
    case "labels":
      return `${eligible.length} of the nodes with ${formatLabels(rule.nodeSelector)} can host a replica, but two are needed: ${details}`;
    case "sites":
      return `no node of ${formatEmptySites(rule.sites, eligible)} can host a replica: ${details}`;
    case "unknown":
      return describeMissingSitePair(rule.pair).message;
  }
}

const formatLabels = (labels: Labels): string =>
  Object.entries(labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");

const formatEmptySites = (sites: Sites, eligible: readonly Candidate[]): string =>
  sites
    .filter((site) => !eligible.some(({ node }) => node !== undefined && findSite(node, sites) === site))
    .map(({ name, nodeSelector }) => `site ${name} (${formatLabels(nodeSelector)})`)
    .join(" and of ");
