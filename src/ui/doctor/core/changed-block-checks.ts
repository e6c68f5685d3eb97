/** Doctor's check of KubeVirt's changed block tracking, which also makes `protect` refuse a VM before it is stopped. */
import { listChangedBlockBlockers } from "../../../cluster/core/objects/changed-block-tracking.ts";
import { valueOr } from "../../../lib/known.ts";
import type { ClusterFacts, GuestFacts } from "./facts.ts";
import { failure, type Finding } from "./findings.ts";

export function checkChangedBlocks(
  { kubevirts }: ClusterFacts,
  { virtualMachine, namespace }: GuestFacts,
): readonly Finding[] {
  const [kubevirt] = valueOr(kubevirts, []);
  const object = namespace && valueOr(namespace.object, undefined);
  const namespaceLabels = object && (object.metadata.labels ?? {});
  return listChangedBlockBlockers(valueOr(virtualMachine, undefined), { kubevirt, namespaceLabels }).map(
    ({ message, remedy }) => failure("ChangedBlockTracking", message, remedy),
  );
}
