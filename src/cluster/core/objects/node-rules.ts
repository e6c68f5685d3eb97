/**
 * Scheduling rules that depend on a node alone: the VM's node selector, node affinity and tolerations, and the selectors
 * that KubeVirt adds to its pod. CPU models, features and machine types are in common-machine.ts.
 */
import { isJson, asObject, asObjects, asText } from "../../../lib/json-merge.ts";
import type { ClusterNode, Taint } from "./cluster-objects.ts";
import type { KubeVirt } from "./object-views.ts";
import { formatSelector, matchesNodeTerm } from "./selectors.ts";
import type { InstanceSpec, Toleration } from "../../../api/kube-types.ts";

export const REQUIRED_RULES = "requiredDuringSchedulingIgnoredDuringExecution";
export const HOSTNAME_LABEL = "kubernetes.io/hostname";

/** Describes the first label that the node lacks, or must not have. */
export function findLabelMismatch(
  spec: InstanceSpec,
  node: ClusterNode,
  kubevirt: KubeVirt | undefined,
): string | undefined {
  const { labels = {} } = node.metadata;
  const settings = kubevirt?.spec?.configuration?.developerConfiguration;
  const own = asObject(spec.nodeSelector);
  // Each replica selects its own node by this label, so spec.placement takes the place of the VM's value.
  const missing = Object.entries({ ...settings?.nodeSelectors, ...own }).find(
    ([key, value]) => key !== HOSTNAME_LABEL && labels[key] !== value,
  );
  if (missing !== undefined) {
    const [key, value] = missing;
    const rule = key in own ? "the VM's nodeSelector" : "KubeVirt's developerConfiguration.nodeSelectors";
    return `it lacks the label ${key}=${String(value)} of ${rule}`;
  }
  const terms = asObjects(spec.affinity?.nodeAffinity?.[REQUIRED_RULES]?.nodeSelectorTerms);
  return terms.length === 0 || terms.some((term) => matchesNodeTerm(node, term))
    ? findMissingCapability(spec, node, settings?.featureGates ?? [])
    : `it does not match the VM's node affinity: ${terms.map(formatSelector).join(", or ")}`;
}

/** The second is that of earlier KubeVirt versions. */
const CPU_MANAGER_LABELS = ["kubevirt.io/cpumanager", "cpumanager"];

function findMissingCapability(spec: InstanceSpec, node: ClusterNode, gates: readonly string[]): string | undefined {
  const { labels = {} } = node.metadata;
  const isDedicated = spec.domain?.cpu?.dedicatedCpuPlacement === true;
  if (isDedicated && !CPU_MANAGER_LABELS.some((label) => labels[label] === "true")) {
    return "it has no CPU manager (label kubevirt.io/cpumanager), which the VM's dedicatedCpuPlacement needs";
  }
  const hyperv = gates.includes("HypervStrictCheck") ? listHypervLabels(spec) : [];
  const missing = hyperv.find((label) => labels[label] !== "true");
  if (missing !== undefined) {
    return `it lacks the label ${missing}, which the VM's Hyper-V features need`;
  }
  return gates.includes("CrossArchitectureVirtualization") ? undefined : findOtherArchitecture(spec, node);
}

function findOtherArchitecture(spec: InstanceSpec, { metadata }: ClusterNode): string | undefined {
  const [wanted = "", actual] = [asText(spec.architecture)?.toLowerCase(), metadata.labels?.["kubernetes.io/arch"]];
  return wanted === "" || actual === undefined || wanted === actual
    ? undefined
    : `its architecture is ${actual}, and the VM's is ${wanted}`;
}

const HOST_HYPERV_FEATURES = [
  ...(["vpindex", "runtime", "reset", "synic", "synictimer"] as const),
  ...(["frequencies", "reenlightenment", "tlbflush", "ipi"] as const),
];

function listHypervLabels(spec: InstanceSpec): readonly string[] {
  const hyperv = asObject(spec.domain?.features?.hyperv);
  const isEnabled = (name: keyof typeof hyperv): boolean => isJson(hyperv[name]) && hyperv[name].enabled !== false;
  return [
    ...HOST_HYPERV_FEATURES.filter(isEnabled).map((name) => `hyperv.node.kubevirt.io/${name}`),
    ...(isEnabled("evmcs") ? ["cpu-vendor.node.kubevirt.io/Intel"] : []),
  ];
}

/** These repeat the node's state, which node-eligibility.ts reports in plainer words. */
export const STATE_TAINTS = ["not-ready", "unreachable", "unschedulable"].map((name) => `node.kubernetes.io/${name}`);

/** With `includesSoft`, the effect PreferNoSchedule counts too. */
export function findUntoleratedTaint(
  spec: InstanceSpec,
  node: ClusterNode,
  { includesSoft = false } = {},
): string | undefined {
  const tolerations = asObjects(spec.tolerations);
  const taint = node.spec?.taints?.find(
    (each) =>
      (includesSoft || each.effect !== "PreferNoSchedule") &&
      !STATE_TAINTS.includes(each.key) &&
      !tolerations.some((toleration) => tolerates(toleration, each)),
  );
  return taint && `the VM does not tolerate its taint ${formatTaint(taint)}`;
}

const formatTaint = ({ key, value = "", effect }: Taint): string =>
  `${key}${value === "" ? "" : `=${value}`}:${effect}`;

/** An empty key or effect stands for all. Numeric comparisons, an alpha feature, are left to the scheduler. */
function tolerates(toleration: Toleration, taint: Taint): boolean {
  const read = (field: keyof Toleration): string => asText(toleration[field]) ?? "";
  const comparesValues = ["", "Equal"].includes(read("operator"));
  return (
    ["", taint.key].includes(read("key")) &&
    ["", taint.effect].includes(read("effect")) &&
    (!comparesValues || read("value") === (taint.value ?? ""))
  );
}
