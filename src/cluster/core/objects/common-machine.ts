/**
 * Selection of a CPU (common-cpu.ts) and a versioned machine type that both nodes support, according to KubeVirt's node labels.
 *
 * One QEMU's state is loaded into the other, so their configuration must match. An alias such as q35 changes meaning
 * when one node is upgraded, and host-model differs between nodes, so both are resolved to concrete values.
 */
import { listFacts, readFact } from "../../../api/machine-facts.ts";
import type { RunningMachine } from "../../../api/running-machine.ts";
import { parseTscFrequency } from "../../../lib/tsc.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import {
  canRunHostMode,
  chooseCpu,
  type CommonCpu,
  findFeatureConflict,
  findVendorConflict,
  supportsCpu,
} from "./common-cpu.ts";
import type { InstanceSummary } from "./instance-summary.ts";
import { listKubevirtLabels, readNodeCpu } from "./node-cpu.ts";
import { canProvideTsc, findMissingTsc, findTscConflict } from "./node-tsc.ts";
import { isNamedCpuModel } from "./requested-cpu.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";
import { asText } from "../../../lib/json-merge.ts";

/** The machine that both sides get. A field that is absent is left to KubeVirt, because no node has labels for it. */
export type MachineModel = CommonCpu & {
  readonly type?: string | undefined;
  /** In Hz, of a VM for which KubeVirt configures one; see machine-pinning.ts. */
  readonly tscFrequency?: number | undefined;
};

export type MachineChoice =
  { readonly tag: "chosen"; readonly machine: MachineModel } | { readonly tag: "none"; readonly message: string };

const TYPE_LABEL = "machine-type";

/** `first` is the node on which the VM starts. */
export function chooseMachine(instanceSpec: InstanceSpec, first: ClusterNode, second: ClusterNode): MachineChoice {
  const choice = chooseCpu(instanceSpec, readNodeCpu(first), readNodeCpu(second));
  const type = chooseType(asText(instanceSpec.domain?.machine?.type), first, second);
  if (choice.tag === "none") {
    return choice;
  }
  const conflict = findMissingTsc(instanceSpec, [first, second]) ?? findTscConflict(instanceSpec, first, second);
  if (conflict !== undefined) {
    return { tag: "none", message: conflict };
  }
  return type.tag === "none" ? type : { tag: "chosen", machine: { type: type.value, ...choice.cpu } };
}

type Choice =
  { readonly tag: "chosen"; readonly value: string | undefined } | { readonly tag: "none"; readonly message: string };

function chooseType(requested: string | undefined, first: ClusterNode, second: ClusterNode): Choice {
  const [firstLabels, secondLabels] = [listKubevirtLabels(first, TYPE_LABEL), listKubevirtLabels(second, TYPE_LABEL)];
  if (firstLabels.length === 0 && secondLabels.length === 0) {
    return { tag: "chosen", value: requested };
  }
  if (requested !== undefined && isVersioned(requested)) {
    return requireType(requested, [first, second]);
  }
  const family = familyOf(requested ?? defaultType(first));
  const common = firstLabels.filter(
    (type) => type.startsWith(family) && isVersioned(type) && secondLabels.includes(type),
  );
  const newest = [...common].sort(byVersion).at(-1);
  return newest === undefined
    ? { tag: "none", message: `${formatNodes(first, second)} have no versioned machine type ${family}... in common` }
    : { tag: "chosen", value: newest };
}

function requireType(requested: string, nodes: readonly ClusterNode[]): Choice {
  const unable = nodes.filter((node) => !listKubevirtLabels(node, TYPE_LABEL).includes(requested));
  const names = unable.map(({ metadata }) => metadata.name).join(" and ");
  return unable.length === 0
    ? { tag: "chosen", value: requested }
    : { tag: "none", message: `${names} cannot provide the machine type ${requested} that the VM requests` };
}

