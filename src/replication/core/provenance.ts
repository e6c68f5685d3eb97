/**
 * A replica's provenance: how well its content is proven, and how far it has come together with its peer. It is a part of the
 * replica record (replica-record.ts).
 *
 *   Recorded --all disks are compared, in a resync or a verification--> Compared --the node reboots--> Recorded
 *
 * Release 0.3.0 stored none, and could leave a standby stale without notice. Until they are compared, its replicas count for less
 * than those, and its standby for less than its primary. A primary that differs from a better proven standby is Disputed.
 */
import { aLenientObject, aName, anEnum, aNumber, optional, type ParsedBy } from "../../lib/message-parsers.ts";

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

export type VerificationPolicy = {
  /** `required`: the standby may be stale, so a switchover waits. `advised`: only a change record vouches for a replica. */
  readonly need: "required" | "advised" | "none";
  /** False if a difference between the disks is more likely the primary's fault. */
  readonly mayRepairDisks: boolean;
};

const isWeaker = (proof: ContentProof, than: ContentProof): boolean => PROOFS.indexOf(proof) < PROOFS.indexOf(than);

/** A standby of an earlier release reports no proof, and could not store a result. It may have been that release's primary. */
export function decideVerificationPolicy(primary: ContentProof, standby: ContentProof | undefined): VerificationPolicy {
  const mayRepairDisks = !isWeaker(primary, standby ?? "LegacyPrimary");
  if (standby === undefined || (primary === "Compared" && standby === "Compared")) {
    return { need: "none", mayRepairDisks };
  }
  if (mayRepairDisks && isWeaker(standby, "Recorded")) {
    return { need: "required", mayRepairDisks };
  }
  return { need: primary === "Disputed" ? "none" : "advised", mayRepairDisks };
}

/** The problem of a Disputed replica, with the fix. */
export const describeDispute = (peerNode: string): string =>
  `this replica's disks differ from those on ${peerNode}, which are better proven, so they are not copied there: ` +
  `switch over to use the disks on ${peerNode}, or request a full resync to keep these`;
