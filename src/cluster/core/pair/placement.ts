/**
 * Node selection for a new guest or a replacement side.
 *
 * The choice is made once and stored in the GuestPair; later passes only validate it. The eligible nodes with the
 * fewest sides win, which spreads guests. Ties are broken by name, so the result is deterministic.
 */
import { type StalledReason } from "../../../api/conditions.ts";
import { type Json, readText } from "../../../lib/json-merge.ts";
import { type ClusterNode, type Pod } from "../objects/cluster-objects.ts";
import { canFollow, chooseMachine, type MachineModel } from "../objects/common-machine.ts";
import { readMemorySize } from "../objects/guest-size.ts";
import { type NodeState, readNodeState } from "../objects/node-fitness.ts";
import { findProbeObstacle } from "../objects/node-reports.ts";
import {
  canPair,
  findSite,
  hasLabels,
  type Labels,
  type PlacementRule,
  type Sites,
} from "../objects/placement-rule.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { MOVE_REMEDY } from "./volume-places.ts";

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
  readonly fullLinks: ReadonlyMap<string, string>;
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
    return { tag: "stalled", ...sayPairUnknown(rule.pair) };
  }
  if (rule.tag === "sites" && rule.tooFar !== undefined) {
    return { tag: "stalled", reason: "SitesTooFar", message: rule.tooFar };
  }
  const candidates = listCandidates(input);
  const fit = candidates.filter(({ obstacle }) => obstacle === undefined);
  const nodes = fit.flatMap(({ node }) => (node === undefined ? [] : [node]));
  if (!nodes.some((one) => nodes.some((other) => one !== other && canPair(rule, one, other)))) {
    return { tag: "stalled", ...sayWhyNot(input, candidates, fit) };
  }
  return decidePair(input, nodes);
}

