/**
 * A replica's provenance: how well its content is proven, and how far it has come together with its peer. It is a part of the
 * replica record (replica-record.ts).
 *
 *   Recorded --all disks are compared, in a resync or a verification--> Compared --the node reboots--> Recorded
 *
 * Release 0.3.0 stored none, and could leave a standby stale without notice. Until they are compared, its replicas count for less
 * than those, and its standby for less than its primary. Replicas that differ without an explanation are both Disputed (dispute.ts).
 */
import { aLenientObject, aName, anEnum, aNumber, optional, type ParsedBy } from "../../lib/message-parsers.ts";
import { aDisputedRanges } from "./dispute.ts";

/** From the weakest to the strongest. */
const PROOFS = ["Disputed", "LegacyStandby", "LegacyPrimary", "Recorded", "Compared"] as const;

export type ContentProof = ParsedBy<typeof aContentProof>;
export const aContentProof = anEnum(...PROOFS);

/**
 * A replica's `sharedSerial`, which generation.ts compares. Its lineage is "TERM/OVERRIDE TERM/ID OF THE FIRST VOLUME". A standby
 * reports the one that it would have as the primary of the next term, because release 0.4.0 also compares the term.
 */
export type PrimarySerial = ParsedBy<typeof aPrimarySerial>;
export const aPrimarySerial = aLenientObject({ lineage: aName, serial: aNumber });

export type Provenance = ParsedBy<typeof aProvenance>;
export const aProvenance = aLenientObject({
  proof: aContentProof,
  /** Where a Disputed replica differs from its peer. Release 0.4.0 stored none. */
  disputed: optional(aDisputedRanges),
  /** The boot of the node in which the record was stored. */
  boot: aName,
  /** The serial of the last record that followed writes which the peer has too. Running alone does not raise it. */
  sharedSerial: aNumber,
  /** The latest serial that the peer has reported as durable. It is checked when the peer connects as the primary. */
  primary: optional(aPrimarySerial),
});

type StoredRecord = {
  readonly serial: number;
  readonly generation?: { readonly isOwner: boolean } | undefined;
  readonly provenance?: Provenance | undefined;
};

/** The provenance that a stored record gives its volumes in this boot of the node. */
export function deriveProvenance(record: StoredRecord | undefined, boot: string): Provenance {
  if (record === undefined) {
    return { proof: "Recorded", boot, sharedSerial: 0 };
  }
  const { provenance, generation, serial } = record;
  if (provenance === undefined) {
    return { proof: generation?.isOwner === true ? "LegacyPrimary" : "LegacyStandby", boot, sharedSerial: serial };
  }
  const isExpired = provenance.proof === "Compared" && provenance.boot !== boot;
  return { ...provenance, boot, proof: isExpired ? "Recorded" : provenance.proof };
}

/** `required`: the standby may be stale, so a switchover waits. `advised`: no comparison vouches for a replica. */
export type VerificationNeed = "required" | "advised" | "none";

const isWeaker = (proof: ContentProof, than: ContentProof): boolean => PROOFS.indexOf(proof) < PROOFS.indexOf(than);

const isLegacy = (proof: ContentProof | undefined): proof is ContentProof =>
  proof === "LegacyStandby" || proof === "LegacyPrimary";

/** True if release 0.3.0 may have left the standby stale, and the primary is better proven. A tie proves nothing. */
export const isLegacyStandby = (primary: ContentProof, standby: ContentProof | undefined): boolean =>
  isLegacy(standby) && isWeaker(standby, primary);

/** `standby` is undefined before its first welcome. */
export function decideVerificationNeed(primary: ContentProof, standby: ContentProof | undefined): VerificationNeed {
  if (standby === undefined || (primary === "Compared" && standby === "Compared")) {
    return "none";
  }
  return isLegacy(standby) && !isWeaker(primary, standby) ? "required" : "advised";
}
