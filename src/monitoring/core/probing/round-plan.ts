/** Plan of one round: an assignment for each prober, and the guests whose stats are requested from each node. */
import type { ProbeSpec } from "../../../api/monitoring.ts";
import { type ProbeAssignment, TARGETS_MAX } from "../../api/prober-protocol.ts";
import type { ClusterNode } from "../../../cluster/core/objects/cluster-objects.ts";
import type { ProbedGuest } from "./probed-guest.ts";
import type { ProberState } from "./prober-plan.ts";
import { listServices, type ServiceAddress } from "./service-address.ts";

export type ReadyProber = Extract<ProberState, { tag: "ready" }>;

export type ProbingPlanInput = {
  readonly guests: readonly ProbedGuest[];
  readonly probers: readonly ProberState[];
  /** True if the prober did not respond in the previous round. */
  readonly isUnresponsive: (prober: ReadyProber) => boolean;
  readonly findService: (name: string) => ServiceAddress;
  readonly findNode: (name: string) => ClusterNode | undefined;
};

/** The prober that probes a guest, or the reason that there is none. */
export type ProbeSource =
  { readonly prober: ReadyProber; readonly path: string | undefined } | { readonly problem: string };

export type ProbingPlan = {
  /**
   * Every ready prober has one: an empty assignment stops its earlier probes, and detects that an unresponsive prober is back.
   */
  readonly assignments: ReadonlyMap<ReadyProber, ProbeAssignment>;
  readonly sources: ReadonlyMap<ProbedGuest, ProbeSource>;
};

/** The uid separates the samples of a deleted guest from those of a new one with the same name. */
export const formatProbeTargetId = ({ uid }: ProbedGuest, name: string): string => `${uid}/probe/${name}`;
/** Guests that depend on one Service share its probe. */
export const formatServiceTargetId = (service: string): string => `service/${service}`;

export const findNodeAddress = (node: ClusterNode | undefined): string | undefined =>
  node?.status?.addresses?.find(({ type }) => type === "InternalIP")?.address;

type Target = ProbeAssignment["targets"][number];
type Draft = { readonly targets: Map<string, Target>; readonly paths: Set<string> };

/** Plans for one namespace, so no assignment contains data of another. */
export function planProbing(input: ProbingPlanInput): ProbingPlan {
  const ready = input.probers.filter((prober) => prober.tag === "ready");
  const drafts = new Map(
    ready.map((prober): [ReadyProber, Draft] => [prober, { targets: new Map(), paths: new Set() }]),
  );
  const sources = new Map(input.guests.map((guest) => [guest, assignGuest(guest, input, drafts)]));
  const assignments = [...drafts].map(([prober, { targets, paths }]): [ReadyProber, ProbeAssignment] => [
    prober,
    { targets: [...targets.values()], paths: [...paths] },
  ]);
  return { assignments: new Map(assignments), sources };
}

/** Adds the guest's targets to the draft of the best prober that has capacity for them. */
function assignGuest(
  guest: ProbedGuest,
  input: ProbingPlanInput,
  drafts: ReadonlyMap<ReadyProber, Draft>,
): ProbeSource {
  if (guest.problem !== undefined) {
    return { problem: guest.problem };
  }
  const targets = listTargets(guest, input);
  const probers = rankProbers(guest, input);
  for (const prober of probers.filter((each) => each.tag === "ready")) {
    const draft = drafts.get(prober);
    if (draft !== undefined && draft.targets.size + targets.length <= TARGETS_MAX) {
      const path = prober.node === guest.primary?.node ? undefined : findPath(guest, probers, input);
      targets.forEach((target) => draft.targets.set(target.id, target));
      if (path !== undefined) {
        draft.paths.add(path);
      }
      return { prober, path };
    }
  }
  const full = `the probers of this network have ${TARGETS_MAX} probes each: remove probes, or move VMs to another namespace`;
  return { problem: probers.find((each) => each.tag === "unusable")?.problem ?? full };
}

/** Prefers the standby's prober. The one on the guest's own node bypasses the network and shares the node's problems. */
function rankProbers(guest: ProbedGuest, { probers, isUnresponsive }: ProbingPlanInput): readonly ProberState[] {
  const rank = (prober: ProberState): number => {
    const preference = prober.node === guest.primary?.node ? 2 : Number(!guest.nodes.includes(prober.node));
    return prober.tag === "ready" && isUnresponsive(prober) ? preference + 3 : preference;
  };
  return probers
    .filter(({ attachment }) => attachment === guest.network?.attachment)
    .sort((one, other) => rank(one) - rank(other));
}

function findPath(guest: ProbedGuest, probers: readonly ProberState[], input: ProbingPlanInput): string | undefined {
  const node = guest.primary?.node ?? "";
  if (guest.network?.attachment === undefined) {
    return findNodeAddress(input.findNode(node));
  }
  const colocated = probers.find((prober) => prober.node === node);
  return colocated?.tag === "ready" ? colocated.address : undefined;
}

function listTargets(guest: ProbedGuest, { findService }: ProbingPlanInput): readonly Target[] {
  const address = guest.target?.address ?? "";
  const probeTargets = (guest.spec.probes ?? []).map((each) => ({
    id: formatProbeTargetId(guest, each.name),
    address,
    probe: each,
  }));
  const services = listServices(guest).flatMap((name) => {
    const found = findService(name);
    return "problem" in found
      ? []
      : [{ id: formatServiceTargetId(name), address: found.address, probe: encodeConnect(found.port) }];
  });
  return [...probeTargets, ...services];
}

const encodeConnect = (port: number): ProbeSpec => ({ name: "service", port, reconnect: true });