const formatNodes = (first: ClusterNode, second: ClusterNode): string =>
  `${first.metadata.name} and ${second.metadata.name}`;

const isVersioned = (type: string): boolean => /[0-9]+[.][0-9]+/.test(type);

function defaultType({ metadata }: ClusterNode): string {
  const known: Readonly<Record<string, string>> = { arm64: "virt", s390x: "s390-ccw-virtio" };
  return known[metadata.labels?.["kubernetes.io/arch"] ?? ""] ?? "q35";
}

/** The prefix that all versions of an alias share. */
function familyOf(alias: string): string {
  const known: Readonly<Record<string, string>> = { q35: "pc-q35-", pc: "pc-i440fx-" };
  return known[alias] ?? `${alias}-`;
}

function byVersion(one: string, other: string): number {
  const numbers = (type: string): readonly number[] =>
    (type.match(/[0-9]+(?:[.][0-9]+)+/)?.[0] ?? "").split(".").map(Number);
  const [left, right] = [numbers(one), numbers(other)];
  const at = left.findIndex((number, index) => number !== (right[index] ?? 0));
  return at < 0 ? left.length - right.length || one.localeCompare(other) : (left[at] ?? 0) - (right[at] ?? 0);
}

export function supportsMachine(node: ClusterNode, machine: MachineModel): boolean {
  const { type, tscFrequency } = machine;
  const types = listKubevirtLabels(node, TYPE_LABEL);
  return (
    (type === undefined || types.length === 0 || types.includes(type)) &&
    (tscFrequency === undefined || canProvideTsc(node, tscFrequency)) &&
    supportsCpu(readNodeCpu(node), machine)
  );
}

/** Checks that a node can host the standby of a VM that runs on `peer`. */
export function canHostStandby(
  node: ClusterNode,
  peer: ClusterNode | undefined,
  instanceSpec: InstanceSpec,
  machine: MachineModel,
): boolean {
  const cpu = readNodeCpu(node);
  const conflict =
    (peer && findVendorConflict(readNodeCpu(peer), cpu)) ??
    (peer && machine.tscFrequency === undefined ? findTscConflict(instanceSpec, peer, node) : undefined) ??
    findFeatureConflict(instanceSpec, cpu);
  const isSchedulable = machine.cpuModel !== undefined || canRunHostMode(instanceSpec, cpu);
  return conflict === undefined && isSchedulable && supportsMachine(node, machine);
}

/** Reads the machine model of an unprotected VMI on `node`, as far as KubeVirt reports it. */
export function readRunningModel({ machineType, cpuModel }: InstanceSummary, node: ClusterNode): MachineModel {
  const type = machineType !== undefined && isVersioned(machineType) ? machineType : undefined;
  if (isNamedCpuModel(cpuModel)) {
    return { type, cpuModel };
  }
  const { hostModel, requiredFeatures } = readNodeCpu(node);
  return { type, hostModel, cpuFeatures: requiredFeatures };
}

/**
 * Refines the model from the guest's domain, which may have started on another node. A feature for which `node` has no
 * label is emulated by the hypervisor.
 */
export function refineRunningModel(
  known: MachineModel,
  running: RunningMachine,
  node: ClusterNode | undefined,
): MachineModel {
  const labelled = node === undefined ? [] : readNodeCpu(node).features;
  // The features that the operator chose are exact, and those of the domain may leave out the model's.
  const chosen = known.disabledCpuFeatures === undefined ? undefined : known.cpuFeatures;
  const tsc = listFacts(listFacts(running.facts, "clock")[0], "timer").find(
    (timer) => readFact(timer, "@name") === "tsc",
  );
  return {
    ...known,
    type: running.type,
    hostModel: known.hostModel === undefined ? undefined : running.cpuModel,
    cpuFeatures: chosen ?? running.cpuFeatures.filter((feature) => labelled.includes(feature)),
    tscFrequency: parseTscFrequency(readFact(tsc, "@frequency")),
  };
}
