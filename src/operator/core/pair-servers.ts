/** Pair store membership: chooses the two servers and their addresses from the nodes that run the store's pods. */
import type { PairServers } from "../../api/pair-store.ts";
import { REPLICATION_LINKS_ANNOTATION } from "../../api/requests.ts";
import type { ClusterNode } from "../../cluster/core/objects/cluster-objects.ts";
import { pairInternalLinks, pairLinks } from "../../cluster/core/objects/node-eligibility.ts";
import { isSameHost } from "../../lib/ip-address.ts";
import { PAIR_LINKS_MAX } from "../../replication/core/pair-store-report.ts";

export type PairServersView = {
  /** The servers that were chosen before. */
  readonly previous: PairServers | undefined;
  readonly nodes: readonly ClusterNode[];
  /** The nodes that have a pod of the store. */
  readonly podNodes: readonly string[];
  /** The number of nodes that the DaemonSet selects. */
  readonly selectedCount: number;
  readonly hasWitness: boolean;
};

/** With a problem the previous servers stay, so that a mistake in labels or annotations does not break a working pair. */
export type PairServersPlan = { readonly servers: PairServers | undefined; readonly problem?: string };

export function planPairServers(view: PairServersView): PairServersPlan {
  const { previous, nodes, podNodes, selectedCount, hasWitness } = view;
  const refuse = (problem: string): PairServersPlan => ({ servers: previous, problem });
  if (selectedCount !== 2) {
    return refuse(
      `the pair store needs exactly two nodes, but quorum.nodeSelector matches ${selectedCount}: ` +
        "change the selector or the labels, add the missing server, or delete the Node of a replaced one",
    );
  }
  const [first, second, third] = nodes
    .filter(({ metadata }) => podNodes.includes(metadata.name))
    .toSorted((left, right) => left.metadata.name.localeCompare(right.metadata.name));
  if (first === undefined || second === undefined || third !== undefined) {
    return { servers: previous }; // A pod is being replaced.
  }
  const links = listLinkAddresses(first, second)?.slice(-PAIR_LINKS_MAX);
  const names = `${first.metadata.name} and ${second.metadata.name}`;
  if (links === undefined) {
    return refuse(`the pair store needs an InternalIP on both ${names}`);
  }
  if (!hasWitness && links.length < 2) {
    return refuse(
      `without a witness, the pair store needs two independent links between ${names}: ` +
        `name them in the annotation ${REPLICATION_LINKS_ANNOTATION}, or set another quorum.witness.kind`,
    );
  }
  return {
    servers: {
      [first.metadata.name]: links.map(([address]) => address),
      [second.metadata.name]: links.map(([, address]) => address),
    },
  };
}

/** The replication links, then the nodes' own network: while any of them works, the servers need no witness. */
function listLinkAddresses(
  first: ClusterNode,
  second: ClusterNode,
): readonly (readonly [string, string])[] | undefined {
  const [[firstOwn], [secondOwn]] = pairInternalLinks(first, second);
  if (firstOwn === undefined || secondOwn === undefined) {
    return undefined;
  }
  const [firstLinks, secondLinks] = pairLinks(first, second);
  const all = [
    ...firstLinks.map(({ host }, index) => [host, secondLinks[index]?.host ?? ""] as const),
    [firstOwn.host, secondOwn.host] as const,
  ];
  // Links that share an address fail together.
  return all.filter(
    ([one, other], index) =>
      index === all.findLastIndex((each) => isSameHost(each[0], one) || isSameHost(each[1], other)),
  );
}
