/**
 * Selection of a CPU model and a versioned machine type that both nodes support, according to KubeVirt's node labels.
 *
 * One QEMU's state is loaded into the other, so their configuration must match. An alias such as q35 changes meaning
 * when one node is upgraded, and host-model differs between nodes, so both are resolved to concrete values.
 */
import { listFacts, readFact } from "../../../api/machine-facts.ts";
import type { RunningMachine } from "../../../api/running-machine.ts";
import { type Json, readObjects, readText } from "../../../lib/json-merge.ts";
import { parseTscFrequency } from "../../../lib/tsc.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import type { InstanceSummary } from "./instance-summary.ts";
import { canProvideTsc, findMissingTsc, findTscConflict } from "./node-tsc.ts";

/** The machine that both sides get. A field that is absent is left to KubeVirt, because no node has labels for it. */
export type MachineModel = {
  readonly type?: string | undefined;
  readonly cpuModel?: string | undefined;
  /** The resolved model of a guest that started with host-model before it was protected. The hook preserves it. */
  readonly hostModel?: string | undefined;
  /** After live protection: the CPU features, beyond the model, that the nodes must support. */
  readonly cpuFeatures?: readonly string[] | undefined;
  /** In Hz, of a VM for which KubeVirt configures one; see pair-tsc.ts. */
  readonly tscFrequency?: number | undefined;
};

export type MachineChoice =
  { readonly tag: "chosen"; readonly machine: MachineModel } | { readonly tag: "none"; readonly message: string };

const MODEL_LABEL = "cpu-model.node.kubevirt.io/";
const HOST_MODEL_LABEL = "host-model-cpu.node.kubevirt.io/";
const MIGRATION_MODEL_LABEL = "cpu-model-migration.node.kubevirt.io/";
const HOST_FEATURE_LABEL = "host-model-required-features.node.kubevirt.io/";
const FEATURE_LABEL = "cpu-feature.node.kubevirt.io/";
const TYPE_LABEL = "machine-type.node.kubevirt.io/";

/** Known CPU models, oldest first for each vendor. Unlisted models count as newest. */
const MODELS_BY_AGE = [
  // The models in the first row are 32-bit only.
  ...["486", "qemu32", "kvm32", "pentium", "pentium2", "pentium3", "athlon", "coreduo", "n270"],
  ...["qemu64", "kvm64", "phenom", "core2duo", "Conroe", "Penryn", "Nehalem"],
  ...["Westmere", "SandyBridge", "IvyBridge", "Haswell-noTSX", "Haswell", "Broadwell-noTSX", "Broadwell"],
  ...["Skylake-Client", "Skylake-Server", "Cascadelake-Server", "Cooperlake", "Icelake-Server", "SapphireRapids"],
  ...["Opteron_G1", "Opteron_G2", "Opteron_G3", "Opteron_G4", "Opteron_G5", "EPYC", "EPYC-Rome", "EPYC-Milan"],
];

export function chooseMachine(instanceSpec: Json, first: ClusterNode, second: ClusterNode): MachineChoice {
  const model = chooseModel(readText(instanceSpec, "domain", "cpu", "model"), first, second);
  const type = chooseType(readText(instanceSpec, "domain", "machine", "type"), first, second);
  if (model.tag === "none") {
    return model;
  }
  const conflict =
    findMissingFeature(instanceSpec, first) ??
    findMissingFeature(instanceSpec, second) ??
    findMissingTsc(instanceSpec, [first, second]) ??
    findTscConflict(instanceSpec, first, second);
  if (conflict !== undefined) {
    return { tag: "none", message: conflict };
  }
  return type.tag === "none" ? type : { tag: "chosen", machine: { type: type.value, cpuModel: model.value } };
}

/** KubeVirt would not schedule the instance on such a node. */
function findMissingFeature(instanceSpec: Json, node: ClusterNode): string | undefined {
  const missing = readObjects(instanceSpec, "domain", "cpu", "features")
    .filter(({ policy = "require" }) => policy === "require")
    .flatMap((feature) => readText(feature, "name") ?? [])
    .find((name) => !supportsCpu(node, { cpuFeatures: [name] }));
  return missing === undefined ? undefined : `${node.metadata.name} lacks the CPU feature ${missing}`;
}

type Choice =
  { readonly tag: "chosen"; readonly value: string | undefined } | { readonly tag: "none"; readonly message: string };

function chooseModel(requested: string | undefined, first: ClusterNode, second: ClusterNode): Choice {
  const [firstLabels, secondLabels] = [listLabels(first, MODEL_LABEL), listLabels(second, MODEL_LABEL)];
  const isNamed = requested !== undefined && !requested.startsWith("host-");
  if (firstLabels.length === 0 && secondLabels.length === 0) {
    return { tag: "chosen", value: isNamed ? requested : undefined };
  }
  if (isNamed) {
    return requireBoth(requested, [firstLabels, secondLabels], { kind: "CPU model", nodes: [first, second] });
  }
  const common = firstLabels.filter((model) => secondLabels.includes(model));
  const hosts = [...listLabels(first, HOST_MODEL_LABEL), ...listLabels(second, HOST_MODEL_LABEL)];
  const best = hosts.find((model) => common.includes(model)) ?? [...common].sort(byAge).at(-1);
  return best === undefined
    ? { tag: "none", message: `${formatNodes(first, second)} have no CPU model in common` }
    : { tag: "chosen", value: best };
}

