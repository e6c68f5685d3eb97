/**
 * A guest whose GuestPair was deleted by somebody else. Only the pair says which volumes are whose, and which machine both sides are.
 * Taken for a new guest it would be placed anew, booted from a stale or empty volume, and its real volumes deleted as garbage. So
 * nothing is done for it until the pair is back, or a person gives the guest up.
 */
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import { type Observed } from "./plan-types.ts";
import { type StalledReason } from "../../../api/conditions.ts";

type PairLoss = { readonly reason: "PairLost"; readonly message: string };

type PairAndStatus = Pick<Observed, "pair" | "previous">;

export const wasStalled = ({ previous }: Pick<Observed, "previous">, ...reasons: readonly StalledReason[]): boolean =>
  previous?.conditions?.some(({ type, reason }) => type === "Stalled" && reasons.some((each) => each === reason)) ===
  true;

/** The status remembers the loss, because its term goes with the pair. */
export const isPairLost = ({ pair, previous }: PairAndStatus, guest: string): boolean =>
  pair === undefined && previous?.guest === guest && wasStalled({ previous }, "PairLost");

/** Whether the last status was that of a guest with a pair and a record in the quorum. A guest that migrated may have moved since. */
export const hasJustLostPair = ({ pair, previous }: PairAndStatus, guest: string): boolean =>
  pair === undefined &&
  previous?.guest === guest &&
  (previous.term ?? previous.liveProtection?.targetNode) !== undefined;

export function sayPairLost(observed: Observed, guest: string): PairLoss {
  const { previous, settings, claims, dataVolumes } = observed;
  const said = isPairLost(observed, guest) ? previous?.conditions?.find(({ type }) => type === "Stalled") : undefined;
  const volumes = new Set(
    [...dataVolumes, ...claims].map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`),
  );
  const message =
    `GuestPair ${settings.namespace}/${guest} was deleted${sayLastPlace(observed)}; nothing is made or deleted. Apply ` +
    "the GuestPair again from a backup that has its present nodes. Or copy the volumes that you need (made for the " +
    `guest: ${[...volumes].join(", ") || "none"}), annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true, ` +
    "and delete it, which deletes them";
  // Only the first message can know where the guest ran.
  return { reason: "PairLost", message: said?.message ?? message };
}

function sayLastPlace({ previous }: Observed): string {
  const { node, vmi } = previous?.primary ?? {};
  return node === undefined || vmi === undefined
    ? ""
    : ` while the guest ran on ${node}, in ${vmi.namespace}/${vmi.name}`;
}
