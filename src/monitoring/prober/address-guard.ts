/** Addresses come from the status of instances, which a guest can influence. Those that no guest can have are never probed. */
import { findSpecialKind } from "../../platform/net/special-address.ts";

/** Why the address is not probed, with the remedy; undefined if it may be. Connects nowhere. */
export function decideAddressRefusal(address: string, allowsLoopback: boolean): string | undefined {
  const kind = findSpecialKind(address);
  // A reserved address leads to another computer like an ordinary one, and some clusters give such addresses to their pods.
  return kind === undefined || kind === "reserved" || (kind === "loopback" && allowsLoopback)
    ? undefined
    : `${kind} addresses are not probed: give the guest an address of its network`;
}
