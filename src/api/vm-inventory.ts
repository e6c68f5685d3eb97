/** Status fields of a ProtectedVM that describe the VM itself: its IP addresses and its size. */
import { atomicList, counter, struct, text } from "./fields.ts";

export const INVENTORY_ITEMS_MAX = 64;

export const vmAddresses = atomicList(
  struct({
    network: text(253).describe("The name of the network in the VM's spec."),
    address: text(64).describe("The VM's first unicast IP address on it."),
  }),
  { max: INVENTORY_ITEMS_MAX },
).describe("The VM's last known addresses. KubeVirt learns most addresses on secondary networks from the guest agent.");

export const vmSize = struct({
  cpus: counter().describe("The number of vCPUs."),
  memoryBytes: counter().describe("The size of the guest memory."),
  storageBytes: counter().describe("The total capacity of the primary's persistent volumes."),
}).describe("The size with which the VM runs, or last ran.");
