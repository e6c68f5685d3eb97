/**
 * Detection of an externally deleted GuestPair. Only the pair records each side's volumes and the machine model. If
 * treated as new, the guest would be placed again and booted from a stale or empty volume, and its real volumes would
 * be garbage-collected. Reconciliation therefore stalls until the pair is restored or a user discards the guest.
 */
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import type { Observed } from "./plan-types.ts";
import { readStall, wasStalled } from "./recorded-state.ts";

type PairLoss = { readonly reason: "PairLost"; readonly message: string };

type PairAndStatus = Observed<"pair" | "previous">;

/** The loss is recorded, because the term disappears from the status with the pair. */
export const isPairLost = ({ pair, previous }: PairAndStatus, guest: string): boolean =>
  pair === undefined && previous?.guest === guest && wasStalled({ previous }, "PairLost");

/** True if the last status shows a pair and a quorum record. A migrating guest counts, because it may have moved since. */
export const hasJustLostPair = ({ pair, previous }: PairAndStatus, guest: string): boolean =>
  pair === undefined &&
  previous?.guest === guest &&
  (previous.term ?? previous.liveProtection?.targetNode) !== undefined;

export function describePairLoss(observed: Observed, guest: string): PairLoss {
  const { settings, claims, dataVolumes } = observed;
  const existing = isPairLost(observed, guest) ? readStall(observed, "PairLost") : undefined;
  const volumes = new Set(
    [...dataVolumes, ...claims].map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`),
  );
  const message =
    `GuestPair ${settings.namespace}/${guest} was deleted${formatLastLocation(observed)}; nothing is created or deleted. Apply ` +
    "the GuestPair again from a backup that has its current nodes. Or copy the volumes that you need (created for the " +
    `VM: ${[...volumes].join(", ") || "none"}), annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true, ` +
    "and delete it, which deletes them";
  // Only the first message can know where the guest ran.
  return { reason: "PairLost", message: existing?.message ?? message };
}

function formatLastLocation({ previous }: Observed<"previous">): string {
  const { node, vmi } = previous?.primary ?? {};
  return node === undefined || vmi === undefined ? "" : ` while the VM ran on ${node}, in ${vmi.namespace}/${vmi.name}`;
}
