/** Schema of a ProtectedVM's `status.addresses`. */
import { atomicList, struct, text } from "./fields.ts";

export const VM_ADDRESSES_MAX = 64;

export const vmAddresses = atomicList(
  struct({
    network: text(253).describe("The name of the network in the VM's spec."),
    address: text(64).describe("The VM's first unicast IP address on it."),
  }),
  { max: VM_ADDRESSES_MAX },
).describe("The VM's last known addresses. KubeVirt learns most addresses on secondary networks from the guest agent.");
