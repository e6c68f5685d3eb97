/**
 * Fault aggregation and isolation for a guest, based on agent reports and node status.
 *
 *   OutOfService <----> InService        as reported by the agents
 *         \               /
 *          +--> Isolated +               after several incidents within an hour, until a user clears it
 *
 * A flapping component does more harm than an absent one: each recovery costs a full resync and protects only until the
 * next failure. Isolation only prevents a new resync to the node. A primary keeps running, and a standby that is in
 * sync remains one.
 *
 * Records survive the loss of an agent's records, the replacement of a side, and an operator crash.
 */
import type { FaultStatus, ObservedFault } from "../../../api/fault.ts";
import { FAULTS } from "./fault-catalogue.ts";
import { INCIDENT_WINDOW_MS, INCIDENTS_MAX } from "./fault-log.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

/** A node with a side of the guest. */
export type FaultSide = {
  readonly node: string;
  /** The faults that the node's agent reports; undefined if it has never reported or does not answer now. */
  readonly seen: readonly ObservedFault[] | undefined;
  /** Time since which the node has been NotReady, if for longer than a restart takes. */
  readonly lostSinceMs: number | undefined;
  /** On a cordoned node, loss of the node or its agent is not a fault. */
  readonly isCordoned: boolean;
  /** The node is in maintenance, so its absence is no fault. */
  readonly isInMaintenance: boolean;
};

export type FaultsInput = {
  readonly previous: readonly FaultStatus[];
  readonly sides: readonly FaultSide[];
  /** Checks the readiness of a node that no longer hosts a side. */
  readonly isReady: (node: string) => boolean;
  /** A component that goes out of service this often within an hour is isolated. */
  readonly limit: number;
  /** The user's request to clear faults: a component, a node, NODE/COMPONENT, or `all`. */
  readonly clear: string | undefined;
  readonly nowMs: number;
};

export const COMPONENT_FAULTS_MAX = 32;

export function mergeFaults(input: FaultsInput): readonly FaultStatus[] {
  const seen = [...listReported(input), ...listLost(input)];
  const known = seen.map((each) => mergeReported(findMatching(input.previous, each), each));
  const others = input.previous
    .filter((record) => findMatching(known, record) === undefined)
    .flatMap((record) => resolveUnreported(record, input));
  const cleared = [...known, ...others].map((record) => applyMaintenance(clearRecord(record, input), input));
  return limitFaults(cleared.map((record) => evaluateIsolation(record, cleared, input)));
}

type Identity = Pick<FaultStatus, "node" | "component" | "code">;

const findMatching = <Record extends Identity>(records: readonly Record[], { node, component, code }: Identity) =>
  records.find((each) => each.node === node && each.component === component && each.code === code);

/** Both agents may report the same fault; the later report counts. */
function listReported({ sides }: FaultsInput): readonly ObservedFault[] {
  const all = sides
    .flatMap(({ seen }) => seen ?? [])
    .toSorted((left, right) => compareTimes(right.lastAt, left.lastAt));
  return all.filter((record) => findMatching(all, record) === record);
}

/** Builds records for NotReady nodes. Recovered nodes are resolved with the other unreported faults. */
function listLost({ sides, previous, nowMs }: FaultsInput): readonly ObservedFault[] {
  return sides.flatMap(({ node, lostSinceMs }) => {
    // If the node does not exist any more, the time of its loss is not known.
    const lostAt = lostSinceMs === undefined ? undefined : encodeTime(lostSinceMs === 0 ? nowMs : lostSinceMs);
    return lostAt === undefined ? [] : [encodeLost(node, lostAt, previous)];
  });
}

function encodeLost(node: string, lostAt: string, previous: readonly FaultStatus[]): ObservedFault {
  const identity = { node, component: "host", code: "NodeAway" } as const;
  const known = findMatching(previous, identity);
  const isOutOfService = previous.some(
    (each) => each.node === node && each.component === "host" && each.repairedAt === undefined,
  );
  const { done, remedy } = FAULTS.NodeAway;
  const text = { message: `node ${node} is NotReady`, done, remedy };
  if (known !== undefined && isSameLoss(known, lostAt)) {
    const { firstAt, lastAt, count } = known;
    return { ...identity, ...text, state: "OutOfService", firstAt, lastAt, count, incidents: [] };
  }
  const count = (known?.count ?? 0) + 1;
  const times = { firstAt: known?.firstAt ?? lostAt, lastAt: lostAt, incidents: isOutOfService ? [] : [lostAt] };
  return { ...identity, ...text, ...times, state: "OutOfService", count };
}

