/**
 * Status of a SplitSitePair: the eligible nodes of each site, the round trip between the sites, and the state of links
 * and quorums. It is aggregated from the reports of its guests' agents and engines; nothing is measured separately.
 */
import type { SplitSitePairConditionType, SplitSitePairReason } from "../../api/conditions.ts";
import type { GuestPair } from "../../api/guest-pair.ts";
import type { SplitSitePair, SplitSitePairStatus } from "../../api/split-site-pair.ts";
import type { ClusterNode, PairReport, Pod } from "../../cluster/core/objects/cluster-objects.ts";
import { readNodeState, isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import { findSite, hasLabels } from "../../cluster/core/objects/placement-rule.ts";
import { encodeConditions, type Verdict } from "../../cluster/core/guest/verdicts.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

export type ObservedSites = {
  /** The SplitSitePair, with defaults filled in. */
  readonly splitSitePair: SplitSitePair;
  /** The status as last written; what is in the object may be older. */
  readonly previous: SplitSitePairStatus | undefined;
  readonly nodes: readonly ClusterNode[];
  /** The pods of the agents. */
  readonly agents: readonly Pod[];
  /** The pairs of all guests that use this SplitSitePair. */
  readonly pairs: readonly GuestPair[];
  readonly nowMs: number;
};

type Verdicts = { readonly [Type in SplitSitePairConditionType]: Verdict<SplitSitePairReason[Type]> };
type SiteStatus = NonNullable<SplitSitePairStatus["sites"]>[number];

export function planSplitSiteStatus(observed: ObservedSites): SplitSitePairStatus {
  const { splitSitePair, previous, pairs, nowMs } = observed;
  const sites = splitSitePair.spec.sites.map(({ name }) => encodeSite(observed, name));
  const primaries = listPrimaryReports(observed);
  const roundTripMs = findLongestRoundTrip(primaries);
  const links = listLinks(primaries);
  const wasExceeded = isExceeded(previous?.conditions, "RoundTripWithinBound");
  const verdicts: Verdicts = {
    Ready: evaluateEligibility(sites),
    Reconciling: { status: "False", reason: "Settled", message: "there is nothing to reconcile" },
    Stalled: evaluateOverlap(observed),
    RoundTripWithinBound: evaluateRoundTrip(roundTripMs, splitSitePair.spec.maxRoundTripMs, wasExceeded),
    QuorumReachable: evaluateQuorums(sites),
    LinksHealthy: evaluateLinks(links),
  };
  const { generation } = splitSitePair.metadata;
  return {
    ...omitUndefined({ observedGeneration: generation }),
    conditions: encodeConditions({ previous: previous?.conditions, generation, nowMs }, verdicts),
    sites,
    guestsCount: pairs.length,
    ...(links.length === 0 ? {} : { links }),
    ...(roundTripMs === undefined ? {} : { roundTripMs: Math.round(roundTripMs * 10) / 10 }),
  };
}

/** The part of a status whose changes are written at once. */
export const withoutSiteMetrics = ({ roundTripMs, links, sites, ...others }: SplitSitePairStatus): unknown => ({
  ...others,
  isMeasured: roundTripMs !== undefined,
  links: links?.map(({ roundTrip, ...link }) => [link, roundTrip !== undefined]),
  sites: sites?.map(({ quorums, ...site }) => [
    site,
    quorums?.map(({ seat, reachable, guestsCount }) => [seat, reachable, guestsCount]),
  ]),
});

/**
 * The median round trip of the best live link, in milliseconds; undefined if none was measured. Agents measure it once
 * a second. Until they have, the minimum of the engines' heartbeats is used.
 */
export function findRoundTrip(report: PairReport | undefined): number | undefined {
  const known = (report?.links ?? []).flatMap(({ alive, rttMs, roundTrip }) => {
    const ms = roundTrip?.p50Ms ?? rttMs;
    return alive && ms !== undefined ? [ms] : [];
  });
  return known.length === 0 ? undefined : Math.min(...known);
}

/** An exceeded bound counts as met again only below this fraction of it, to avoid flapping. */
const HYSTERESIS_RATIO = 0.9;

/** Checks the round trip against its bound, with hysteresis. */
export const exceedsRoundTripBound = (roundTripMs: number, maxMs: number, wasExceeded: boolean): boolean =>
  roundTripMs > (wasExceeded ? HYSTERESIS_RATIO * maxMs : maxMs);

const isExceeded = (conditions: SplitSitePairStatus["conditions"], type: SplitSitePairConditionType): boolean =>
  conditions?.find((condition) => condition.type === type)?.status === "False";

/** A dead node's last report stays in the GuestPair, and would show its links as healthy indefinitely. */
function listPrimaryReports({ pairs, nodes }: ObservedSites): readonly PairReport[] {
  const ready = new Set(nodes.filter(isNodeReady).map(({ metadata }) => metadata.name));
  return pairs.flatMap(
    ({ status }) => status?.sides?.find(({ role, node }) => role === "primary" && ready.has(node)) ?? [],
  );
}

function findLongestRoundTrip(primaries: readonly PairReport[]): number | undefined {
  const known = primaries.flatMap((report) => findRoundTrip(report) ?? []);
  return known.length === 0 ? undefined : Math.max(...known);
}

function encodeSite({ splitSitePair, nodes, agents, pairs }: ObservedSites, name: string): SiteStatus {
  const own = nodes.filter((node) => findSite(node, splitSitePair.spec.sites)?.name === name);
  const states = own.map(({ metadata }) => readNodeState(metadata.name, nodes, agents));
  const eligible = states.filter(({ blocker }) => blocker === undefined);
  // The last report from an unavailable node is stale.
  const available = states.filter(({ unavailableSinceMs }) => unavailableSinceMs === undefined);
  const quorums = listQuorums(pairs, new Set(available.map((state) => state.name)));
  return {
    name,
    nodesCount: own.length,
    fitNodesCount: eligible.length,
    ...(quorums.length === 0 ? {} : { quorums }),
  };
}

type SiteQuorum = NonNullable<SiteStatus["quorums"]>[number];
type SeenQuorum = NonNullable<PairReport["quorums"]>[number];

/** The quorums, as the sides on these nodes see them. */
function listQuorums(pairs: readonly GuestPair[], nodes: ReadonlySet<string>): SiteQuorum[] {
  const seen = pairs
    .flatMap(({ status }) => status?.sides ?? [])
    .flatMap(({ node, quorums = [] }) => (nodes.has(node) ? quorums : []));
  return (["preferred", "alternate"] as const).flatMap((seat) => {
    const own = seen.filter((each) => each.seat === seat);
    return own.length === 0 ? [] : [encodeQuorum(seat, own)];
  });
}

function encodeQuorum(seat: SiteQuorum["seat"], seen: readonly SeenQuorum[]): SiteQuorum {
  const latencies = seen.flatMap(({ latencyMs }) => (latencyMs === undefined ? [] : [latencyMs]));
  return {
    seat,
    reachable: seen.every(({ reachable }) => reachable),
    ...(latencies.length === 0 ? {} : { latencyMs: toTenths(Math.max(...latencies)) }),
    guestsCount: seen.filter(({ inForce }) => inForce).length,
  };
}

const toTenths = (value: number): number => Math.round(value * 10) / 10;

type SiteLink = NonNullable<SplitSitePairStatus["links"]>[number];

/** The links by name, as the primaries see them. */
function listLinks(primaries: readonly PairReport[]): SiteLink[] {
  const seen = primaries.flatMap(({ links }) => links);
  const names = [...new Set(seen.map(({ name }) => name))].sort().slice(0, LINKS_MAX);
  return names.map((name) => {
    const own = seen.filter((link) => link.name === name);
    const roundTrips = own.flatMap(({ roundTrip }) => (roundTrip === undefined ? [] : [roundTrip]));
    return {
      name,
      guestsCount: own.length,
      aliveCount: own.filter(({ alive }) => alive).length,
      dataCount: own.filter(({ carriesData }) => carriesData === true).length,
      ...(roundTrips.length === 0 ? {} : { roundTrip: encodeLongest(roundTrips) }),
    };
  });
}

const LINKS_MAX = 16;

const encodeLongest = (
  roundTrips: readonly NonNullable<SiteLink["roundTrip"]>[],
): NonNullable<SiteLink["roundTrip"]> => ({
  p50Ms: toTenths(Math.max(...roundTrips.map(({ p50Ms }) => p50Ms))),
  p99Ms: toTenths(Math.max(...roundTrips.map(({ p99Ms }) => p99Ms))),
});

function evaluateQuorums(sites: readonly SiteStatus[]): Verdicts["QuorumReachable"] {
  const seen = sites.flatMap(({ name, quorums = [] }) => quorums.map((quorum) => ({ name, ...quorum })));
  if (seen.length === 0) {
    return { status: "Unknown", reason: "NotReported", message: "no VM of these sites has reported" };
  }
  const unreachable = seen.filter(({ reachable }) => !reachable);
  const details = unreachable.map(({ name, seat }) => `the ${seat} one from ${name}`).join(", ");
  if (unreachable.every(({ guestsCount }) => guestsCount === 0)) {
    const message =
      unreachable.length === 0 ? "every quorum is reached from both sites" : `not needed and not reached: ${details}`;
    return { status: "True", reason: "Reachable", message };
  }
  const remedy =
    "healthy VMs keep running, but no failover is possible; fix the quorum server or the network path to it";
  return { status: "False", reason: "Unreachable", message: `not reached: ${details}; ${remedy}` };
}

function evaluateLinks(links: readonly SiteLink[]): Verdicts["LinksHealthy"] {
  if (links.length === 0) {
    return { status: "Unknown", reason: "NotReported", message: "no VM of these sites runs with a link yet" };
  }
  const down = links.filter(({ aliveCount, guestsCount }) => aliveCount < guestsCount);
  const details = down.map(
    ({ name, aliveCount, guestsCount }) => `${name}: ${guestsCount - aliveCount} of ${guestsCount} VMs`,
  );
  return down.length === 0
    ? { status: "True", reason: "Healthy", message: "every link works for every VM" }
    : {
        status: "False",
        reason: "LinkDown",
        message: `down for ${details.join("; ")}: fix it; the other links carry the data meanwhile`,
      };
}

function evaluateEligibility(sites: readonly SiteStatus[]): Verdicts["Ready"] {
  const withoutNodes = sites.filter(({ fitNodesCount }) => fitNodesCount === 0);
  if (withoutNodes.length === 0) {
    return { status: "True", reason: "SitesFit", message: "each site has a node that could host a replica of a VM" };
  }
  const details = withoutNodes.map(({ name, nodesCount }) =>
    nodesCount === 0 ? `${name}: no node has its labels` : `${name}: none of its ${nodesCount} nodes is ready for VMs`,
  );
  return { status: "False", reason: "NodesMissing", message: `${details.join("; ")}; kubectl twinrun doctor says why` };
}

function evaluateOverlap({ splitSitePair, nodes }: ObservedSites): Verdicts["Stalled"] {
  const [first, second] = splitSitePair.spec.sites;
  const both = nodes.filter(
    (node) => hasLabels(node, first?.nodeSelector ?? {}) && hasLabels(node, second?.nodeSelector ?? {}),
  );
  if (both.length === 0) {
    return { status: "False", reason: "NotStalled", message: "nothing is blocked" };
  }
  const names = both.map(({ metadata }) => metadata.name).join(", ");
  const message = `${names}: with the labels of both sites a node belongs to neither; remove those of one site`;
  return { status: "True", reason: "SitesOverlap", message };
}

function evaluateRoundTrip(
  roundTripMs: number | undefined,
  maxMs: number,
  wasExceeded: boolean,
): Verdicts["RoundTripWithinBound"] {
  if (roundTripMs === undefined) {
    const message = "it is measured between nodes that have a VM's two replicas, and there is none yet";
    return { status: "Unknown", reason: "NotMeasured", message };
  }
  // The message has no measured value, because it changes all the time; roundTripMs has it.
  const bound = `${maxMs} ms`;
  return !exceedsRoundTripBound(roundTripMs, maxMs, wasExceeded)
    ? { status: "True", reason: "WithinBound", message: `no VM's best link takes longer than ${bound}` }
    : {
        status: "False",
        reason: "BoundExceeded",
        message: `a VM's best link takes longer than ${bound}; no further one is placed: fix it, or raise maxRoundTripMs and accept the latency`,
      };
}
