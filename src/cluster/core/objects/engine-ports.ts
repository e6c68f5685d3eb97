/**
 * Engine port allocation. A guest uses one port, the same on both nodes and unique on each. Guests on other nodes may
 * reuse it, so the range limits the guests per node, not per cluster.
 */
import type { GuestPair } from "../../../api/guest-pair.ts";

export type PortRange = { readonly low: number; readonly high: number };
/** The ports that are taken on each node. */
export type UsedPorts = ReadonlyMap<string, ReadonlySet<number>>;

type Spec = Pick<GuestPair["spec"], "port" | "sides">;

export function listUsedPorts(pairs: readonly { readonly spec: Spec }[]): UsedPorts {
  const used = new Map<string, Set<number>>();
  for (const { port, sides } of pairs.map(({ spec }) => spec)) {
    for (const { node } of sides) {
      used.set(node, (used.get(node) ?? new Set()).add(port));
    }
  }
  return used;
}

/** Returns the lowest port that is free on all of the nodes; undefined when there is none. */
export function findFreePort({ low, high }: PortRange, used: UsedPorts, nodes: readonly string[]): number | undefined {
  for (let port = low; port <= high; port += 1) {
    if (isFree(port, used, nodes)) {
      return port;
    }
  }
  return undefined;
}

export const isFree = (port: number, used: UsedPorts, nodes: readonly string[]): boolean =>
  nodes.every((node) => used.get(node)?.has(port) !== true);
