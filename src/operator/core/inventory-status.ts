/** The IP addresses and the size in a ProtectedVM's status, from the objects of its primary. */
import type { ProtectedVmStatus } from "../../api/protected-vm.ts";
import { INVENTORY_ITEMS_MAX } from "../../api/vm-inventory.ts";
import { claimNameOf } from "../../cluster/core/guest/guest-source.ts";
import type { Observed } from "../../cluster/core/guest/plan-types.ts";
import type { Vmi } from "../../cluster/core/objects/cluster-objects.ts";
import { readMemorySize, readSockets } from "../../cluster/core/objects/guest-size.ts";
import { readObjects, readPath, readText } from "../../lib/json-merge.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { parseQuantity } from "../../lib/quantity.ts";
import { findNetworkAddress } from "../../monitoring/core/probing/probed-guest.ts";

type Inventory = Pick<ProtectedVmStatus, "addresses" | "size">;
type Inputs = Pick<Observed, "protectedVm" | "previous" | "findClaim">;

/** Without a primary the last values stay, because a VM that fails over retains an address that its new VMI may not know. */
export function encodeInventory(observed: Inputs, running: Vmi | undefined): Inventory {
  const { protectedVm, previous = {} } = observed;
  if (running === undefined) {
    return omitUndefined({ addresses: previous.addresses, size: previous.size });
  }
  const addresses = readObjects(running.spec, "networks")
    .flatMap((network) => {
      const known = previous.addresses?.find((each) => each.network === readText(network, "name"));
      return findNetworkAddress({ protectedVm, known }, network, { running, instances: [] }) ?? [];
    })
    .slice(0, INVENTORY_ITEMS_MAX);
  return omitUndefined({
    addresses: addresses.length === 0 ? undefined : addresses,
    size: measureVmi(observed, running),
  });
}

const toBytes = (quantity: string | undefined): number => Math.ceil(parseQuantity(quantity ?? "") ?? 0);

function measureVmi({ findClaim }: Inputs, { metadata: { namespace = "" }, spec = {} }: Vmi): Inventory["size"] {
  const count = (part: string): number => Number(readPath(spec, "domain", "cpu", part)) || 1;
  const memoryBytes = toBytes(readMemorySize(spec));
  const storageBytes = readObjects(spec, "volumes")
    .flatMap((volume) => claimNameOf(volume) ?? [])
    .reduce((sum, name) => sum + toBytes(readText(findClaim({ namespace, name }), "status", "capacity", "storage")), 0);
  const cpus = readSockets(spec) * count("cores") * count("threads");
  return memoryBytes === 0 ? undefined : { cpus, memoryBytes, storageBytes };
}
