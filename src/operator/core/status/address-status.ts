/** The IP addresses in a ProtectedVM's status, from the VMI of its primary. */
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { VM_ADDRESSES_MAX } from "../../../api/vm-addresses.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { findNetworkAddress } from "../../../monitoring/core/probing/probed-guest.ts";
import { asObjects, asText } from "../../../lib/json-merge.ts";

type Inputs = Pick<Observed, "protectedVm" | "previous">;

/** Without a primary the last values stay, because a VM that fails over retains an address that its new VMI may not know. */
export function encodeVmAddresses(observed: Inputs, running: Vmi | undefined): Pick<ProtectedVmStatus, "addresses"> {
  const { protectedVm, previous = {} } = observed;
  if (running === undefined) {
    return omitUndefined({ addresses: previous.addresses });
  }
  const addresses = asObjects(running.spec?.networks)
    .flatMap((network) => {
      const known = previous.addresses?.find((each) => each.network === asText(network.name));
      return findNetworkAddress({ protectedVm, known }, network, { running, instances: [] }) ?? [];
    })
    .slice(0, VM_ADDRESSES_MAX);
  return addresses.length === 0 ? {} : { addresses };
}