function byAge(one: string, other: string): number {
  const rank = (model: string): number => {
    // Libvirt lists variants such as Nehalem-v1, Nehalem-v2 and Nehalem-IBRS beside Nehalem.
    const index = MODELS_BY_AGE.indexOf(model.replace(/-v[0-9]+$/, "").replace(/-IBRS$/, ""));
    return index < 0 ? MODELS_BY_AGE.length : index;
  };
  return rank(one) - rank(other) || one.localeCompare(other);
}

function chooseType(requested: string | undefined, first: ClusterNode, second: ClusterNode): Choice {
  const [firstLabels, secondLabels] = [listLabels(first, TYPE_LABEL), listLabels(second, TYPE_LABEL)];
  if (firstLabels.length === 0 && secondLabels.length === 0) {
    return { tag: "chosen", value: requested };
  }
  if (requested !== undefined && isVersioned(requested)) {
    return requireBoth(requested, [firstLabels, secondLabels], { kind: "machine type", nodes: [first, second] });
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

type Subject = { readonly kind: string; readonly nodes: readonly [ClusterNode, ClusterNode] };

function requireBoth(
  requested: string,
  labels: readonly [readonly string[], readonly string[]],
  context: Subject,
): Choice {
  const unsupported = context.nodes.filter((_, index) => labels[index]?.includes(requested) !== true);
  return unsupported.length === 0
    ? { tag: "chosen", value: requested }
    : {
        tag: "none",
        message: `${unsupported.map(({ metadata }) => metadata.name).join(" and ")} cannot provide the ${context.kind} ${requested} that the VM requests`,
      };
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

function listLabels({ metadata }: ClusterNode, prefix: string): readonly string[] {
  return Object.entries(metadata.labels ?? {}).flatMap(([name, value]) =>
    name.startsWith(prefix) && value === "true" ? [name.slice(prefix.length)] : [],
  );
}

export function supportsMachine(node: ClusterNode, machine: MachineModel): boolean {
  const { type, cpuModel, tscFrequency } = machine;
  const [types, models] = [listLabels(node, TYPE_LABEL), listLabels(node, MODEL_LABEL)];
  const hasType = type === undefined || types.length === 0 || types.includes(type);
  return (
    hasType &&
    (tscFrequency === undefined || canProvideTsc(node, tscFrequency)) &&
    supportsCpu(node, machine) &&
    (cpuModel === undefined || models.length === 0 || models.includes(cpuModel))
  );
}

/** Checks that a node can host the standby of a VM that runs on `peer`. */
export function canHostStandby(
  node: ClusterNode,
  peer: ClusterNode | undefined,
  instanceSpec: Json,
  machine: MachineModel,
): boolean {
  const conflict = peer && machine.tscFrequency === undefined ? findTscConflict(instanceSpec, peer, node) : undefined;
  return supportsMachine(node, machine) && (conflict ?? findMissingFeature(instanceSpec, node)) === undefined;
}

/** The rule by which KubeVirt chooses the target of its own migrations. */
function supportsCpu(node: ClusterNode, { hostModel, cpuFeatures = [] }: MachineModel): boolean {
  const models = [MIGRATION_MODEL_LABEL, HOST_MODEL_LABEL, MODEL_LABEL].flatMap((label) => listLabels(node, label));
  const features = listLabels(node, FEATURE_LABEL);
  const hasModel = hostModel === undefined || models.length === 0 || models.includes(hostModel);
  return hasModel && (features.length === 0 || cpuFeatures.every((feature) => features.includes(feature)));
}

/** Reads the machine model of an unprotected VMI on `node`, as far as KubeVirt reports it. */
export function readRunningModel({ machineType, cpuModel }: InstanceSummary, node: ClusterNode): MachineModel {
  const type = machineType !== undefined && isVersioned(machineType) ? machineType : undefined;
  if (cpuModel !== undefined && !cpuModel.startsWith("host-")) {
    return { type, cpuModel };
  }
  const [hostModel] = listLabels(node, HOST_MODEL_LABEL);
  return { type, hostModel, cpuFeatures: listLabels(node, HOST_FEATURE_LABEL) };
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
  const labelled = node === undefined ? [] : listLabels(node, FEATURE_LABEL);
  const tsc = listFacts(listFacts(running.facts, "clock")[0], "timer").find(
    (timer) => readFact(timer, "@name") === "tsc",
  );
  return {
    type: running.type,
    cpuModel: known.cpuModel,
    hostModel: known.hostModel === undefined ? undefined : running.cpuModel,
    cpuFeatures: running.cpuFeatures.filter((feature) => labelled.includes(feature)),
    tscFrequency: parseTscFrequency(readFact(tsc, "@frequency")),
  };
}
