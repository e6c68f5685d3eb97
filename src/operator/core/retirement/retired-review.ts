/**
 * Review of a replica that was retired as Diverged only for lack of evidence, as when its node was still off after a blackout.
 *
 * Its last report proves nothing: after a restore of etcd it looks the same, although the replica has run the VM since. So its node
 * is requested to report the stored generation, for the present run of the VM. That is compared with the primary's generation at
 * the time of the retirement, because a restored history can later pass the lost one.
 *
 * A primary whose server was reverted to a snapshot may have the same generation. Only its serial shows that, and only until it
 * has caught up with a new standby, so the lowest one is noted.
 */
import { requestAnnotations } from "../../../api/requests.ts";
import type { RetiredNote } from "../../../api/retired-volumes.ts";
import { findPeerConflict, hasGoneBack } from "../../../replication/core/generation.ts";
import type { PrimarySerial } from "../../../replication/core/provenance.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";
import { isCurrentStandbyInSync, type PairSide, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isDisputedPair } from "../../../cluster/core/guest/replica-conflict.ts";
import { isForced } from "../../../cluster/core/sides/owner-volumes.ts";
import { continuesPeer, readContinuation } from "./volume-disposal.ts";

/**
 * Undefined unless the other side is the primary, and is proven to have the VM's data.
 * Generations say nothing about an override or damage, so a replica gets no review if an override has selected the other one,
 * or if it is in dispute.
 */
export function planReview(view: PairView, leaving: PairSide): RetiredNote["review"] {
  const { primary } = view;
  const isProven = primary !== undefined && primary !== leaving && evaluateSideCopy(view, primary) === "current";
  const basis =
    isProven && !isForced(view, primary) && !isDisputedPair(view.pair)
      ? primary.report?.content?.generation
      : undefined;
  return basis && { basis, serial: findLowestSerial(view, undefined) };
}

function findLowestSerial({ primary }: PairView, noted: PrimarySerial | undefined): PrimarySerial | undefined {
  const reported = primary?.report?.content?.serial;
  return noted === undefined || hasGoneBack(noted, reported) ? reported : noted;
}

/** Call it in every pass, also for a Replaced volume: the primary reports its serial only while it is not protected. */
export const noteSerial = (view: PairView, note: RetiredNote): RetiredNote =>
  note.review === undefined
    ? note
    : { ...note, review: { ...note.review, serial: findLowestSerial(view, note.review.serial) } };

/** Returns the note with a request for the present run, or as Replaced if the response allows that. */
export function reviewDiverged(observed: Observed, view: PairView, note: RetiredNote): RetiredNote {
  const continuedBy = readContinuation(view);
  if (note.review === undefined || continuedBy === undefined) {
    return note;
  }
  const requested = { ...note, review: { ...note.review, vmi: continuedBy.vmi } };
  const isOverriding = observed.protectedVm.metadata.annotations?.[requestAnnotations.forceOwner] !== undefined;
  const isSettled = !isOverriding && isCurrentStandbyInSync(view) && continuesPeer(observed, view);
  return isSettled && isConfirmed(view, requested) ? { ...requested, reason: "Replaced", continuedBy } : requested;
}

type ReviewedNote = RetiredNote & { readonly review: NonNullable<RetiredNote["review"]> };

/** True if the node's response shows that the primary continued the replica. Any override may have selected older data. */
function isConfirmed(
  { pair, primary }: PairView,
  { node, replica, review: { basis, vmi, serial } }: ReviewedNote,
): boolean {
  const now = primary?.report?.content?.generation;
  if (now?.overrideTerm !== basis.overrideTerm || now.recordVersion < basis.recordVersion) {
    return false;
  }
  return (pair.status?.retired ?? [])
    .filter((report) => report.node === node && report.replica === replica && report.vmi === vmi)
    .filter((report) => report.serial === undefined || (serial !== undefined && !hasGoneBack(report.serial, serial)))
    .some(
      ({ generation }) =>
        generation.overrideTerm === basis.overrideTerm && findPeerConflict(generation, basis) === undefined,
    );
}
