/** TSC frequencies as virt-controller's package `topology` handles them; pure. */
import type { ObjectMeta, Vmi } from "./vmi.ts";

type Node = { readonly metadata: ObjectMeta };
type Labels = Readonly<Record<string, string>>;

export const tscFrequencyLabel = "cpu-timer.node.kubevirt.io/tsc-frequency";
const schedulingPrefix = "scheduling.node.kubevirt.io/tsc-frequency-";

const frequencyOf = ({ metadata }: Node): number => Number(metadata.labels?.[tscFrequencyLabel] ?? 0);
export const hintOf = ({ status }: Vmi): number => status?.topologyHints?.tscFrequency ?? 0;

/** A VMI that needs a TSC hint gets no pod until it has one. */
export function isHintMissing({ spec: { domain }, status }: Vmi): boolean {
  const reenlightenment = domain.features?.hyperv?.reenlightenment;
  const hasInvtsc = (domain.cpu?.features ?? []).some(
    ({ name, policy = "" }) => name === "invtsc" && ["require", "force"].includes(policy),
  );
  return (
    status?.topologyHints === undefined &&
    (hasInvtsc || (reenlightenment !== undefined && reenlightenment.enabled !== false))
  );
}

/** Considers nodes that are schedulable or run a VMI; 0 if none has a frequency. */
export function findLowestFrequency(nodes: readonly Node[], vmis: readonly Vmi[]): number {
  const isEligible = ({ metadata: { name, labels } }: Node): boolean =>
    labels?.["kubevirt.io/schedulable"] === "true" || vmis.some(({ status }) => status?.nodeName === name);
  const frequencies = nodes
    .filter(isEligible)
    .map(frequencyOf)
    .filter((frequency) => frequency > 0);
  return frequencies.length === 0 ? 0 : Math.min(...frequencies);
}

export const encodeTscLabels = (frequencies: readonly number[]): Labels =>
  Object.fromEntries(frequencies.filter((each) => each > 0).map((each) => [`${schedulingPrefix}${each}`, "true"]));

/** The node's labels, with one for each frequency in use that it can provide. */
export function planTscLabels(node: Node, nodes: readonly Node[], vmis: readonly Vmi[]): Labels {
  const { labels = {} } = node.metadata;
  const own = frequencyOf(node);
  const isScalable = labels["cpu-timer.node.kubevirt.io/tsc-scalable"] === "true";
  const provided = [own, findLowestFrequency(nodes, vmis), ...vmis.map(hintOf)].filter(
    (frequency) => Math.abs(frequency - own) <= own * 250e-6 || (isScalable && frequency <= own),
  );
  const others = Object.entries(labels).filter(([name]) => !name.startsWith(schedulingPrefix));
  return { ...Object.fromEntries(others), ...encodeTscLabels(provided) };
}
