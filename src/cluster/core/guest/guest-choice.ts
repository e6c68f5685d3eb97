/** Selection of the guest name that identifies a ProtectedVM's objects. See vm-identity.ts. */
import type { GuestPair } from "../../../api/guest-pair.ts";
import { isTerminating } from "../objects/cluster-objects.ts";
import { choosePair, newGuestName } from "../objects/vm-identity.ts";
import { hasJustLostPair, isPairLost } from "./lost-pair.ts";
import type { Observed } from "./plan-types.ts";

export function chooseGuestName(
  { protectedVm, previous, sameName }: Observed<"protectedVm" | "previous" | "sameName">,
  findPair: (guest: string) => GuestPair | undefined,
): string {
  const fresh = newGuestName(protectedVm.metadata);
  if (findPair(fresh) !== undefined) {
    return fresh;
  }
  // A status that was restored into another namespace names the original's GuestPair.
  const named = previous?.guest ?? fresh;
  const isOwn = findPair(named) === undefined || sameName.pairs.some(({ metadata }) => metadata.name === named);
  const last = isOwn ? named : fresh;
  // A deletion removes the GuestPair first, and must not continue with another VM's.
  if (isTerminating(protectedVm)) {
    return last;
  }
  const hadPair = [isPairLost, hasJustLostPair].some((predicate) => predicate({ pair: undefined, previous }, last));
  return choosePair(sameName.pairs, protectedVm.metadata)?.metadata.name ?? (hadPair ? last : fresh);
}
