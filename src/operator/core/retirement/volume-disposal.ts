/**
 * The operator's evidence for objects/deletion-rule.ts: a volume is deleted or overwritten automatically only if the primary is known
 * to continue its content. That takes a positive record, so notes that are lost, late or restored from a backup lead to a volume
 * that stays.
 *
 * A report alone proves nothing, because a restore of etcd brings old reports back. But a VM whose replica was overtaken has to
 * boot again, in a new VMI. All evidence is therefore tied to the VMI in which the VM runs now.
 */
import { hasSideSuffix } from "../../../api/guest-names.ts";
import type { ReplicaContent } from "../../../api/replica-content.ts";
import type { RetiredNote } from "../../../api/retired-volumes.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { findPeerConflict, hasGoneBack } from "../../../replication/core/generation.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide, readPower } from "../../../cluster/core/guest/power-view.ts";
import {
  findGenerationConflict,
  isDisputedPair,
  findOutdatedRecord,
} from "../../../cluster/core/guest/replica-conflict.ts";
import { explainStaleReport } from "../../../cluster/core/guest/stale-report.ts";
import { decideDeletion, type DeletionEvidence } from "../../../cluster/core/objects/deletion-rule.ts";
import { hasUserClaims } from "../../../cluster/core/pair/claim-holder.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { isForced, readSurvivorClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import {
  chooseSuccessorSuffix,
  findRetiredNote,
  isNamedForSide,
  listManagedVolumes,
  type StoredVolume,
  isNewerThanRun,
  readCreationMs,
} from "../../../cluster/core/sides/stored-volumes.ts";
import { isReplicaVolume } from "../../../cluster/core/sides/volumes.ts";

type Continuation = NonNullable<RetiredNote["continuedBy"]>;

/** The evidence for a volume that no side uses. A user's release is the only other way to delete one while the VM is protected. */
export function readDisposalEvidence(context: GuestContext, view: PairView, volume: StoredVolume): DeletionEvidence {
  const [note, running] = [findRetiredNote(view, volume), findRunningSide(view)];
  if (note === undefined) {
    return { isUnused: isTemporary(context.observed, view, volume) };
  }
  const hadLastWrites = note.reason === "Replaced" && isStillContinued(view, note);
  return { survivor: running && { ...readSurvivorClaims(context, view, running), hadLastWrites, isInUse: true } };
}

/** A new replica that takes a volume over destroys its content too. */
export const mayDestroy = (context: GuestContext, view: PairView, volume: StoredVolume): boolean =>
  decideDeletion(readDisposalEvidence(context, view, volume)).tag === "permitted";

/**
 * True for a volume that no VM has run from: one that a recovery was filled through, or one that was prepared for a replica's
 * move to other volumes (volume-move.ts).
 */
export function isTemporary(observed: Observed, view: PairView, volume: StoredVolume): boolean {
  const isInOwnNamespace = volume.namespace === observed.protectedVm.metadata.namespace;
  const isPreparedFor = (side: PairSide): boolean =>
    hasSideSuffix(volume.name, chooseSuccessorSuffix(observed, view, side)) ||
    (isInOwnNamespace && hasSideSuffix(volume.name, side.suffix) && !isNamedForSide(volume, side));
  return (
    volume.isManaged &&
    (view.sides.some(isPreparedFor) || !volume.objects.some((object) => isReplicaVolume(observed, object)))
  );
}

/** True if the VM runs, and has every acknowledged write that the other side's volumes have. */
export function continuesPeer(observed: Observed, view: PairView): boolean {
  const primary = findRunningSide(view);
  if (primary === undefined || findDoubt(observed, view) !== undefined || isDisputedPair(view.pair)) {
    return false;
  }
  if (view.isInSync || (hasTakenOver(primary) && !isForced(view, primary))) {
    return true;
  }
  return hasSeenBoot(view, primary) && reportsNoConflict(observed, view, primary) && !isReverted(view, primary);
}

const findDoubt = (observed: Observed, view: PairView): unknown =>
  findGenerationConflict(view) ?? findOutdatedRecord(view) ?? explainStaleReport(view, observed);

/** A server that was reverted to a snapshot may have the same generation. The peer's engine refuses it only once it has a QEMU. */
const isReverted = (view: PairView, primary: PairSide): boolean =>
  hasGoneBack(peerOf(view, primary).report?.content?.serial, primary.report?.content?.serial);

/** A VMI that was started as a standby runs the VM only if it was in sync with the side that ran it before. */
const hasTakenOver = ({ vmi }: PairSide): boolean =>
  vmi?.metadata.annotations?.[vmiAnnotations.startedAs] === "standby";

/** The peer's engine has compared its generation with the quorum's record since the primary's VMI was created. */
function hasSeenBoot(view: PairView, primary: PairSide): boolean {
  const { report } = peerOf(view, primary);
  return (
    report?.term === view.term &&
    report.primaryNode === primary.node &&
    Date.parse(report.reportedAt) >= readCreationMs(primary.vmi)
  );
}

/** Without both generations, the peer has to be empty. Earlier agents report no content, whatever the volumes have. */
function reportsNoConflict(observed: Observed, view: PairView, primary: PairSide): boolean {
  const peer = peerOf(view, primary);
  const { content, isRetired } = peer.report ?? {};
  const { content: primaryContent, override } = primary.report ?? {};
  if (isRetired === true) {
    return false;
  }
  if (content?.generation !== undefined && primaryContent?.generation !== undefined) {
    return findPeerConflict(content.generation, primaryContent.generation, override) === undefined;
  }
  return isAllEmpty(content) || (hasOnlyNewVolumes(observed, view, peer) && !isForced(view, primary));
}

/** A new replica reports no content before it has a QEMU. */
const hasOnlyNewVolumes = (observed: Observed, view: PairView, side: PairSide): boolean =>
  !hasUserClaims(side) &&
  listManagedVolumes(observed)
    .filter((volume) => isNamedForSide(volume, side))
    .every((volume) => isEmptyOrNew(view, volume));

/** In a dispute, what this run has copied to a volume may since have been damaged on the primary. */
export const isEmptyOrNew = (view: PairView, volume: StoredVolume): boolean =>
  volume.claim === undefined ||
  volume.claim.status?.phase === "Pending" ||
  (isNewerThanRun(view, volume) && !isDisputedPair(view.pair));

/** A replica is Empty as soon as one of its volumes is. */
const isAllEmpty = (content: ReplicaContent | undefined): boolean =>
  content?.state === "Empty" && content.volumes.every(({ state }) => state === "Empty");

/** Identifies the present run of the VM; undefined if it does not run. */
export function readContinuation(view: PairView): Continuation | undefined {
  const vmi = findRunningSide(view)?.vmi?.metadata.uid;
  return vmi === undefined ? undefined : { vmi, cycle: readPower(view).cycle, overrideAt: readOverrideAt(view) };
}

const readOverrideAt = ({ sides, term }: PairView): string | undefined =>
  sides.find(({ report }) => report?.term === term && report.override !== undefined)?.report?.override?.at;

/** A failover, a switchover and a requested restart continue the run. An override or a boot after a fault may not. */
export function isStillContinued(view: PairView, { continuedBy }: RetiredNote): boolean {
  if (continuedBy === undefined || (readOverrideAt(view) ?? continuedBy.overrideAt) !== continuedBy.overrideAt) {
    return false;
  }
  const primary = findRunningSide(view);
  return (
    primary?.vmi === undefined ||
    primary.vmi.metadata.uid === continuedBy.vmi ||
    readPower(view).cycle > continuedBy.cycle ||
    hasTakenOver(primary)
  );
}
