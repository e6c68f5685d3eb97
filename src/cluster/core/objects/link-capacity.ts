/**
 * Admission check: do a node's replication links have capacity for another guest's checkpoints?
 *
 * The inputs are current engine traffic and the node's peak rate over about a second, which the unthrottled initial
 * sync provides. That peak is only a lower bound, so a measured link counts as saturated only if a guest exceeds its
 * latency bound while checkpoints use most of the peak. A declared capacity is trusted, and headroom is reserved in
 * advance.
 *
 * Only initial placements are rejected. A lost side is replaced wherever possible.
 */
import { LINK_CAPACITY_ANNOTATION } from "../../../api/requests.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import { listNodesOf } from "./neighbours.ts";
import { listLatestReports, type PairLike } from "./pair-summary.ts";

/** A guest's link usage, from its GuestPair. */
export type PairTraffic = {
  readonly guest: string;
  readonly nodes: readonly string[];
  readonly mibPerSecond: number;
  /** True if the guest exceeds its latency bound. */
  readonly exceedsLatencyBound: boolean;
  /** Peak send rate of each node. */
  readonly peaks: ReadonlyMap<string, number>;
};

/** The remainder is headroom for bursts and resyncs. */
const SHARE_FOR_CHECKPOINTS = 0.7;

/** Lists only pairs whose traffic was measured. If a thousand guests are created at once, none of them is. */
export const listLinkUsage = (pairs: readonly PairLike[]): readonly PairTraffic[] =>
  pairs.filter(({ status }) => status?.sides?.some(({ traffic }) => traffic !== undefined) === true).map(readLinkUsage);

function readLinkUsage(pair: PairLike): PairTraffic {
  const primary = listLatestReports(pair).find(({ role }) => role === "primary");
  const peaks = (pair.status?.sides ?? []).flatMap(({ node, traffic }) =>
    traffic === undefined ? [] : [[node, traffic.nodePeakMiBPerSecond] as const],
  );
  return {
    guest: pair.metadata.name,
    nodes: listNodesOf(pair),
    mibPerSecond: primary?.traffic?.mibPerSecond ?? 0,
    exceedsLatencyBound:
      primary?.conditions.some(({ type, status }) => type === "LatencyWithinBound" && status === "False") === true,
    peaks: new Map(peaks),
  };
}

/** Returns the problem and its remedy for each node whose links are saturated. */
export function listSaturatedLinks(
  usages: readonly PairTraffic[],
  nodes: readonly ClusterNode[],
): ReadonlyMap<string, string> {
  const found = nodes.flatMap((node) => {
    const message = describeSaturation(
      usages.filter((usage) => usage.nodes.includes(node.metadata.name)),
      node,
    );
    return message === undefined ? [] : [[node.metadata.name, message] as const];
  });
  return new Map(found);
}

function describeSaturation(usages: readonly PairTraffic[], node: ClusterNode): string | undefined {
  const declared = readLinkCapacity(node);
  const capacity = declared ?? Math.max(0, ...usages.flatMap(({ peaks }) => peaks.get(node.metadata.name) ?? []));
  const late = usages.find(({ exceedsLatencyBound }) => exceedsLatencyBound);
  const used = usages.reduce((sum, { mibPerSecond }) => sum + mibPerSecond, 0);
  const isUnproven = declared === undefined && late === undefined;
  if (capacity === 0 || isUnproven || used <= SHARE_FOR_CHECKPOINTS * capacity) {
    return undefined;
  }
  const [busiest] = usages.toSorted((left, right) => right.mibPerSecond - left.mibPerSecond);
  const basis = declared === undefined ? "measured peak" : "declared";
  // The message does not contain the used bandwidth, because that changes all the time.
  return (
    `its links (${Math.round(capacity)} MiB/s, ${basis}) are saturated by checkpoints, mainly from ${busiest?.guest ?? ""}: ` +
    `move VMs away, reduce that VM's writes, or add bandwidth and declare it (annotation ${LINK_CAPACITY_ANNOTATION} of ` +
    "the node)"
  );
}

/** Reads the declared capacity, in MiB/s. */
export function readLinkCapacity(node: ClusterNode | undefined): number | undefined {
  const value = Number(node?.metadata.annotations?.[LINK_CAPACITY_ANNOTATION] ?? "");
  return value > 0 && Number.isFinite(value) ? value : undefined;
}