function sayWhyNot(
  { rule, group, fullLinks }: PlacementInput,
  candidates: readonly Candidate[],
  fit: readonly Candidate[],
): { readonly reason: StalledReason; readonly message: string } {
  const missing = sayMissing(rule, candidates, fit);
  if (candidates.some(({ name, obstacle }) => obstacle !== undefined && obstacle === fullLinks.get(name))) {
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

export const sayPairUnknown = (pair: string): { readonly reason: StalledReason; readonly message: string } => ({
  reason: "SplitSitePairNotFound",
  message: `there is no SplitSitePair ${pair}: create it, or reference another one in spec.placement.splitSitePairRef`,
});

/** Selects the first two nodes with a common machine model, preferring the guest's current node as primary. */
function decidePair(
  { rule, instanceSpec, current, group, unreachable }: PlacementInput,
  fit: readonly ClusterNode[],
): Placement {
  const starts = fit.filter(({ metadata }) => !unreachable.has(metadata.name));
  if (starts.length === 0) {
    return { tag: "stalled", reason: "StorageUnusable", message: sayOutOfReach(unreachable, fit) };
  }
  const own = starts.find(({ metadata }) => metadata.name === (group?.first ?? current));
  const differences: string[] = [];
  const firsts = own === undefined ? starts : [own];
  for (const [index, first] of firsts.entries()) {
    const tried = firsts.slice(0, index + 1);
    for (const second of fit.filter((other) => !tried.includes(other) && canPair(rule, first, other))) {
      const choice = chooseMachine(instanceSpec, first, second);
      if (choice.tag === "chosen") {
        return { tag: "placed", first, second, machine: choice.machine };
      }
      differences.push(choice.says);
    }
  }
  const says = [...new Set(differences)].slice(0, 3).join("; ");
  const remedy = "choose similar nodes, or set an older CPU model or machine type in the VM's spec";
  return { tag: "stalled", reason: "NodesDiffer", message: `${says}: ${remedy}` };
}

function sayOutOfReach(unreachable: ReadonlyMap<string, string>, fit: readonly ClusterNode[]): string {
  const says = new Set(fit.flatMap(({ metadata }) => unreachable.get(metadata.name) ?? []));
  const names = fit.map(({ metadata }) => metadata.name).join(" or ");
  return `${[...says].join("; ")}, and the VM cannot be started on ${names}: ${MOVE_REMEDY}`;
}

/** Finds a node for a lost side; the other side stays on its node. */
export function decideReplacement(
  input: PlacementInput,
  { lost, stays }: { readonly lost: string; readonly stays: string },
  machine: MachineModel,
  shunned: readonly string[] = [],
): ClusterNode | undefined {
  const { rule, nodes } = input;
  const peer = nodes.find(({ metadata }) => metadata.name === stays);
  return listCandidates(input)
    .filter(({ obstacle, name }) => obstacle === undefined && ![lost, stays, ...shunned].includes(name))
    .flatMap(({ node }) => (node === undefined ? [] : [node]))
    .filter((node) => canFollow(node, peer, input.instanceSpec, machine))
    .find((node) => (peer === undefined ? rule.tag !== "sites" : canPair(rule, peer, node)));
}

type Candidate = NodeState;

function listCandidates(input: PlacementInput): readonly Candidate[] {
  const { nodes, agents, instanceSpec } = input;
  return listNames(input).map((name) => {
    const state = readNodeState(name, nodes, agents);
    return {
      ...state,
      obstacle:
        state.obstacle ??
        findProbeObstacle(name, agents) ??
        sayIsolation(input, name) ??
        sayCompany(input, name) ??
        input.fullLinks.get(name) ??
        input.fullNodes?.get(name) ??
        findLackOfRoom(state.node, instanceSpec),
    };
  });
}

function sayCompany({ avoided, group }: PlacementInput, name: string): string | undefined {
  const other = avoided.get(name);
  if (other !== undefined) {
    return `it hosts ${other}, which must not share a node with this VM (placement.apartFrom)`;
  }
  return group?.nodes.includes(name) === false ? `group ${group.name} is not there` : undefined;
}

/** If the user names the two nodes, faults that they had with other guests do not count. */
function sayIsolation({ rule, isolated, isolatedForOthers }: PlacementInput, name: string): string | undefined {
  const isOut = isolated.has(name) || (rule.tag !== "nodes" && isolatedForOthers.has(name));
  return isOut ? "it is isolated after repeated faults (kubectl twinrun faults -A)" : undefined;
}

function listNames({ rule, nodes, load }: PlacementInput): readonly string[] {
  const list = (isWanted: (node: ClusterNode) => boolean): readonly string[] =>
    nodes
      .filter(isWanted)
      .map(({ metadata }) => metadata.name)
      .sort((one, other) => (load.get(one) ?? 0) - (load.get(other) ?? 0) || one.localeCompare(other));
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
function findLackOfRoom(node: ClusterNode | undefined, instanceSpec: Json): string | undefined {
  const needed = readMemorySize(instanceSpec) ?? "";
  // Kubernetes counts huge pages apart from a node's other memory.
  const pageSize = readText(instanceSpec, "domain", "memory", "hugepages", "pageSize");
  const resource = pageSize === undefined ? "memory" : `hugepages-${pageSize}`;
  const has = readText(node?.status, "allocatable", resource) ?? "";
  const isTooLittle = (parseQuantity(needed) ?? 0) > (parseQuantity(has) ?? Infinity);
  return isTooLittle ? `its ${has} of ${resource} are less than the VM's ${needed}` : undefined;
}

function sayMissing(rule: PlacementRule, candidates: readonly Candidate[], fit: readonly Candidate[]): string {
  const obstacles = candidates.flatMap(({ name, obstacle }) =>
    obstacle === undefined ? [] : [`${name}: ${obstacle}`],
  );
  const shown = obstacles.length > 4 ? [...obstacles.slice(0, 4), `and ${obstacles.length - 4} more`] : obstacles;
  const why = shown.length === 0 ? "label more nodes" : shown.join("; ");
  switch (rule.tag) {
    case "nodes":
      return `the VM needs both of its nodes: ${why}`;
    case "labels":
      return `${fit.length} of the nodes with ${sayLabels(rule.nodeSelector)} can host a replica, but two are needed: ${why}`;
    case "sites":
      return `no node of ${sayEmptySites(rule.sites, fit)} can host a replica: ${why}`;
    case "unknown":
      return sayPairUnknown(rule.pair).message;
  }
}

const sayLabels = (labels: Labels): string =>
  Object.entries(labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");

const sayEmptySites = (sites: Sites, fit: readonly Candidate[]): string =>
  sites
    .filter((site) => !fit.some(({ node }) => node !== undefined && findSite(node, sites) === site))
    .map(({ name, nodeSelector }) => `site ${name} (${sayLabels(nodeSelector)})`)
    .join(" and of ");
