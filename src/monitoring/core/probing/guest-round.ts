/** Builds one guest's round from the responses of its prober and its two nodes. Only its assigned targets are used. */
import { type NodeStats } from "../../api/node-stats.ts";
import { type ProbeOrder, type ProbeResults, type ProbeSample, SAMPLES_MAX } from "../../api/prober-protocol.ts";
import { isSameJson, readObjects, readPath } from "../../../lib/json-merge.ts";
import { type MeasuredSide, type MonitoringRound } from "../slowdown/monitoring-round.ts";
import { type ProbedGuest, type ProbedSide } from "./probed-guest.ts";
import { nameProbeTarget, nameServiceTarget, type Vantage } from "./round-plan.ts";
import { listServices, type ServiceAddress } from "./service-address.ts";

/** A prober's response and its arrival time, or the error. */
export type ProberAnswer = { readonly atMs: number } & (
  { readonly results: ProbeResults } | { readonly error: string }
);

/** The settings that are compared between rounds. */
export type RoundSetting = {
  readonly spec: unknown;
  readonly primary: string | undefined;
  readonly from: string | undefined;
};

export type GuestAnswers = {
  readonly guest: ProbedGuest;
  readonly vantage: Vantage;
  readonly answer: ProberAnswer;
  readonly primary: NodeStats | undefined;
  readonly standby: NodeStats | undefined;
  readonly dependencies: MonitoringRound["dependencies"];
  readonly findService: (name: string) => ServiceAddress;
  readonly changes: readonly string[];
};

/** Maximum length of a problem message in the status. */
const TROUBLE_LENGTH_MAX = 512;

const cutTrouble = (text: string): string =>
  text.length <= TROUBLE_LENGTH_MAX ? text : `${text.slice(0, TROUBLE_LENGTH_MAX - 3).toWellFormed()}...`;

/**
 * Reduces a prober's unvalidated response to the assigned targets, so that the assignment bounds the cost of validation.
 */
export function keepOrdered(answer: unknown, order: ProbeOrder): unknown {
  const keep = (list: string, [key, figures]: readonly [string, string], ordered: readonly string[]): unknown => {
    const given = new Map(readObjects(answer, list).map((entry) => [entry[key], entry[figures]]));
    return ordered.flatMap((id) => {
      const own = given.get(id);
      return own === undefined ? [] : [{ [key]: id, [figures]: Array.isArray(own) ? own.slice(-SAMPLES_MAX) : own }];
    });
  };
  const ids = order.targets.map(({ id }) => id);
  const [targets, paths] = [
    keep("targets", ["id", "samples"], ids),
    keep("paths", ["address", "roundTripsMs"], order.paths),
  ];
  return Array.isArray(readPath(answer, "targets")) ? { targets, paths, own: readPath(answer, "own") } : undefined;
}

export function encodeGuestRound(answers: GuestAnswers): MonitoringRound {
  const { guest, answer, dependencies, findService, changes } = answers;
  const { namespace, name, mode, spec, isInSync } = guest;
  const troubles = listServices(guest).flatMap((service) => {
    const found = findService(service);
    return "trouble" in found ? [[service, cutTrouble(found.trouble)] as const] : [];
  });
  return {
    atMs: answer.atMs,
    namespace,
    name,
    mode,
    spec,
    probed: encodeProbed(answers),
    primary: encodeMeasured(guest, guest.primary, answers.primary),
    standby: encodeMeasured(guest, guest.standby, answers.standby),
    isInSync,
    dependencies,
    serviceTroubles: Object.fromEntries(troubles),
    changes,
  };
}

function encodeProbed({ guest, vantage, answer, findService }: GuestAnswers): MonitoringRound["probed"] {
  if ("trouble" in vantage) {
    return { trouble: cutTrouble(vantage.trouble) };
  }
  if ("error" in answer) {
    const { node, name } = vantage.prober;
    const remedy = `a NetworkPolicy of the namespace must allow Twinrun's operator to reach pod ${name}`;
    return { trouble: cutTrouble(`the prober on ${node} does not respond; ${remedy}: ${answer.error}`) };
  }
  const { targets, paths, own } = answer.results;
  const find = (id: string): readonly ProbeSample[] => targets.find((target) => target.id === id)?.samples ?? [];
  const services = listServices(guest).filter((name) => !("trouble" in findService(name)));
  return {
    probes: Object.fromEntries((guest.spec.probes ?? []).map(({ name }) => [name, find(nameProbeTarget(guest, name))])),
    services: Object.fromEntries(services.map((name) => [name, find(nameServiceTarget(name))])),
    pathMs: paths.find(({ address }) => address === vantage.path)?.roundTripsMs ?? [],
    own,
  };
}

function encodeMeasured(
  { guest }: ProbedGuest,
  probed: ProbedSide | undefined,
  figures: NodeStats | undefined,
): MeasuredSide | undefined {
  if (probed === undefined || figures === undefined) {
    return undefined;
  }
  const { guests, ...node } = figures;
  const side = guests.find((each) => each.guest === guest);
  // Agents may name a disk by QEMU's device.
  const volumes = (side?.disks ?? []).flatMap(({ id }) => {
    const claim = Object.entries(probed.claims).find(([volume]) => id === volume || id === `ua-${volume}`)?.[1];
    return claim === undefined ? [] : [[id, claim] as const];
  });
  return side && { node: { ...node, node: probed.node }, side, volumes: Object.fromEntries(volumes) };
}

/** Lists changes that the stats do not show. A change of prober caused by a takeover is not listed separately. */
export function listRoundChanges(before: RoundSetting | undefined, now: RoundSetting): readonly string[] {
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
