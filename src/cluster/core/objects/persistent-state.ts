/** KubeVirt's conventions for persistent state: the PVC on which a VMI keeps its TPM and its UEFI variables. */
import type { InstanceSpec } from "../../../api/kube-types.ts";
import { asObject } from "../../../lib/json-merge.ts";

/** KubeVirt uses any claim of the namespace that has this label with the VMI's name, and otherwise creates one. */
export const STATE_CLAIM_LABEL = "persistent-state-for";

/** A volume's name has no dot, so no disk's claim has this name. */
export const STATE_VOLUME = "firmware.state";

/** Up to 1.8, KubeVirt cannot live-migrate a VM unless the name of its claim has this prefix. */
export const restoredStateClaimOf = (vm: string): string => `${STATE_CLAIM_LABEL}-${vm}-restored`;

export function hasPersistentState(instanceSpec: InstanceSpec): boolean {
  const { persistent, enabled } = asObject(instanceSpec.domain?.devices?.tpm);
  return (
    (persistent === true && enabled !== false) || instanceSpec.domain?.firmware?.bootloader?.efi?.persistent === true
  );
}
