/** Service map: the dependency graph from `spec.monitoring.dependsOn`, with latencies. */
import type { DependencyStatus } from "../../api/monitoring-status.ts";
import { toSentence } from "./protection-summary.ts";
import {
  describeService,
  findWorstProbe,
  hasStaleProbes,
  rankService,
  type ServiceSummary,
  summarizeService,
} from "./service-summary.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

export type MapNode = {
  readonly key: string;
  readonly kind: DependencyStatus["kind"];
  readonly namespace: string;
  readonly name: string;
  readonly summary: ServiceSummary;
  readonly latencyMs: number | undefined;
  readonly edges: readonly MapEdge[];
};

/** `to` is the key of a node. */
export type MapEdge = { readonly to: string; readonly latencyMs: number | undefined };

/** Nodes by key, worst first. */
export type ServiceMap = ReadonlyMap<string, MapNode>;

type Named = Pick<MapNode, "kind" | "namespace" | "name">;

const mapKeyOf = ({ kind, namespace, name }: Named): string => `${namespace}/${kind}/${name}`;
const identifyVm = ({ metadata: { namespace = "", name } }: ProtectedVmView): Named => ({
  kind: "ProtectedVM",
  namespace,
  name,
});
export const mapKeyOfVm = (vm: ProtectedVmView): string => mapKeyOf(identifyVm(vm));

export type ServiceMapOptions = {
  readonly nowMs: number;
  /** True if all ProtectedVMs of the namespaces are given, so an absent one does not exist. */
  readonly isComplete: boolean;
};

/** Includes the guests that have dependencies, and those dependencies. */
export function buildServiceMap(vms: readonly ProtectedVmView[], options: ServiceMapOptions): ServiceMap {
  const callees = new Map(vms.map((vm) => [vm, listDependencies(vm, options)]));
  const nodes = new Map([...callees.values()].flat().map((node) => [node.key, node]));
  for (const [vm, dependencies] of callees) {
    const key = mapKeyOfVm(vm);
    if (dependencies.length > 0 || nodes.has(key)) {
      const edges = dependencies.map(({ key: to, latencyMs }) => ({ to, latencyMs }));
      const summary = summarizeService(vm, options.nowMs);
      const latencyMs = summary.state === "Stale" ? undefined : findWorstProbe(vm)?.latencyMs;
      nodes.set(key, { ...identifyVm(vm), key, summary, latencyMs, edges });
    }
  }
  return new Map(
    [...nodes].sort(
      ([, one], [, other]) => rankService(one.summary) - rankService(other.summary) || (one.key < other.key ? -1 : 1),
    ),
  );
}

/** Lists each dependency once, as reported in the guest's status. */
function listDependencies(vm: ProtectedVmView, { nowMs, isComplete }: ServiceMapOptions): readonly MapNode[] {
  const { namespace } = identifyVm(vm);
  const reported = vm.status?.monitoring?.dependencies ?? [];
  const isStale = hasStaleProbes(vm, nowMs);
  const nodes = (vm.spec?.monitoring?.dependsOn ?? []).map(({ protectedVm, service = "" }): MapNode => {
    const kind = protectedVm === undefined ? "Service" : "ProtectedVM";
    const named = { kind, namespace, name: protectedVm ?? service } as const;
    const found = reported.find((each) => each.kind === kind && each.name === named.name);
    const summary =
      kind === "ProtectedVM" && isComplete
        ? describeService("Missing", `There is no ProtectedVM ${named.name} in namespace ${namespace}.`)
        : describeDependency(found, isStale);
    return { ...named, key: mapKeyOf(named), summary, latencyMs: isStale ? undefined : found?.latencyMs, edges: [] };
  });
  return [...new Map(nodes.map((node) => [node.key, node])).values()];
}

const describeDependency = (found: DependencyStatus | undefined, isStale: boolean): ServiceSummary =>
  isStale
    ? describeService("Stale")
    : describeService(found?.state ?? "Unknown", found?.trouble === undefined ? "" : toSentence(found.trouble));

export const formatMapNodeName = ({ kind, name }: Named): string => (kind === "Service" ? `service/${name}` : name);

export type MapRow = {
  readonly node: MapNode;
  /** The node that depends on this one, with the latency between them; undefined at the top of a tree. */
  readonly from: { readonly node: MapNode; readonly latencyMs: number | undefined } | undefined;
  /** For each level below the top, whether the row's branch is the last one there. */
  readonly isLastByLevel: readonly boolean[];
  /** The reason why the node is not expanded: it is its own ancestor, or was shown earlier. */
  readonly repeats: "cycle" | "above" | undefined;
};

/**
 * Flattens the map into trees that contain each edge once. The root is `top`; without it, the roots are the nodes
 * without callers, then the worst node of each remaining cycle.
 */
export function listMapRows(map: ServiceMap, top?: string): readonly MapRow[] {
  const rows: MapRow[] = [];
  const seen = new Set<string>();
  const path = new Set<string>();
  const visit = (node: MapNode, from: MapRow["from"], isLastByLevel: readonly boolean[]): void => {
    const repeats = path.has(node.key) ? "cycle" : seen.has(node.key) && node.edges.length > 0 ? "above" : undefined;
    rows.push({ node, from, isLastByLevel, repeats });
    seen.add(node.key);
    if (repeats !== undefined) {
      return;
    }
    path.add(node.key);
    for (const [index, { to, latencyMs }] of node.edges.entries()) {
      const next = map.get(to);
      if (next !== undefined) {
        visit(next, { node, latencyMs }, [...isLastByLevel, index === node.edges.length - 1]);
      }
    }
    path.delete(node.key);
  };
  const callers = [...map.values()].filter(({ key, edges }) => edges.length > 0 && (top ?? key) === key);
  const callees = new Set(callers.flatMap(({ edges }) => edges.map(({ to }) => to)));
  for (const node of [...callers.filter(({ key }) => !callees.has(key)), ...callers]) {
    if (!seen.has(node.key)) {
      visit(node, undefined, []);
    }
  }
  return rows;
}

/** Formats the note next to a node's state. */
export function formatMapNote({ node, repeats }: MapRow): string {
  if (repeats !== undefined) {
    return repeats === "cycle" ? "This closes a cycle." : "Its dependencies are shown above.";
  }
  return node.kind === "Service" || node.summary.state === "Missing" ? node.summary.sentence : "";
}
