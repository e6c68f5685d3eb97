/** Builds one guest's round from the responses of its prober and its two nodes. Only its assigned targets are used. */
import type { NodeStats } from "../../api/node-stats.ts";
import { type ProbeAssignment, type ProbeResults, type ProbeSample, SAMPLES_MAX } from "../../api/prober-protocol.ts";
import { isSameJson, readObjects, readPath } from "../../../lib/json-merge.ts";
import type { MeasuredSide, MonitoringRound } from "../slowdown/monitoring-round.ts";
import type { ProbedGuest, ProbedSide } from "./probed-guest.ts";
import { formatProbeTargetId, formatServiceTargetId, type ProbeSource } from "./round-plan.ts";
import { listServices, type ServiceAddress } from "./service-address.ts";

/** A prober's response and its arrival time, or the error. */
export type ProberResponse = { readonly atMs: number } & (
  { readonly results: ProbeResults } | { readonly error: string }
);

/** The settings that are compared between rounds. */
export type RoundSettings = {
  readonly spec: unknown;
  readonly primary: string | undefined;
  readonly from: string | undefined;
};

export type GuestResponses = {
  readonly guest: ProbedGuest;
  readonly source: ProbeSource;
  readonly response: ProberResponse;
  readonly primary: NodeStats | undefined;
  readonly standby: NodeStats | undefined;
  readonly dependencies: MonitoringRound["dependencies"];
  readonly findService: (name: string) => ServiceAddress;
  readonly changes: readonly string[];
  readonly findSpare?: MonitoringRound["findSpare"];
};

/** Maximum length of a problem message in the status. */
const PROBLEM_LENGTH_MAX = 512;

const truncateProblem = (text: string): string =>
  text.length <= PROBLEM_LENGTH_MAX ? text : `${text.slice(0, PROBLEM_LENGTH_MAX - 3).toWellFormed()}...`;

/**
 * Reduces a prober's unvalidated response to the assigned targets, so that the assignment bounds the cost of validation.
 */
export function filterAssigned(response: unknown, assignment: ProbeAssignment): unknown {
  const filter = (list: string, [key, samplesKey]: readonly [string, string], assigned: readonly string[]): unknown => {
    const given = new Map(readObjects(response, list).map((entry) => [entry[key], entry[samplesKey]]));
    return assigned.flatMap((id) => {
      const own = given.get(id);
      return own === undefined ? [] : [{ [key]: id, [samplesKey]: Array.isArray(own) ? own.slice(-SAMPLES_MAX) : own }];
    });
  };
  const ids = assignment.targets.map(({ id }) => id);
  const [targets, paths] = [
    filter("targets", ["id", "samples"], ids),
    filter("paths", ["address", "roundTripsMs"], assignment.paths),
  ];
  return Array.isArray(readPath(response, "targets")) ? { targets, paths, own: readPath(response, "own") } : undefined;
}

export function encodeGuestRound(responses: GuestResponses): MonitoringRound {
  const { guest, response, dependencies, findService, changes, findSpare } = responses;
  const { namespace, name, mode, spec, isInSync, hasDurableCommits } = guest;
  const problems = listServices(guest).flatMap((service) => {
    const found = findService(service);
    return "problem" in found ? [[service, truncateProblem(found.problem)] as const] : [];
  });
  return {
    atMs: response.atMs,
    namespace,
    name,
    mode,
    spec,
    probed: encodeProbed(responses),
    primary: encodeMeasured(guest, guest.primary, responses.primary),
    standby: encodeMeasured(guest, guest.standby, responses.standby),
    isInSync,
    hasDurableCommits,
    findSpare,
    dependencies,
    serviceProblems: Object.fromEntries(problems),
    changes,
  };
}

function encodeProbed({ guest, source, response, findService }: GuestResponses): MonitoringRound["probed"] {
  if ("problem" in source) {
    return { problem: truncateProblem(source.problem) };
  }
  if ("error" in response) {
    const { node, name } = source.prober;
    const remedy = `a NetworkPolicy of the namespace must allow Twinrun's operator to reach pod ${name}`;
    return { problem: truncateProblem(`the prober on ${node} does not respond; ${remedy}: ${response.error}`) };
  }
  const { targets, paths, own } = response.results;
  const find = (id: string): readonly ProbeSample[] => targets.find((target) => target.id === id)?.samples ?? [];
  const services = listServices(guest).filter((name) => !("problem" in findService(name)));
  return {
    probes: Object.fromEntries(
      (guest.spec.probes ?? []).map(({ name }) => [name, find(formatProbeTargetId(guest, name))]),
    ),
    services: Object.fromEntries(services.map((name) => [name, find(formatServiceTargetId(name))])),
    pathMs: paths.find(({ address }) => address === source.path)?.roundTripsMs ?? [],
    own,
  };
}

function encodeMeasured(
  { guest }: ProbedGuest,
  probed: ProbedSide | undefined,
  stats: NodeStats | undefined,
): MeasuredSide | undefined {
  if (probed === undefined || stats === undefined) {
    return undefined;
  }
  const { guests, ...node } = stats;
  const side = guests.find((each) => each.guest === guest);
  // Agents may name a disk by QEMU's device.
  const volumes = (side?.disks ?? []).flatMap(({ id }) => {
    const claim = Object.entries(probed.claims).find(([volume]) => id === volume || id === `ua-${volume}`)?.[1];
    return claim === undefined ? [] : [[id, claim] as const];
  });
  return side && { node: { ...node, node: probed.node }, side, volumes: Object.fromEntries(volumes) };
}

/** Lists changes that the stats do not show. A change of prober caused by a takeover is not listed separately. */
export function listRoundChanges(before: RoundSettings | undefined, now: RoundSettings): readonly string[] {
  if (before === undefined) {
    return [];
  }
  const { from } = now;
  const hasMoved =
    before.primary === now.primary && before.from !== undefined && from !== undefined && before.from !== from;
  return [
    ...(isSameJson(before.spec, now.spec) ? [] : ["the spec was edited"]),
    ...(hasMoved ? [`probing moved to ${from}`] : []),
  ];
}

/** The ProtectedVMs that a guest depends on, by their names. */
export const listDependencies = ({ spec }: ProbedGuest): readonly string[] =>
  (spec.dependsOn ?? []).flatMap(({ protectedVm }) => protectedVm ?? []);

/** Orders the guests of one namespace so that each comes after what it depends on. A cycle is cut where it closes. */
export function sortDependenciesFirst(guests: readonly ProbedGuest[]): readonly ProbedGuest[] {
  const waiting = new Map(guests.map((guest) => [guest.name, guest]));
  const sorted: ProbedGuest[] = [];
  // An explicit stack, because a tenant controls the length of a dependency chain.
  const stack = guests.map(({ name }): string | ProbedGuest => name).reverse();
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    if (typeof next !== "string") {
      sorted.push(next);
      continue;
    }
    const guest = waiting.get(next);
    waiting.delete(next);
    stack.push(...(guest === undefined ? [] : [guest, ...listDependencies(guest)]));
  }
  return sorted;
}
