/**
 * The loser of an override: the side that was not selected, and may have data that the selected one lacks. Its engine refuses
 * the primary too, but an engine needs a running VMI to do so.
 */
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { DISCARD_DISKS_ANNOTATION, parseOverrideRequest, requestAnnotations } from "../../../api/requests.ts";
import { formatReleaseCommand } from "../../../api/retired-volumes.ts";
import { isRetiredBy } from "../../../replication/core/generation.ts";
import { hasExaminedVolumes, type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { findOwnerSide, findRunningSide } from "../guest/power-view.ts";
import { type ClaimWithDataVolume, hasDataSource, mayHaveDataSource } from "../objects/backup-tools.ts";
import type { PairReport } from "../objects/cluster-objects.ts";
import { readDisplacedOrigin } from "../objects/guest-notes.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { hasImageFile, listWritableClaims, type WritableClaim } from "./owner-volumes.ts";

export const findLastOverride = ({ sides }: PairView): PairReport["override"] =>
  sides.flatMap(({ report }) => report?.override ?? []).toSorted((left, right) => right.term - left.term)[0];

export function findOverrideLoser(context: GuestContext, view: PairView): PairSide | undefined {
  const side = findUnselectedSide(context, view);
  return side === undefined || isRestoredCopy(context, view, side) ? undefined : side;
}

/** Finds a side that its engine retains only because no engine knew the restored volumes when the override was recorded. */
export function findRestoredCopy(context: GuestContext, view: PairView): PairSide | undefined {
  const side = findUnselectedSide(context, view);
  return side !== undefined && isRestoredCopy(context, view, side) ? side : undefined;
}

/** True if the selected replica came from a backup, and continued this one when that was taken. */
function isRestoredCopy(context: GuestContext, view: PairView, side: PairSide): boolean {
  const restored = findConfirmation(view);
  // Without the list, a claim with the backup's data would pass for a new one.
  const isListed = view.notes.override?.restoredClaims !== undefined;
  if (restored === undefined || !isListed || hasUncheckedBackup(context, view, side)) {
    return false;
  }
  return isOlderThanOwner(side, restored.term) && !hasRecordedClaim(context, view, side);
}

/** Defined if the last override has confirmed a restore on the backup's owner. */
function findConfirmation(view: PairView): NonNullable<GuestNotes["override"]>["restored"] {
  const restored = view.notes.override?.restored;
  return restored?.at === findLastOverride(view)?.at ? restored : undefined;
}

/**
 * Defined while the engine of a restored side may read its generation: from the confirmation of the backup's owner until that one
 * boots. An engine lets a primary overwrite volumes that have no generation, and only a QEMU shows whether an image has one.
 */
export function findBackupCheck(
  context: GuestContext,
  view: PairView,
  side: PairSide,
): { readonly term: number } | undefined {
  const restored = findConfirmation(view);
  if (restored === undefined) {
    return undefined;
  }
  const { isRebuilt, checkUntil, term } = restored;
  const isAwaited =
    isRebuilt === true ||
    (checkUntil !== undefined && (context.observed.nowMs < Date.parse(checkUntil) || hasProvedNewer(side, term)));
  const owner = peerOf(view, side);
  // The pass that sees the owner run ends the side's hold, so it must also withdraw its pod.
  // Stryker disable next-line OptionalChaining: a confirmation is a part of this note
  const isOpen = isAwaited && view.notes.override?.otherVolumesOn === owner.node && findRunningSide(view) !== owner;
  // Without all its claims, a side gets no QEMU.
  const isComplete = listWritableClaims(context, side).every(({ uid }) => uid !== undefined);
  const hasImage = hasImageFile(context, view, side, listRestoredClaims(context, view, side));
  return isOpen && isComplete && hasImage ? restored : undefined;
}

/** True if the side ran the VM after the backup's owner. Until an engine refuses its primary, it may report its node's generation. */
export function hasProvedNewer(side: PairSide, ownerTerm: number): boolean {
  // Stryker disable next-line OptionalChaining: a side that refuses has a report with a generation
  const generation = isRefusingPrimary(side) ? side.report?.content?.generation : undefined;
  return generation?.isOwner === true && generation.term >= ownerTerm;
}

function isOlderThanOwner({ report }: PairSide, ownerTerm: number): boolean {
  const generation = report?.content?.generation;
  return generation !== undefined && (generation.isOwner ? generation.term < ownerTerm : generation.term <= ownerTerm);
}

function findUnselectedSide(context: GuestContext, view: PairView): PairSide | undefined {
  const override = findLastOverride(view);
  const side = peerOf(view, findOwnerSide(view));
  if (override === undefined || view.isInSync || isSideReleased(view, side, override.term)) {
    return undefined;
  }
  const isSuspect = (view.notes.inSyncTerm ?? 0) < override.term && hasRecordedClaim(context, view, side);
  const mayBeNewer = (isSuspect && mayHaveOtherData(side, override)) || hasUncheckedBackup(context, view, side);
  return isRefusingPrimary(side) || mayBeNewer ? side : undefined;
}

/** Lists the side's claims that came from a backup, unless the VM has used them since. */
function listRestoredClaims(context: GuestContext, view: PairView, side: PairSide): readonly WritableClaim[] {
  // A stand-in has no recorded claims yet.
  const isStandIn = !side.isOrigin && view.notes.claims?.[side.node] === undefined;
  return hasRecordedClaim(context, view, side)
    ? []
    : listWritableClaims(context, side).filter((volume) => isRestoredClaim(view, volume, { isStandIn }));
}

/**
 * True if the claim has a backup's data, or will get it. The note lacks a claim that was restored after the confirmation. The claims
 * of a stand-in count only with certainty, or the operator would retire each new one that it creates.
 */
export function isRestoredClaim(
  { notes }: PairView,
  volume: ClaimWithDataVolume,
  { isStandIn }: { readonly isStandIn: boolean },
): boolean {
  const listed = notes.override?.restoredClaims;
  if (listed === undefined) {
    return false;
  }
  const isListed = listed.some((uid) => uid === volume.claim?.metadata.uid);
  return isListed || hasDataSource(volume) || (!isStandIn && mayHaveDataSource(volume));
}

/**
 * True if the side has a backup's data, and no check can prove it older than the owner's. Its engine might let it be overwritten.
 * What its node has recorded may be about a later time, or about another restore.
 */
export const hasUncheckedBackup = (context: GuestContext, view: PairView, side: PairSide): boolean =>
  listRestoredClaims(context, view, side).length > 0 && findBackupCheck(context, view, side) === undefined;

export const isSideReleased = ({ notes }: PairView, { node }: PairSide, term: number): boolean =>
  notes.override?.released?.node === node && notes.override.released.term === term;

export const isRefusingPrimary = (side: PairSide): boolean =>
  side.report?.isRetired === true && hasExaminedVolumes(side);

const hasRecordedClaim = (context: GuestContext, { notes }: PairView, side: PairSide): boolean =>
  listWritableClaims(context, side).some(
    ({ volume, uid }) => uid !== undefined && uid === notes.claims?.[side.node]?.[volume],
  );

/** True unless the side is empty or has no data that the override gave up. One emptied volume does not make it empty. */
function mayHaveOtherData({ report }: PairSide, override: PairReport["override"]): boolean {
  const { generation, volumes = [] } = report?.content ?? {};
  const isEmpty = volumes.length > 0 && volumes.every(({ state }) => state === "Empty");
  return !isEmpty && (generation === undefined || isRetiredBy(generation, override));
}

/**
 * True if the side may have a backup's data, whatever it reports. Its node has only a record of earlier volumes, or has seen later
 * writes, and takes these for outdated ones. They can boot once they are selected.
 */
export function mayBeBackedUpCopy(context: GuestContext, view: PairView, side: PairSide): boolean {
  const { state, generation } = side.report?.content ?? {};
  const isOutdated = state === "Empty" && generation !== undefined;
  return listRestoredClaims(context, view, side).length > 0 && (isOutdated || !hasExaminedVolumes(side));
}

/** True until an override has selected these volumes. A QEMU on them would let the present primary overwrite them. */
export function awaitsSelection({ protectedVm }: Observed, { notes }: PairView, { node, report }: PairSide): boolean {
  const request = parseOverrideRequest(protectedVm.metadata.annotations?.[requestAnnotations.forceOwner]);
  return request?.node === node && notes.override?.otherVolumesOn === node && report?.override?.at !== request.at;
}

/** Undefined unless the node has volumes that stay until they are released. */
export function findReleaseCommand({ protectedVm }: Observed, { notes }: PairView, node: string): string | undefined {
  const claims = (notes.retired ?? []).filter((note) => note.node === node && note.reason === "Diverged");
  return claims.length === 0
    ? undefined
    : formatReleaseCommand(
        protectedVm.metadata,
        claims.map(({ claim }) => claim),
      );
}

/** True until the user has released all volumes of a displaced origin. */
export const isOriginRetired = ({ notes }: PairView): boolean =>
  (notes.retired ?? []).some(
    ({ replica, reason }) => replica === readDisplacedOrigin(notes)?.vmi && reason !== "Detached",
  );

/**
 * The protection cannot end while the user's own volumes are displaced, because they get the VM's data again only after their
 * release. `node` is where the VM should run meanwhile.
 */
export function findDisplacedOriginWait(
  observed: Observed,
  view: PairView,
): { readonly node: string; readonly message: string } | undefined {
  const origin = readDisplacedOrigin(view.notes)?.node;
  const other = view.sides.find(({ node }) => node !== origin);
  if (origin === undefined || other === undefined) {
    return undefined;
  }
  const release = findReleaseCommand(observed, view, origin);
  const next =
    release === undefined ? "they are resynced while the VM runs" : `to let the VM overwrite them, run ${release}`;
  const message =
    `the VM's original volumes on ${origin} lost an override, and lack its newer data: ${next}; or annotate the ` +
    `ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true to discard that data`;
  return { node: other.node, message };
}
