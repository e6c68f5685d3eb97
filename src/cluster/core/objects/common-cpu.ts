/**
 * Selection of the CPU of a VM's first start: what `host-model` or `host-passthrough` would give, less what the other node lacks.
 *
 * That is the host model of the older node, with the features that both nodes have and without those that only one has. A VMI cannot
 * name this model, because KubeVirt would not schedule it where the model is unusable, as it often is on its own node. So the VMI
 * keeps the requested mode, and the hook writes the CPU into the domain (api/pinned-cpu.ts).
 */
import type { NodeCpu } from "./node-cpu.ts";
import { isNamedCpuModel, listRequestedFeatures, readCpuModel } from "./requested-cpu.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";

/** Without a model, the CPU is left to KubeVirt, because no node has labels for it. */
export type CommonCpu = {
  /** The model that the VMIs name. */
  readonly cpuModel?: string | undefined;
  /** The model that `host-model` or `host-passthrough` resolves to. Only the hook knows it. */
  readonly hostModel?: string | undefined;
  /** The features that the VM has and a node must support. Those of the model may be left out. */
  readonly cpuFeatures?: readonly string[] | undefined;
  /** The features that are turned off although a node has them. Present only if the hook has to write the CPU. */
  readonly disabledCpuFeatures?: readonly string[] | undefined;
  /** The model that the VM would have on its first node alone, if it has another. */
  readonly lostCpuModel?: string | undefined;
  /** The features that the VM would have on its first node alone, and does not have. */
  readonly lostCpuFeatures?: readonly string[] | undefined;
};

export type CpuChoice =
  { readonly tag: "chosen"; readonly cpu: CommonCpu } | { readonly tag: "none"; readonly message: string };

type NodePair = readonly [NodeCpu, NodeCpu];

/** Libvirt gives a VM these only on request, because they prevent its migration. */
const NON_MIGRATABLE = ["invtsc"];

export function chooseCpu(instanceSpec: InstanceSpec, first: NodeCpu, second: NodeCpu): CpuChoice {
  const nodes = [first, second] as const;
  const requested = readCpuModel(instanceSpec);
  const conflict =
    findVendorConflict(first, second) ??
    findFeatureConflict(instanceSpec, first) ??
    findFeatureConflict(instanceSpec, second);
  if (conflict !== undefined) {
    return { tag: "none", message: conflict };
  }
  if (!nodes.some(hasModels)) {
    return { tag: "chosen", cpu: isNamedCpuModel(requested) ? { cpuModel: requested } : {} };
  }
  return requested !== undefined && isNamedCpuModel(requested)
    ? chooseNamedCpu(instanceSpec, requested, nodes)
    : chooseHostCpu(instanceSpec, nodes);
}

const hasModels = ({ models, hostModel }: NodeCpu): boolean => models.length > 0 || hostModel !== undefined;

/** KVM shows a VM the vendor of its host, whatever the model. */
export function findVendorConflict(first: NodeCpu, second: NodeCpu): string | undefined {
  return first.vendor === undefined || second.vendor === undefined || first.vendor === second.vendor
    ? undefined
    : `the CPU vendor is ${first.vendor} on ${first.node} and ${second.vendor} on ${second.node}, and a running VM cannot move between vendors`;
}

/** KubeVirt would not schedule the VMI on such a node. */
export function findFeatureConflict(instanceSpec: InstanceSpec, cpu: NodeCpu): string | undefined {
  const missing = listRequestedFeatures(instanceSpec, "require").find(
    (name) => !supportsCpu(cpu, { cpuFeatures: [name] }),
  );
  if (missing !== undefined) {
    return `${cpu.node} lacks the CPU feature ${missing}`;
  }
  const forbidden = listRequestedFeatures(instanceSpec, "forbid").find((name) => cpu.features.includes(name));
  return forbidden === undefined ? undefined : `${cpu.node} has the CPU feature ${forbidden}, which the VM forbids`;
}

