/**
 * Node selection for a new guest or a replacement side.
 *
 * The choice is made once and stored in the GuestPair; later passes only validate it. The eligible nodes with the
 * fewest sides win, which spreads guests. Ties are broken by name, so the result is deterministic.
 */
import type { StalledReason } from "../../../api/conditions.ts";
import { type Json, readText } from "../../../lib/json-merge.ts";
import type { ClusterNode, Pod } from "../objects/cluster-objects.ts";
import { canHostStandby, chooseMachine, type MachineModel } from "../objects/common-machine.ts";
import { readMemorySize } from "../objects/guest-size.ts";
import { type NodeState, readNodeState } from "../objects/node-eligibility.ts";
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

export type PlacementInput = {
  readonly rule: PlacementRule;
  readonly instanceSpec: Json;
  readonly nodes: readonly ClusterNode[];
  readonly agents: readonly Pod[];
  /** Number of sides on each node. */
  readonly load: ReadonlyMap<string, number>;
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

export function decidePlacement(input: PlacementInput): Placement {
  const { rule } = input;
  if (rule.tag === "unknown") {
    return { tag: "stalled", ...describeMissingSitePair(rule.pair) };
  }
  if (rule.tag === "sites" && rule.latencyProblem !== undefined) {
    return { tag: "stalled", reason: "SitesTooFar", message: rule.latencyProblem };
  }
  const candidates = listCandidates(input);
  const eligible = candidates.filter(({ blocker }) => blocker === undefined);
  const nodes = eligible.flatMap(({ node }) => (node === undefined ? [] : [node]));
  if (!nodes.some((one) => nodes.some((other) => one !== other && canPair(rule, one, other)))) {
    return { tag: "stalled", ...explainUnplaceable(input, candidates, eligible) };
  }
  return decidePair(input, nodes);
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

/** Selects the first two nodes with a common machine model, preferring the guest's current node as primary. */
function decidePair(
  { rule, instanceSpec, current, group, unreachable }: PlacementInput,
  eligible: readonly ClusterNode[],
): Placement {
  const bootable = eligible.filter(({ metadata }) => !unreachable.has(metadata.name));
  if (bootable.length === 0) {
    return { tag: "stalled", reason: "StorageUnusable", message: formatUnreachable(unreachable, eligible) };
  }
  const own = bootable.find(({ metadata }) => metadata.name === (group?.first ?? current));
  const differences: string[] = [];
  const primaryCandidates = own === undefined ? bootable : [own];
  for (const [index, first] of primaryCandidates.entries()) {
    const tried = primaryCandidates.slice(0, index + 1);
    for (const second of eligible.filter((other) => !tried.includes(other) && canPair(rule, first, other))) {
      const choice = chooseMachine(instanceSpec, first, second);
      if (choice.tag === "chosen") {
        return { tag: "placed", first, second, machine: choice.machine };
      }
      differences.push(choice.message);
    }
  }
  const message = [...new Set(differences)].slice(0, 3).join("; ");
  const remedy = "choose similar nodes, or set an older CPU model or machine type in the VM's spec";
  return { tag: "stalled", reason: "NodesDiffer", message: `${message}: ${remedy}` };
}

function formatUnreachable(unreachable: ReadonlyMap<string, string>, eligible: readonly ClusterNode[]): string {
  const message = new Set(eligible.flatMap(({ metadata }) => unreachable.get(metadata.name) ?? []));
  const names = eligible.map(({ metadata }) => metadata.name).join(" or ");
  return `${[...message].join("; ")}, and the VM cannot be started on ${names}: ${MOVE_REMEDY}`;
}

/** Finds a node for a lost side; the other side stays on its node. */
export function decideReplacement(
  input: PlacementInput,
  { lost, survivor }: { readonly lost: string; readonly survivor: string },
  machine: MachineModel,
  excluded: readonly string[] = [],
): ClusterNode | undefined {
  const { rule, nodes } = input;
  const peer = nodes.find(({ metadata }) => metadata.name === survivor);
  return listCandidates(input)
    .filter(({ blocker, name }) => blocker === undefined && ![lost, survivor, ...excluded].includes(name))
    .flatMap(({ node }) => (node === undefined ? [] : [node]))
    .filter((node) => canHostStandby(node, peer, input.instanceSpec, machine))
    .find((node) => (peer === undefined ? rule.tag !== "sites" : canPair(rule, peer, node)));
}

type Candidate = NodeState;

function listCandidates(input: PlacementInput): readonly Candidate[] {
  const { nodes, agents, instanceSpec } = input;
  return listNames(input).map((name) => {
    const state = readNodeState(name, nodes, agents);
    return {
      ...state,
      blocker:
        state.blocker ??
        findProbeBlocker(name, agents) ??
        findIsolationBlocker(input, name) ??
        findAffinityBlocker(input, name) ??
        input.saturatedLinks.get(name) ??
        input.fullNodes?.get(name) ??
        findMemoryBlocker(state.node, instanceSpec),
    };
  });
}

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

function listNames({ rule, nodes, load }: PlacementInput): readonly string[] {
  const list = (matches: (node: ClusterNode) => boolean): readonly string[] =>
    nodes
      .filter(matches)
      .map(({ metadata }) => metadata.name)
      .sort((left, right) => (load.get(left) ?? 0) - (load.get(right) ?? 0) || left.localeCompare(right));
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
function findMemoryBlocker(node: ClusterNode | undefined, instanceSpec: Json): string | undefined {
  const needed = readMemorySize(instanceSpec) ?? "";
  // Kubernetes counts huge pages apart from a node's other memory.
  const pageSize = readText(instanceSpec, "domain", "memory", "hugepages", "pageSize");
  const resource = pageSize === undefined ? "memory" : `hugepages-${pageSize}`;
  const allocatable = readText(node?.status, "allocatable", resource) ?? "";
  const isInsufficient = (parseQuantity(needed) ?? 0) > (parseQuantity(allocatable) ?? Infinity);
  return isInsufficient ? `its ${allocatable} of ${resource} are less than the VM's ${needed}` : undefined;
}

function formatMissingNodes(
  rule: PlacementRule,
  candidates: readonly Candidate[],
  eligible: readonly Candidate[],
): string {
  const blockers = candidates.flatMap(({ name, blocker }) => (blocker === undefined ? [] : [`${name}: ${blocker}`]));
  const listed = blockers.length > 4 ? [...blockers.slice(0, 4), `and ${blockers.length - 4} more`] : blockers;
  const details = listed.length === 0 ? "label more nodes" : listed.join("; ");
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
