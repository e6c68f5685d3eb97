/** TSC frequency compatibility, based on KubeVirt's node labels. All frequencies are in Hz. */
import { isJson, asObjects } from "../../../lib/json-merge.ts";
import { isWithinTscTolerance, parseTscFrequency } from "../../../lib/tsc.ts";
import type { ClusterNode } from "./cluster-objects.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";

const FREQUENCY_LABEL = "cpu-timer.node.kubevirt.io/tsc-frequency";
const SCALABLE_LABEL = "cpu-timer.node.kubevirt.io/tsc-scalable";

const readFrequency = ({ metadata }: ClusterNode): number | undefined =>
  parseTscFrequency(metadata.labels?.[FREQUENCY_LABEL]);
const isScalable = ({ metadata }: ClusterNode): boolean => metadata.labels?.[SCALABLE_LABEL] === "true";

/** KubeVirt's rule for a configured frequency. A node without the label is left to the engines' comparison. */
export function canProvideTsc(node: ClusterNode, frequency: number): boolean {
  const own = readFrequency(node);
  return own === undefined || isWithinTscTolerance(frequency, own) || (isScalable(node) && frequency < own);
}

/** Explains why a VM could not keep its TSC frequency on both nodes; undefined if it can. */
export function findTscConflict(
  instanceSpec: InstanceSpec,
  first: ClusterNode,
  second: ClusterNode,
): string | undefined {
  const [firstHz, secondHz] = [readFrequency(first), readFrequency(second)];
  if (firstHz === undefined || secondHz === undefined || isWithinTscTolerance(firstHz, secondHz)) {
    return undefined;
  }
  // Without a hint the VM has the frequency of the node on which it boots, and that can be either.
  const mustScale = needsTscHint(instanceSpec) ? [firstHz > secondHz ? first : second] : [first, second];
  const unable = mustScale.find((node) => !isScalable(node));
  const frequencies = `${firstHz} Hz on ${first.metadata.name} and ${secondHz} Hz on ${second.metadata.name}`;
  return unable && `the TSC frequency is ${frequencies}, and ${unable.metadata.name} has no TSC scaling`;
}

/** Without a configured frequency, QEMU rejects the state of a guest that uses re-enlightenment, as Windows does for VBS. */
export function findMissingTsc(instanceSpec: InstanceSpec, nodes: readonly ClusterNode[]): string | undefined {
  const node = hasReenlightenment(instanceSpec) ? nodes.find((each) => readFrequency(each) === undefined) : undefined;
  return (
    node &&
    `Hyper-V re-enlightenment needs a fixed TSC frequency, and KubeVirt reports none for ${node.metadata.name} ` +
      "(to do without, set domain.features.hyperv.reenlightenment.enabled to false)"
  );
}

function hasReenlightenment(spec: InstanceSpec): boolean {
  const reenlightenment = spec.domain?.features?.hyperv?.reenlightenment;
  return isJson(reenlightenment) && reenlightenment.enabled !== false;
}

/** KubeVirt configures the cluster's lowest frequency for these VMs. */
function needsTscHint(spec: InstanceSpec): boolean {
  return (
    hasReenlightenment(spec) ||
    asObjects(spec.domain?.cpu?.features).some(
      ({ name, policy }) => name === "invtsc" && (policy === "require" || policy === "force"),
    )
  );
}
