/** Placement rules for a guest's sides, with the sites of a SplitSitePair resolved. */
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import type { SplitSitePair } from "../../../api/split-site-pair.ts";
import type { ClusterNode } from "./cluster-objects.ts";

export type Labels = Readonly<Record<string, string>>;
export type Site = { readonly name: string; readonly nodeSelector: Labels };
export type Sites = readonly Site[];

export type PlacementRule =
  | { readonly tag: "nodes"; readonly names: readonly string[] }
  | { readonly tag: "labels"; readonly nodeSelector: Labels }
  /** `latencyProblem` explains why new guests are refused. Existing guests stay. */
  | { readonly tag: "sites"; readonly sites: Sites; readonly latencyProblem?: string | undefined }
  /** The rule cannot be resolved at the moment. Existing sides stay where they are. */
  | { readonly tag: "unknown"; readonly pair: string };

export function resolvePlacement(
  { nodes, nodeSelector, splitSitePairRef }: ProtectedVmSpec["placement"],
  splitSitePair: SplitSitePair | undefined,
): PlacementRule {
  if (splitSitePairRef !== undefined) {
    const pair = splitSitePairRef.name;
    return splitSitePair === undefined
      ? { tag: "unknown", pair }
      : { tag: "sites", sites: splitSitePair.spec.sites, latencyProblem: findLatencyProblem(splitSitePair) };
  }
  return nodes === undefined ? { tag: "labels", nodeSelector: nodeSelector ?? {} } : { tag: "nodes", names: nodes };
}

function findLatencyProblem({ metadata, spec, status }: SplitSitePair): string | undefined {
  const found = status?.conditions?.find(({ type }) => type === "RoundTripWithinBound");
  return found?.status === "False"
    ? `the round trip between the sites of ${metadata.name} is longer than the ${spec.maxRoundTripMs} ms it allows, for the ` +
        "VMs that run there: fix the link, or raise spec.maxRoundTripMs and accept the latency"
    : undefined;
}

export const hasLabels = ({ metadata }: Pick<ClusterNode, "metadata">, selector: Labels): boolean =>
  Object.entries(selector).every(([label, value]) => metadata.labels?.[label] === value);

/** A node with the labels of both sites belongs to neither: its failure domain is ambiguous. */
export function findSite(node: ClusterNode, sites: Sites): Site | undefined {
  const [site, another] = sites.filter(({ nodeSelector }) => hasLabels(node, nodeSelector));
  return another === undefined ? site : undefined;
}

/** Checks that two nodes may host the two sides of one guest. */
export function canPair(rule: PlacementRule, first: ClusterNode, second: ClusterNode): boolean {
  if (rule.tag !== "sites") {
    return true;
  }
  const [site, otherSite] = [findSite(first, rule.sites), findSite(second, rule.sites)];
  return site !== undefined && otherSite !== undefined && site !== otherSite;
}

/** False if the rule excludes the side's node. A missing Node object is assumed to match the selectors. */
export function satisfiesPlacement(
  rule: PlacementRule,
  side: { readonly name: string; readonly node: ClusterNode | undefined },
  peer: ClusterNode | undefined,
): boolean {
  switch (rule.tag) {
    case "nodes":
      return rule.names.includes(side.name);
    case "labels":
      return side.node === undefined || hasLabels(side.node, rule.nodeSelector);
    case "sites":
      return side.node === undefined || peer === undefined || canPair(rule, side.node, peer);
    case "unknown":
      return true;
  }
}