function chooseNamedCpu(instanceSpec: InstanceSpec, cpuModel: string, nodes: NodePair): CpuChoice {
  const unable = nodes.filter(({ models }) => !models.includes(cpuModel)).map(({ node }) => node);
  if (unable.length > 0) {
    return {
      tag: "none",
      message: `${unable.join(" and ")} cannot provide the CPU model ${cpuModel} that the VM requests`,
    };
  }
  const wanted = listWantedFeatures(instanceSpec);
  const features = intersectFeatures(instanceSpec, nodes, (cpu) =>
    cpu.features.filter((name) => wanted.includes(name)),
  );
  return { tag: "chosen", cpu: wanted.length === 0 ? { cpuModel } : { cpuModel, ...features } };
}

function chooseHostCpu(instanceSpec: InstanceSpec, nodes: NodePair): CpuChoice {
  const [first, second] = nodes;
  const hasFeatures = nodes.every(({ features }) => features.length > 0);
  const features = intersectFeatures(instanceSpec, nodes, (cpu) =>
    hasFeatures ? listHostFeatures(instanceSpec, cpu) : cpu.requiredFeatures,
  );
  const hostModel = listHostModels(nodes).find((model) =>
    nodes.every(
      (cpu) =>
        hasModels(cpu) && canRunHostMode(instanceSpec, cpu) && supportsCpu(cpu, { ...features, hostModel: model }),
    ),
  );
  const model = hostModel ?? findNewestModel(first.models.filter((each) => second.models.includes(each)));
  if (model === undefined) {
    return { tag: "none", message: `${first.node} and ${second.node} have no CPU model in common` };
  }
  const lostCpuModel = first.hostModel === model ? undefined : first.hostModel;
  if (hostModel === undefined) {
    return { tag: "chosen", cpu: { cpuModel: model, lostCpuModel, ...(hasFeatures ? features : {}) } };
  }
  // Labels of required features are relative to a model, so one that only the other node lists may be part of this model.
  const disabledCpuFeatures = hasFeatures ? features.disabledCpuFeatures : [];
  return { tag: "chosen", cpu: { hostModel, lostCpuModel, ...features, disabledCpuFeatures } };
}

/** KubeVirt keeps `host-model`, but not `host-passthrough`, off nodes whose model is obsolete. */
export const canRunHostMode = (instanceSpec: InstanceSpec, { isHostModelObsolete }: NodeCpu): boolean =>
  !isHostModelObsolete || readCpuModel(instanceSpec) === "host-passthrough";

/** The older node's model comes first: the one that the other node can run, or else the one with fewer features of its own. */
function listHostModels([first, second]: NodePair): readonly string[] {
  const runsOn = (own: NodeCpu, other: NodeCpu): number => Number(other.models.includes(own.hostModel ?? ""));
  const order =
    runsOn(second, first) - runsOn(first, second) ||
    first.features.length - second.features.length ||
    first.models.length - second.models.length;
  return (order > 0 ? [second, first] : [first, second]).flatMap(({ hostModel }) => hostModel ?? []);
}

/** Every x86 model has `fpu`, so a list with it does not leave out the features of a model. */
const isComplete = (features: readonly string[]): boolean => features.includes("fpu");

/** The features that libvirt enables if it can, and silently leaves out if it cannot. */
const listWantedFeatures = (instanceSpec: InstanceSpec): readonly string[] =>
  listRequestedFeatures(instanceSpec, "optional", "force");

/** Where the required features are complete, `features` also has some that QEMU enables only on request. */
function listHostFeatures(instanceSpec: InstanceSpec, { features, requiredFeatures }: NodeCpu): readonly string[] {
  const wanted = listWantedFeatures(instanceSpec).filter((name) => features.includes(name));
  return [...(isComplete(requiredFeatures) ? [] : features), ...requiredFeatures, ...wanted];
}