const isSameLoss = ({ repairedAt, lastAt }: FaultStatus, lostAt: string): boolean =>
  repairedAt === undefined || compareTimes(lastAt, lostAt) >= 0;

function mergeReported(known: FaultStatus | undefined, seen: ObservedFault): FaultStatus {
  if (known === undefined) {
    return { ...seen };
  }
  // An agent that reports a lower count than the record has forgotten the earlier occurrences.
  const isNew = compareTimes(seen.lastAt, known.lastAt) > 0;
  const count = seen.count >= known.count ? seen.count : known.count + (isNew ? 1 : 0);
  const firstAt = compareTimes(seen.firstAt, known.firstAt) < 0 ? seen.firstAt : known.firstAt;
  const incidents = filterRecent([...known.incidents, ...seen.incidents]);
  const { clearedAt } = known;
  return { ...seen, firstAt, count, incidents, ...omitUndefined({ clearedAt }) };
}

/** Retains the hour before the newest incident, so that the result does not change merely because time passes. */
function filterRecent(incidents: readonly string[]): string[] {
  const sorted = [...new Set(incidents)].toSorted(compareTimes);
  const newestMs = Date.parse(sorted.at(-1) ?? "");
  return sorted.filter((at) => newestMs - Date.parse(at) < INCIDENT_WINDOW_MS).slice(-INCIDENTS_MAX);
}

/** Resolves a record that no agent reports any more. */
function resolveUnreported(record: FaultStatus, { sides, isReady, nowMs }: FaultsInput): readonly FaultStatus[] {
  const { node, state, repairedAt } = record;
  const own = sides.find((side) => side.node === node);
  if (own === undefined && !isNodeFault(record) && state !== "Isolated") {
    return []; // No agent will ever report its recovery.
  }
  const isDone =
    repairedAt !== undefined ||
    (own === undefined ? isNodeFault(record) && isReady(node) : hasRecovered(record, own, sides));
  return [isDone ? { ...record, state: "InService", repairedAt: repairedAt ?? encodeTime(nowMs) } : record];
}

/** A component has recovered once the agent that would detect the fault no longer reports it. */
function hasRecovered(record: FaultStatus, own: FaultSide, sides: readonly FaultSide[]): boolean {
  if (record.code === "NodeAway") {
    return own.lostSinceMs === undefined;
  }
  return sides.some((side) => (side === own) !== isNodeFault(record) && side.seen !== undefined);
}

export const matchesClearRequest = (
  clear: string,
  { node, component }: Pick<FaultStatus, "node" | "component">,
): boolean => clear === "all" || clear === component || clear === node || clear === `${node}/${component}`;

/** Clearing makes earlier incidents stop counting, so a repeated request finds nothing left to do. */
function clearRecord(record: FaultStatus, { clear, sides, previous, nowMs }: FaultsInput): FaultStatus {
  const now = encodeTime(nowMs);
  // Merging has replaced the record's state, and the incidents that isolated it may be those of the component's other faults.
  const isIsolated = findMatching(previous, record)?.state === "Isolated";
  const hasIncidents = listCountedIncidents(record).length > 0;
  if (isClearRequested(clear, record) && (isIsolated || hasIncidents)) {
    return clearIncidents(record, now);
  }
  return !isIsolated && isPlannedOutage(record, sides) && hasIncidents ? { ...record, clearedAt: now } : record;
}

function clearIncidents(record: FaultStatus, now: string): FaultStatus {
  // An agent whose clock is ahead reports incidents in the future.
  const clearedAt = record.incidents.reduce((latest, at) => (compareTimes(at, latest) > 0 ? at : latest), now);
  return { ...withoutIsolation(record), clearedAt };
}

/** Clears the isolated host and agent of each node for which `isNeeded` is true, as a user would. */
export function clearNeededHosts(
  faults: readonly FaultStatus[],
  isNeeded: (node: string) => boolean,
  nowMs: number,
): readonly FaultStatus[] {
  const isolated = faults.filter(
    (record) => record.state === "Isolated" && isNodeFault(record) && isNeeded(record.node),
  );
  const isCleared = ({ node, component }: FaultStatus): boolean =>
    isolated.some((each) => each.node === node && each.component === component);
  return limitFaults(faults.map((record) => (isCleared(record) ? clearIncidents(record, encodeTime(nowMs)) : record)));
}

