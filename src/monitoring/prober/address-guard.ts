/**
 * Probe address filter. Addresses come from VMI status, which a guest can influence, so those that no guest can have
 * are refused.
 */
import { findSpecialKind } from "../../platform/net/special-address.ts";

/** Returns the reason that the address is not probed, with the remedy; undefined if it is allowed. Opens no connection. */
export function decideAddressRefusal(address: string, allowsLoopback: boolean): string | undefined {
  const kind = findSpecialKind(address);
  // A reserved address leads to another host like an ordinary one, and some clusters give such addresses to their pods.
  return kind === undefined || kind === "reserved" || (kind === "loopback" && allowsLoopback)
    ? undefined
    : `${kind} addresses are not probed: give the VM an address of its network`;
}