/** Features that the VM requires, disables or forbids are not decided here: KubeVirt writes them into the domain. */
function intersectFeatures(
  instanceSpec: InstanceSpec,
  nodes: NodePair,
  list: (cpu: NodeCpu) => readonly string[],
): CommonCpu {
  const [required, forced] = [
    listRequestedFeatures(instanceSpec, "require"),
    listRequestedFeatures(instanceSpec, "force"),
  ];
  const unwanted = listRequestedFeatures(instanceSpec, "disable", "forbid");
  const isOffered = (name: string): boolean =>
    !required.includes(name) &&
    (forced.includes(name) || !NON_MIGRATABLE.includes(name)) &&
    !unwanted.some((other) => name === other || isPartOf(name, other));
  const [own, other] = [list(nodes[0]).filter(isOffered), list(nodes[1]).filter(isOffered)];
  const cpuFeatures = sortNames(own.filter((name) => other.includes(name)));
  const isLeftOut = (name: string): boolean => !cpuFeatures.includes(name) && !required.includes(name);
  const lost = own.filter(isLeftOut);
  return {
    cpuFeatures,
    disabledCpuFeatures: sortNames(
      [...own, ...other, ...listRequestedFeatures(instanceSpec, "optional")].filter(isLeftOut),
    ),
    lostCpuFeatures: sortNames(lost.filter((name) => !lost.some((whole) => isPartOf(name, whole)))),
  };
}

/** Libvirt has a feature for each control of nested VMX. */
const isPartOf = (name: string, whole: string): boolean => whole === "vmx" && name.startsWith("vmx-");

const sortNames = (names: readonly string[]): readonly string[] => [...new Set(names)].sort();

/** A node without labels is left to the engines' comparison. */
export function supportsCpu(cpu: NodeCpu, { cpuModel, hostModel, cpuFeatures = [] }: CommonCpu): boolean {
  const { models, features, requiredFeatures } = cpu;
  const hostModels = [cpu.hostModel ?? [], cpu.migrationModels, models].flat();
  // A complete list of features says all that the model needs. Otherwise this is the rule of KubeVirt's own migrations.
  const isDescribed = isComplete(cpuFeatures) && features.length > 0;
  return (
    offersModel(models, cpuModel) &&
    (isDescribed || offersModel(hostModels, hostModel)) &&
    (features.length === 0 || cpuFeatures.every((name) => features.includes(name) || requiredFeatures.includes(name)))
  );
}

const offersModel = (models: readonly string[], model: string | undefined): boolean =>
  model === undefined || models.length === 0 || models.includes(model);

/** Oldest first. Atom and Xeon Phi models are left out: they are newer than models that have more features. */
const GENERATIONS = [
  ...["Opteron_G3", "Penryn", "Nehalem", "Westmere", "SandyBridge", "Opteron_G4", "IvyBridge", "Opteron_G5"],
  ...["Haswell", "Broadwell", "Skylake-Client", "Skylake-Server", "Cascadelake-Server", "Cooperlake"],
  ...["Icelake-Server", "SapphireRapids", "GraniteRapids", "DiamondRapids"],
  ...["EPYC", "EPYC-Rome", "EPYC-Milan", "EPYC-Genoa", "EPYC-Turin"],
];

/** Libvirt lists variants such as Haswell-v2, Haswell-noTSX and Haswell-noTSX-IBRS beside Haswell. */
const VARIANT_PATTERN = /(-noTSX)?(-IBRS|-IBPB)?(?:-v([0-9]+))?$/;

/** A model of an unknown generation is never returned, because nothing says what it lacks. */
function findNewestModel(models: readonly string[]): string | undefined {
  const ranked = models.flatMap((model) => {
    const [suffix = "", noTsx, mitigation, version = 0] = VARIANT_PATTERN.exec(model) ?? [];
    const generation = GENERATIONS.indexOf(model.slice(0, model.length - suffix.length));
    const variant = 4 * Number(version) + (mitigation === undefined ? 0 : 2) + (noTsx === undefined ? 1 : 0);
    return generation < 0 ? [] : [{ model, generation, variant }];
  });
  return ranked.toSorted((one, other) => one.generation - other.generation || one.variant - other.variant).at(-1)
    ?.model;
}
