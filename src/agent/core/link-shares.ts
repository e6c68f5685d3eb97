/**
 * Max-min fair sharing of a node's link bandwidth, so that a guest that dirties much memory cannot delay the others.
 * Every guest may use what it needs up to an equal share; the rest is divided among those that need more.
 *
 * A guest's limit is computed as if its own demand were unlimited. So an idle guest has headroom to grow until the
 * others are down to an equal share, and its limit stays constant meanwhile.
 *
 * A guest uses the links of its node and of its peer's node; the slower one is the limit.
 */
import type { GuestAssignment } from "../../replication/core/assignment.ts";

export type LinkDemand = {
  readonly guest: string;
  /** The current send rate, in bytes per second; Infinity for a guest that is limited to its share. */
  readonly bytesPerSecond: number;
  /** The nodes whose links the guest uses. A node without a declared capacity sets no limit. */
  readonly nodes: readonly string[];
};

/** Leaves headroom for heartbeats, headers and the other direction's acknowledgements. */
const SHARE_OF_CAPACITY = 0.9;

/** The share of each guest in bytes per second, for guests that use a link whose capacity is known. */
export function shareLinks(
  demands: readonly LinkDemand[],
  capacities: ReadonlyMap<string, number>,
): ReadonlyMap<string, number> {
  const usable = new Map([...capacities].map(([node, bytesPerSecond]) => [node, bytesPerSecond * SHARE_OF_CAPACITY]));
  const limited = demands.filter(({ nodes }) => nodes.some((node) => usable.has(node)));
  return new Map(
    limited.map(({ guest }) => {
      const greedy = limited.map((each) => (each.guest === guest ? { ...each, bytesPerSecond: Infinity } : each));
      return [guest, fillLinks(greedy, usable).get(guest) ?? 0] as const;
    }),
  );
}

/**
 * Progressive filling: raises all shares together. A guest is saturated once its demand is met or one of its links is full.
 */
function fillLinks(demands: readonly LinkDemand[], capacities: ReadonlyMap<string, number>): Map<string, number> {
  const remaining = new Map(capacities);
  const allocated = new Map<string, number>();
  let unsaturated = demands;
  while (unsaturated.length > 0) {
    const fairShares = computeFairShares(unsaturated, remaining);
    const levels = unsaturated.map(({ bytesPerSecond, nodes }) =>
      Math.min(bytesPerSecond, ...nodes.map((node) => fairShares.get(node) ?? Infinity)),
    );
    const lowest = Math.min(...levels);
    const saturated = unsaturated.filter((_, index) => (levels[index] ?? 0) <= lowest);
    for (const { guest, nodes } of saturated) {
      allocated.set(guest, lowest);
      nodes.forEach((node) => remaining.set(node, Math.max(0, (remaining.get(node) ?? Infinity) - lowest)));
    }
    unsaturated = unsaturated.filter((_, index) => (levels[index] ?? 0) > lowest);
  }
  return allocated;
}

/** Divides each node's remaining capacity equally among the unsaturated guests that use it. */
function computeFairShares(
  unsaturated: readonly LinkDemand[],
  remaining: ReadonlyMap<string, number>,
): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  unsaturated.flatMap(({ nodes }) => nodes).forEach((node) => counts.set(node, (counts.get(node) ?? 0) + 1));
  return new Map([...counts].map(([node, count]) => [node, (remaining.get(node) ?? Infinity) / count]));
}

/** A guest that has an engine on this node. */
export type SharingGuest = {
  readonly assignment: Pick<GuestAssignment, "guest" | "peerNode" | "linkCapacity">;
  readonly bytesPerSecond: number;
  /** The guest was limited to its share a moment ago, and would send more. */
  readonly isThrottled: boolean;
};

const MIB = 2 ** 20;

/** Plans the send limit of each engine on `node`, in bytes per second. */
export function planLinkShares(guests: readonly SharingGuest[], node: string): ReadonlyMap<string, number> {
  const declared = guests.flatMap(({ assignment: { peerNode, linkCapacity = {} } }) => [
    [node, linkCapacity.ownMiBPerSecond] as const,
    [peerNode, linkCapacity.peerMiBPerSecond] as const,
  ]);
  const capacities = new Map<string, number>();
  for (const [nodeName, mib] of declared) {
    if (mib !== undefined) {
      // Declared capacities of one node differ only for a moment.
      capacities.set(nodeName, Math.min(mib * MIB, capacities.get(nodeName) ?? Infinity));
    }
  }
  const demands = guests.map(({ assignment, bytesPerSecond, isThrottled }) => ({
    guest: assignment.guest,
    bytesPerSecond: isThrottled ? Infinity : bytesPerSecond,
    nodes: [node, assignment.peerNode],
  }));
  return shareLinks(demands, capacities);
}

/** Shares fluctuate with other guests' traffic, so engines are notified only of changes larger than this fraction. */
const MIN_CHANGE_RATIO = 0.05;

export function hasShareChanged(lastSent: number | undefined, current: number | undefined): boolean {
  return lastSent === undefined || current === undefined
    ? lastSent !== current
    : Math.abs(current - lastSent) > MIN_CHANGE_RATIO * lastSent;
}