const isClearRequested = (clear: string | undefined, record: FaultStatus): boolean =>
  clear !== undefined && matchesClearRequest(clear, record);

function isPlannedOutage(record: FaultStatus, sides: readonly FaultSide[]): boolean {
  const own = sides.find(({ node }) => node === record.node);
  return own?.isInMaintenance === true || (own?.isCordoned === true && isNodeFault(record));
}

/** While a node is in maintenance its faults do not count. */
function applyMaintenance(record: FaultStatus, { sides, previous, nowMs }: FaultsInput): FaultStatus {
  const isUnderMaintenance = sides.some(({ node, isInMaintenance }) => node === record.node && isInMaintenance);
  const repairedAt = record.repairedAt ?? findMatching(previous, record)?.repairedAt ?? encodeTime(nowMs);
  return isUnderMaintenance ? { ...record, state: "InService", repairedAt } : record;
}

const isNodeFault = ({ component }: FaultStatus): boolean => component === "host" || component === "agent";

/** Lists incidents that were neither cleared nor planned. */
export const listCountedIncidents = ({ incidents, clearedAt }: FaultStatus): readonly string[] =>
  incidents.filter((at) => clearedAt === undefined || compareTimes(at, clearedAt) > 0);

const withoutIsolation = (record: FaultStatus): FaultStatus => ({
  ...record,
  state: record.repairedAt === undefined ? "OutOfService" : "InService",
});

/**
 * Decides whether a component is isolated. It stays isolated until it is cleared; all faults of the component are counted
 * together.
 */
function evaluateIsolation(
  record: FaultStatus,
  all: readonly FaultStatus[],
  { previous, limit, clear }: FaultsInput,
): FaultStatus {
  const componentFaults = all.filter(({ node, component }) => node === record.node && component === record.component);
  const incidents = filterRecent(componentFaults.flatMap(listCountedIncidents));
  const isIsolated = !isClearRequested(clear, record) && findMatching(previous, record)?.state === "Isolated";
  const isNewest = componentFaults.every(({ lastAt }) => compareTimes(lastAt, record.lastAt) <= 0);
  return isIsolated || (incidents.length >= limit && isNewest) ? { ...record, state: "Isolated" } : record;
}

function limitFaults(records: readonly FaultStatus[]): readonly FaultStatus[] {
  const rank = ({ state }: FaultStatus): number => ({ Isolated: 0, OutOfService: 1, InService: 2 })[state];
  return records
    .toSorted((left, right) => rank(left) - rank(right) || compareTimes(right.lastAt, left.lastAt))
    .slice(0, COMPONENT_FAULTS_MAX);
}

/** Times are compared as numbers, because an agent and a server may write the same time differently. */
const compareTimes = (left: string, right: string): number => Date.parse(left) - Date.parse(right);

/** Components whose isolation blocks a resync to their node. Links and uplinks do not. */
const BLOCKS_RESYNC = /^(host|agent|engine|qemu|memory|disk\/.*)$/;

/** Finds the isolated component that blocks a resync to a node, if any. */
export function findIsolation(faults: readonly FaultStatus[], node: string): FaultStatus | undefined {
  return faults.find(
    (record) => record.node === node && record.state === "Isolated" && BLOCKS_RESYNC.test(record.component),
  );
}

/** Lists nodes that are excluded from new placements, because a component that all guests share is isolated. */
export function listIsolatedNodes(faults: readonly FaultStatus[]): ReadonlySet<string> {
  const isNodeWide = (component: string): boolean => /^(host|agent|uplink\/.*)$/.test(component);
  const isolated = faults.filter(({ component, state }) => state === "Isolated" && isNodeWide(component));
  return new Set(isolated.map(({ node }) => node));
}

/** Lists the names of links to avoid while another link is available. */
export function listIsolatedLinks(faults: readonly FaultStatus[]): readonly string[] {
  return faults
    .filter(({ component, state }) => state === "Isolated" && component.startsWith("link/"))
    .map(({ component }) => component.slice("link/".length));
}
