/** Monitoring view of a guest with probes: its nodes, network and address. */
import { isTrue } from "../../../api/conditions.ts";
import type { FaultStatus } from "../../../api/fault.ts";
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { MonitoringSpec } from "../../../api/monitoring.ts";
import type { MonitoringStatus } from "../../../api/monitoring-status.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import type { ProtectedVm } from "../../../api/protected-vm.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { type Json, readObjects, readText } from "../../../lib/json-merge.ts";
import {
  isTerminating,
  type ObjectName,
  type Vmi,
  type VmiInterface,
} from "../../../cluster/core/objects/cluster-objects.ts";
import { isLostPort } from "../../../cluster/core/objects/switchover-preconditions.ts";
import { claimNameOf } from "../../../cluster/core/guest/guest-source.ts";

export type ProbeTarget = NonNullable<MonitoringStatus["target"]>;

export type ProbedSide = {
  readonly node: string;
  /** The side's claim names by volume name. */
  readonly claims: Readonly<Record<string, string>>;
};

export type ProbedNetwork = {
  /** The name in the VirtualMachine. */
  readonly name: string;
  /** NAMESPACE/NAME of the NetworkAttachmentDefinition for probers; undefined on the pod network. */
  readonly attachment: string | undefined;
};

export type ProbedGuest = {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
  /** The name by which agents know the guest. */
  readonly guest: string;
  readonly mode: ProtectedVm["spec"]["mode"];
  readonly spec: MonitoringSpec;
  /** The nodes that need a prober for this guest. */
  readonly nodes: readonly string[];
  /** Undefined while the guest has no instance. */
  readonly network: ProbedNetwork | undefined;
  readonly tolerations: readonly Json[];
  /** When a port of the guest has left its bridge. The other pods in that bridge have lost theirs too. */
  readonly lostPorts: readonly Pick<FaultStatus, "node" | "lastAt">[];
  readonly primary: ProbedSide | undefined;
  readonly standby: ProbedSide | undefined;
  readonly isInSync: boolean;
  readonly hasDurableCommits: boolean;
  /** The last known address; it is kept also while the guest is not probed. */
  readonly target: ProbeTarget | undefined;
  /** The reason that the guest is not being probed, with the remedy. */
  readonly problem: string | undefined;
};

export type ProbedVm = Pick<ProtectedVm, "spec" | "status"> & { readonly metadata: ObjectMeta };

export type ProbedFacts = {
  readonly protectedVm: ProbedVm;
  readonly pair: GuestPair | undefined;
  readonly findVmi: (name: ObjectName) => Vmi | undefined;
  /** The address at which the guest was probed before. */
  readonly known: ProbeTarget | undefined;
};

export function viewProbedGuest(facts: ProbedFacts): ProbedGuest {
  const { metadata, spec, status = {} } = facts.protectedVm;
  const { namespace = "", name, uid = "" } = metadata;
  const sides = listSides(facts);
  const [primary, standby] = [status.primary, status.standby].map((role) =>
    sides.find(({ node }) => node === role?.node),
  );
  return {
    namespace,
    name,
    uid,
    guest: status.guest ?? "",
    mode: spec.mode,
    spec: spec.monitoring ?? {},
    nodes: sides.map(({ node }) => node),
    lostPorts: status.faults?.filter(isLostPort) ?? [],
    primary: primary && encodeProbedSide(primary),
    standby: standby && encodeProbedSide(standby),
    isInSync: isTrue(status.conditions, "InSync"),
    hasDurableCommits: hasDurableStandby(facts.protectedVm),
    ...viewConnectivity(facts, primary, sides),
  };
}

const hasDurableStandby = ({ status }: ProbedVm): boolean =>
  status?.replicas?.find(({ node }) => node === status.standby?.node)?.content?.hasAllCommits === true;

/** Derives network and address from the guest's VMIs. The primary's VMI takes precedence. */
function viewConnectivity(
  facts: ProbedFacts,
  primary: Side | undefined,
  sides: readonly Side[],
): Pick<ProbedGuest, "network" | "tolerations" | "target" | "problem"> {
  const { protectedVm } = facts;
  const instances = [primary, ...sides].flatMap((side) => side?.vmi ?? []);
  const given = findNetwork(protectedVm, instances[0]);
  const target = given && findNetworkAddress(facts, given, { running: primary?.vmi, instances });
  return {
    network: given && encodeNetwork(protectedVm, given),
    tolerations: readObjects(instances[0]?.spec, "tolerations"),
    target: instances.length === 0 ? facts.known : target,
    problem: explainInactive(protectedVm, primary) ?? explainTarget(protectedVm, given, target),
  };
}

