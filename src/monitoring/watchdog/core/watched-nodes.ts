/**
 * The watchdog's view of the nodes: which are silent, and what their peers report. Silence is measured only by the
 * watchdog's own clock, from the last report that it received.
 */
import { WATCHDOG_REPORT_INTERVAL_MS, type WatchdogReport } from "../../api/watchdog-report.ts";

/** A sender of reports: `node/NAME`, `operator`, or `monitoring`, which only sends heartbeats. */
export type WatchSource = {
  readonly name: string;
  /** The latest report, received at `heardAtMs`; undefined for an expected source that has never reported. */
  readonly news: WatchdogReport | undefined;
  readonly heardAtMs: number;
  /** When the node was last both silent and in maintenance; undefined if it has reported since. */
  readonly switchedOffAtMs?: number | undefined;
};

/** The nodes of each site, by its name; "" for those that belong to none. */
export type WatchedSites = Readonly<Record<string, readonly string[]>>;

export type WatchedNode = {
  readonly name: string;
  readonly site: string;
  readonly news: WatchdogReport | undefined;
  readonly heardAtMs: number;
  readonly isSilent: boolean;
  /** The node is in maintenance, is booting after one, or its agent recently shut down gracefully. */
  readonly isPlanned: boolean;
  /** A node that reports to the watchdog still reaches this node. */
  readonly isSeenByPeers: boolean;
  /** The time from which the node counts as silent. */
  readonly silentFromMs: number;
};

/** Fault codes that the watchdog evaluates itself, from which sources still reach the node. */
export const SILENCE_FAULT_CODES = ["HostSilent", "NodeAway", "AgentSilent"];

/** A node counts as silent after two missed messages. */
const SILENT_MS = 2.5 * WATCHDOG_REPORT_INTERVAL_MS;
/** One missed message is enough if a peer has lost the node too. */
const SILENT_WITH_PEERS_MS = 1.5 * WATCHDOG_REPORT_INTERVAL_MS;
/** A node that has never reported may still be joining the cluster, unless a peer has lost it. */
const FIRST_REPORT_TIMEOUT_MS = 5 * 60_000;
/** Grace period after a graceful shutdown, long enough to replace an agent or reboot a host. */
const SHUTDOWN_GRACE_MS = 10 * 60_000;
/** A node that was switched on after a maintenance, or with its site, has booted within this time, and its guests too. */
export const BOOT_GRACE_MS = 5 * 60_000;

export const isSourceReporting = ({ news: report, heardAtMs }: WatchSource, nowMs: number): boolean =>
  report !== undefined && nowMs - heardAtMs < SILENT_MS;

function listInMaintenance(sources: readonly WatchSource[]): readonly string[] {
  const reported = sources.find(({ name }) => name === "operator")?.news?.nodes ?? [];
  return reported.flatMap(({ name, isPlanned }) => (isPlanned ? [name] : []));
}

/** Remembers which nodes are silent in their maintenance, because their silence may outlast it. */
export function recordSwitchedOff(sources: readonly WatchSource[], nowMs: number): readonly WatchSource[] {
  const planned = new Set(listInMaintenance(sources).map((name) => `node/${name}`));
  return sources.map((source) =>
    planned.has(source.name) && !isSourceReporting(source, nowMs) ? { ...source, switchedOffAtMs: nowMs } : source,
  );
}

export function listWatchedNodes(
  sources: readonly WatchSource[],
  sites: WatchedSites | undefined,
  nowMs: number,
): readonly WatchedNode[] {
  const planned = new Set(listInMaintenance(sources));
  const peerViews = collectPeers(
    sources.flatMap((source) => (isSourceReporting(source, nowMs) ? (source.news ?? []) : [])),
  );
  return listExpectedNodes(sources, sites).map(({ name, site }) => {
    const expected: WatchSource = { name: `node/${name}`, news: undefined, heardAtMs: nowMs };
    const {
      news: report,
      heardAtMs,
      switchedOffAtMs = -Infinity,
    } = sources.find((each) => each.name === expected.name) ?? expected;
    const silentFromMs = heardAtMs + findSilenceTimeoutMs(name, report !== undefined, peerViews);
    const isInShutdownGrace = report?.isLeaving === true && nowMs - heardAtMs < SHUTDOWN_GRACE_MS;
    return {
      name,
      site,
      news: report,
      heardAtMs,
      isSilent: nowMs >= silentFromMs,
      isPlanned: isInShutdownGrace || planned.has(name) || nowMs - switchedOffAtMs < BOOT_GRACE_MS,
      isSeenByPeers: peerViews.reachable.has(name),
      silentFromMs,
    };
  });
}

/** The state of nodes according to their reporting peers. */
type PeerViews = {
  readonly reachable: ReadonlySet<string>;
  readonly silent: ReadonlySet<string>;
  /** Nodes that were reachable before and fell silent. */
  readonly lost: ReadonlySet<string>;
};

function collectPeers(reports: readonly WatchdogReport[]): PeerViews {
  const faults = reports.flatMap((each) => each.faults).filter(({ code }) => SILENCE_FAULT_CODES.includes(code));
  return {
    reachable: new Set(reports.flatMap(({ peersHeard }) => peersHeard)),
    silent: new Set(reports.flatMap(({ peersSilent }) => peersSilent)),
    lost: new Set(faults.map(({ node }) => node)),
  };
}

/** Time without a report after which a node counts as silent. */
function findSilenceTimeoutMs(node: string, hasReported: boolean, { reachable, silent, lost }: PeerViews): number {
  if (!hasReported && !lost.has(node)) {
    return FIRST_REPORT_TIMEOUT_MS;
  }
  return silent.has(node) && !reachable.has(node) ? SILENT_WITH_PEERS_MS : SILENT_MS;
}

/** The nodes to watch: those of the configuration, else those that the operator names, else all that ever reported. */
export function listExpectedNodes(
  sources: readonly WatchSource[],
  sites: WatchedSites | undefined,
): readonly { readonly name: string; readonly site: string }[] {
  if (sites !== undefined) {
    return Object.entries(sites).flatMap(([site, nodes]) => nodes.map((name) => ({ name, site })));
  }
  const reported = sources.find(({ name }) => name === "operator")?.news?.nodes;
  return (
    reported ??
    sources.flatMap(({ name }) => (name.startsWith("node/") ? [{ name: name.slice("node/".length), site: "" }] : []))
  );
}

/**
 * Returns true once it is known which other nodes are silent. Nodes report at different times, so one node of a lost
 * site is missed up to {@link WATCHDOG_REPORT_INTERVAL_MS} before the next, and must not be mistaken for the only one.
 */
export function isSilenceSettled(node: WatchedNode, others: readonly WatchedNode[]): boolean {
  return others.every(
    (other) => other === node || other.isSilent || other.heardAtMs >= node.heardAtMs + WATCHDOG_REPORT_INTERVAL_MS,
  );
}
