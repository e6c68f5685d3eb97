/** The service map: who depends on whom by `spec.monitoring.dependsOn`, and how soon each dependency answers. */
import { type DependencyStatus } from "../../api/monitoring-status.ts";
import { toSentence } from "./protection-summary.ts";
import {
  describeService,
  findWorstProbe,
  hasStaleProbes,
  rankService,
  type ServiceSummary,
  summarizeService,
} from "./service-summary.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";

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

/** By their keys, the worst first. */
export type ServiceMap = ReadonlyMap<string, MapNode>;

type Named = Pick<MapNode, "kind" | "namespace" | "name">;

const mapKeyOf = ({ kind, namespace, name }: Named): string => `${namespace}/${kind}/${name}`;
const nameVm = ({ metadata: { namespace = "", name } }: ShownVm): Named => ({ kind: "ProtectedVM", namespace, name });
export const mapKeyOfVm = (vm: ShownVm): string => mapKeyOf(nameVm(vm));

export type MapSight = {
  readonly nowMs: number;
  /** Whether all ProtectedVMs of their namespaces are given, so that one that is not among them does not exist. */
  readonly isComplete: boolean;
};

/** Has the guests that depend on something, and all that they depend on. */
export function buildServiceMap(vms: readonly ShownVm[], sight: MapSight): ServiceMap {
  const asked = new Map(vms.map((vm) => [vm, listDependencies(vm, sight)]));
  const nodes = new Map([...asked.values()].flat().map((node) => [node.key, node]));
  for (const [vm, dependencies] of asked) {
    const key = mapKeyOfVm(vm);
    if (dependencies.length > 0 || nodes.has(key)) {
      const edges = dependencies.map(({ key: to, latencyMs }) => ({ to, latencyMs }));
      const summary = summarizeService(vm, sight.nowMs);
      const latencyMs = summary.state === "Stale" ? undefined : findWorstProbe(vm)?.latencyMs;
      nodes.set(key, { ...nameVm(vm), key, summary, latencyMs, edges });
    }
  }
  return new Map(
    [...nodes].sort(
      ([, one], [, other]) => rankService(one.summary) - rankService(other.summary) || (one.key < other.key ? -1 : 1),
    ),
  );
}

/** Each dependency once, as the guest's own status tells of it. */
function listDependencies(vm: ShownVm, { nowMs, isComplete }: MapSight): readonly MapNode[] {
  const { namespace } = nameVm(vm);
  const told = vm.status?.monitoring?.dependencies ?? [];
  const isStale = hasStaleProbes(vm, nowMs);
  const nodes = (vm.spec?.monitoring?.dependsOn ?? []).map(({ protectedVm, service = "" }): MapNode => {
    const kind = protectedVm === undefined ? "Service" : "ProtectedVM";
    const named = { kind, namespace, name: protectedVm ?? service } as const;
    const found = told.find((each) => each.kind === kind && each.name === named.name);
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

export const nameMapNode = ({ kind, name }: Named): string => (kind === "Service" ? `service/${name}` : name);

export type MapRow = {
  readonly node: MapNode;
  /** The node that depends on this one, with the latency between them; undefined at the top of a tree. */
  readonly from: { readonly node: MapNode; readonly latencyMs: number | undefined } | undefined;
  /** For each level below the top, whether the row's branch is the last one there. */
  readonly lasts: readonly boolean[];
  /** Why the node's own dependencies do not follow: it is among those that lead here, or it was shown before. */
  readonly repeats: "cycle" | "above" | undefined;
};

/**
 * The map as trees, in which each edge stands once. They begin at `top`, or else at whatever nothing depends on, and then at
 * the worst node of each cycle that is left.
 */
export function listMapRows(map: ServiceMap, top?: string): readonly MapRow[] {
  const rows: MapRow[] = [];
  const seen = new Set<string>();
  const path = new Set<string>();
  const visit = (node: MapNode, from: MapRow["from"], lasts: readonly boolean[]): void => {
    const repeats = path.has(node.key) ? "cycle" : seen.has(node.key) && node.edges.length > 0 ? "above" : undefined;
    rows.push({ node, from, lasts, repeats });
    seen.add(node.key);
    if (repeats !== undefined) {
      return;
    }
    path.add(node.key);
    for (const [index, { to, latencyMs }] of node.edges.entries()) {
      const next = map.get(to);
      if (next !== undefined) {
        visit(next, { node, latencyMs }, [...lasts, index === node.edges.length - 1]);
      }
    }
    path.delete(node.key);
  };
  const askers = [...map.values()].filter(({ key, edges }) => edges.length > 0 && (top ?? key) === key);
  const asked = new Set(askers.flatMap(({ edges }) => edges.map(({ to }) => to)));
  for (const node of [...askers.filter(({ key }) => !asked.has(key)), ...askers]) {
    if (!seen.has(node.key)) {
      visit(node, undefined, []);
    }
  }
  return rows;
}

/** What a row has to say beside the state of its node. */
export function sayMapNote({ node, repeats }: MapRow): string {
  if (repeats !== undefined) {
    return repeats === "cycle" ? "This closes a cycle." : "Its dependencies are shown above.";
  }
  return node.kind === "Service" || node.summary.state === "Missing" ? node.summary.sentence : "";
}
