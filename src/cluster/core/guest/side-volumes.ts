/** The claims of a side's volumes, and who creates them. */
import { distinctSideName } from "../../../api/guest-names.ts";
import { present } from "../../../lib/assert.ts";
import type { ObjectName } from "../objects/cluster-objects.ts";
import { listFetchedDisks } from "../objects/fetched-disks.ts";
import { claimNameOf, type GuestSource, listClaimVolumes } from "./guest-source.ts";
import type { PairSide } from "./pair-view.ts";
import type { DataVolumeTemplate, DataVolumeSource } from "../../../api/kube-types.ts";
import { asText } from "../../../lib/json-merge.ts";

export type SideVolume = {
  readonly volume: string;
  readonly claim: ObjectName;
  /** True if the operator creates and deletes the volume. */
  readonly isManaged: boolean;
  /** The DataVolume template. Undefined for a pre-existing or replicated volume. */
  readonly template: DataVolumeTemplate | undefined;
  /** The source of its DataVolume, if it receives no copy and is not on the origin. */
  readonly fetchedFrom?: DataVolumeSource | undefined;
};

export function listSideVolumes(source: GuestSource, side: PairSide, namespace: string): readonly SideVolume[] {
  const fetched = listFetchedDisks(source);
  return listClaimVolumes(source).map((volume) => {
    const name = present(asText(volume.name), "a volume has a name");
    const own = { namespace: side.vmiName.namespace, name: distinctSideName(name, side) };
    const given = claimNameOf(volume) ?? "";
    const template = source.dataVolumeTemplates.find((each) => asText(each.metadata?.name) === given);
    const held = side.heldClaims?.get(name);
    if (held !== undefined) {
      return { volume: name, claim: { namespace, name: held }, isManaged: false, template: undefined };
    }
    if (!side.isOrigin) {
      return { volume: name, claim: own, isManaged: true, template: undefined, fetchedFrom: fetched.get(name) };
    }
    // The DataVolumes of a VirtualMachine are created by KubeVirt, under the names in its templates.
    return template === undefined || source.virtualMachine !== undefined
      ? { volume: name, claim: { namespace, name: given }, isManaged: false, template: undefined }
      : { volume: name, claim: own, isManaged: true, template };
  });
}