type Side = { readonly node: string; readonly vmi: Vmi | undefined };

/** The guest of a recovery test has the address of the real one in its memory and on its disks, so it never gets a prober. */
function listSides({ protectedVm, pair, findVmi }: ProbedFacts): readonly Side[] {
  const sides = isTerminating(protectedVm) || isRecoveryTest(protectedVm) ? [] : (pair?.spec.sides ?? []);
  return sides.map(({ node, vmi }) => ({ node, vmi: findVmi(vmi) }));
}

const isRecoveryTest = ({ spec }: ProbedVm): boolean => spec.recoverFrom?.use === "Test";

function encodeProbedSide({ node, vmi }: Side): ProbedSide {
  const claims = readObjects(vmi?.spec, "volumes").flatMap((volume) => {
    const claim = claimNameOf(volume);
    return claim === undefined ? [] : [[readText(volume, "name") ?? "", claim] as const];
  });
  return { node, claims: Object.fromEntries(claims) };
}

function findNetwork({ spec }: ProbedVm, vmi: Vmi | undefined): Json | undefined {
  const desired = spec.monitoring?.network?.name;
  return readObjects(vmi?.spec, "networks").find((each) => desired === undefined || each["name"] === desired);
}

function encodeNetwork({ metadata, spec }: ProbedVm, network: Json): ProbedNetwork {
  const given = spec.monitoring?.network?.attachment ?? readText(network, "multus", "networkName");
  const attachment = given === undefined || given.includes("/") ? given : `${metadata.namespace ?? ""}/${given}`;
  return { name: readText(network, "name") ?? "", attachment };
}

type Instances = { readonly running: Vmi | undefined; readonly instances: readonly Vmi[] };

export function findNetworkAddress(
  facts: Pick<ProbedFacts, "protectedVm" | "known">,
  given: Json,
  { running, instances }: Instances,
): ProbeTarget | undefined {
  const network = readText(given, "name") ?? "";
  const reported = findInterface(running, network)?.ipAddress;
  // An address on the pod network belongs to the pod, and is reused by an unrelated pod after its deletion.
  if (given["multus"] === undefined) {
    return reported === undefined ? undefined : { network, address: reported };
  }
  const known = facts.known?.network === network ? facts.known.address : undefined;
  const otherAddresses = instances.map((vmi) => findInterface(vmi, network)?.ipAddress);
  const preferred = hasForeignAddress(facts.protectedVm, running, network) ? [known, reported] : [reported, known];
  const address = [...preferred, ...otherAddresses].find((each) => each !== undefined);
  return address === undefined ? undefined : { network, address };
}

const findInterface = (vmi: Vmi | undefined, network: string): VmiInterface | undefined =>
  vmi?.status?.interfaces?.find(({ name }) => name === network);

/**
 * A guest that moved with its memory keeps its address. Without a guest agent, the VMI reports its own pod's address instead.
 */
const hasForeignAddress = ({ spec }: ProbedVm, vmi: Vmi | undefined, network: string): boolean =>
  spec.mode === "FaultTolerant" &&
  vmi?.metadata.annotations?.[vmiAnnotations.startedAs] === "standby" &&
  findInterface(vmi, network)?.infoSource?.includes("guest-agent") !== true;

function explainInactive(protectedVm: ProbedVm, primary: Side | undefined): string | undefined {
  const { guestState, power, conditions = [] } = protectedVm.status ?? {};
  if (isTerminating(protectedVm)) {
    return "the ProtectedVM is being deleted";
  }
  if (isRecoveryTest(protectedVm)) {
    return "the VM of a recovery test is isolated from the network, and is not probed";
  }
  const isOff = conditions.some(({ type, reason }) => type === "Ready" && ["NotRunning", "Creating"].includes(reason));
  if (primary?.vmi === undefined || isOff) {
    return "the VM is not running; see condition Ready";
  }
  return guestState === undefined ? power?.message : `the VM is ${guestState.toLowerCase()}`;
}

function explainTarget(
  { spec }: ProbedVm,
  network: Json | undefined,
  target: ProbeTarget | undefined,
): string | undefined {
  const desired = spec.monitoring?.network?.name;
  if (network === undefined) {
    return desired === undefined
      ? "the VM has no network"
      : `the VM has no network ${desired}: set spec.monitoring.network.name to one of its networks`;
  }
  return target === undefined
    ? `KubeVirt reports no address of the VM on network ${readText(network, "name") ?? ""}: run qemu-guest-agent in the guest`
    : undefined;
}
