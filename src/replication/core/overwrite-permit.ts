/**
 * The rule for overwriting a standby's disk data, in a resync and in a repair.
 *
 * Being the primary proves nothing, because silent damage is as likely there as on the standby. So data is copied only where
 * something explains why the replicas differ. Any other difference is a dispute (dispute.ts).
 *
 * Most proofs are about one place: a change record lists it. Some are about a whole disk: the standby has no copy of it, or an event
 * has caused differences that no record lists. Such an event explains no difference on a disk that is in dispute already, because
 * the copy would also overwrite the disputed data.
 */
import { aBoolean, aList, aName, anEnum, anObject, aNumber, orNull, type ParsedBy } from "../../lib/message-parsers.ts";
import { aChangePosition, type ChangePosition, haveCommonPosition } from "./change-position.ts";
import { aComparisonReason } from "./comparison-reason.ts";

export type OverwriteProof =
  /** A person has requested a full resync. */
  | "Requested"
  /** The standby's volume is new, or was found emptied, replaced or outdated. */
  | "NoCopy"
  /** The VM has written or trimmed this place since the replicas were equal. */
  | "Recorded"
  /** Release 0.3.0 could leave a standby stale. */
  | "LegacyStandby"
  /** The primary has changes that no record lists: after a crash, a disk fault, a restore, an offline edit or an override. */
  | "PrimaryUnrecorded"
  /** The standby ran the VM before, and ended without a record of its last writes. */
  | "StandbyUnrecorded"
  /** The standby's volume was written by another program, was exchanged, has failed, or has lost its last writes. */
  | "StandbyAltered"
  /** The standby's disks are from before the primary's record begins. */
  | "StandbyBehind"
  /** An earlier resync has already overwritten a part of the standby. */
  | "Interrupted";

export type StandbyDiskEvidence = ParsedBy<typeof aStandbyDiskEvidence>;
const aStandbyDiskEvidence = anObject({
  id: aName,
  /** `Recognized`: the volume matches its replica record. `Lost`: it was found blank, or does not match. `Unlisted`: it has none. */
  content: anEnum("Recognized", "Lost", "Unlisted"),
  /** The standby knows its own changes since its positions. */
  isRecorded: aBoolean,
  /** Why the disk has to be compared even so; null if it does not. */
  doubt: orNull(aComparisonReason),
  /** The offsets of sectors that it had written by its position, and that now have other data. */
  missingWrites: aList(aNumber),
  /** Some of those changes are in a disputed range. */
  touchesDispute: aBoolean,
});

/** What a standby knows of its disks before a session writes to them. */
export type StandbyEvidence = ParsedBy<typeof aStandbyEvidence>;
export const aStandbyEvidence = anObject({
  isConsistent: aBoolean,
  /** Of its generation. */
  syncedVersion: aNumber,
  positions: aList(aChangePosition),
  disks: aList(aStandbyDiskEvidence, 256),
});

export type ResyncEvidence = {
  readonly isRequested: boolean;
  readonly primary: {
    /** The record has every change to the disk since `positions`. */
    readonly isRecorded: boolean;
    readonly positions: readonly ChangePosition[];
    readonly syncedVersion: number;
    /** False if the record shows that the VM has not written the sector at this offset. */
    readonly hasWritten: (offset: number) => boolean;
  };
  /** Undefined if the standby sent none. `disk` is undefined if it does not have the disk. */
  readonly standby: (Omit<StandbyEvidence, "disks"> & { readonly disk: StandbyDiskEvidence | undefined }) | undefined;
};

export type DiskEvidence = {
  /** Undefined in a verification: the replicas are in sync, so no event can explain a difference. */
  readonly resync: ResyncEvidence | undefined;
  readonly isStandbyLegacy: boolean;
  readonly isDisputed: boolean;
};

export type PlaceEvidence = {
  /** A change record lists these very sectors, or only the granule that they are in, or neither. */
  readonly record: "Sectors" | "Granule" | "None";
  readonly isDisputed: boolean;
};

/** A place about which nothing is known. A proof for it holds for the whole disk. */
export const ANY_PLACE: PlaceEvidence = { record: "None", isDisputed: false };

/** Returns why the primary's data may replace the standby's in this place; undefined if it may not. */
export function permitOverwrite(disk: DiskEvidence, place: PlaceEvidence): OverwriteProof | undefined {
  const { resync } = disk;
  if (resync?.isRequested === true) {
    return "Requested";
  }
  if (resync !== undefined && hasNoCopy(resync, disk.isDisputed)) {
    return "NoCopy";
  }
  if (isRecorded(place)) {
    return "Recorded";
  }
  if (disk.isDisputed) {
    return undefined;
  }
  return disk.isStandbyLegacy ? "LegacyStandby" : resync && findUnrecordedEvent(resync);
}

/** The mark of a disputed granule would also cover the damaged data beside the VM's write. */
const isRecorded = ({ record, isDisputed }: PlaceEvidence): boolean =>
  record === "Sectors" || (record === "Granule" && !isDisputed);

/**
 * A volume without a replica record is taken for a new one, unless a dispute shows that the standby had data worth keeping. A disk
 * that lives in a pod never has such a record, but its change record vouches for it while the pod lasts.
 */
function hasNoCopy({ standby }: ResyncEvidence, isDisputed: boolean): boolean {
  if (standby === undefined) {
    return false;
  }
  const { content = "Unlisted", doubt } = standby.disk ?? {};
  return content === "Lost" || (content === "Unlisted" && doubt !== null && !isDisputed);
}

function findUnrecordedEvent(resync: ResyncEvidence): OverwriteProof | undefined {
  const { doubt, missingWrites } = resync.standby?.disk ?? {};
  // A later write of the VM may have changed such a sector. Otherwise the standby has lost it.
  const hasLostWrites = missingWrites?.some((offset) => !resync.primary.hasWritten(offset)) === true;
  return hasLostWrites || doubt === "Modified" || doubt === "Replaced" || doubt === "Distrusted"
    ? "StandbyAltered"
    : findRecordGap(resync);
}

/** Returns why the change records do not list all that the VM has written to either replica; undefined if they do. */
function findRecordGap({ primary, standby }: ResyncEvidence): OverwriteProof | undefined {
  if (!primary.isRecorded) {
    return "PrimaryUnrecorded";
  }
  if (standby?.disk === undefined) {
    return undefined; // Missing evidence proves nothing.
  }
  // A replica that was only the standby has no changes of its own.
  const areOwnChangesKnown = standby.disk.isRecorded || primary.positions.every(({ isWriter }) => isWriter);
  if (areOwnChangesKnown && haveCommonPosition(primary.positions, standby.positions)) {
    return undefined;
  }
  if (!standby.isConsistent) {
    return "Interrupted";
  }
  if (!areOwnChangesKnown) {
    return "StandbyUnrecorded";
  }
  return isOnlyRecordMissing(standby, primary) ? undefined : "StandbyBehind";
}

/** That proves nothing, because the primary's record reaches back to the last position that this standby has confirmed. */
const isOnlyRecordMissing = (standby: Omit<StandbyEvidence, "disks">, primary: ResyncEvidence["primary"]): boolean =>
  standby.positions.length === 0 && standby.syncedVersion === primary.syncedVersion;

/**
 * False if a resync could not give the standby all of the VM's writes without overwriting disputed data. It must not begin then,
 * because the standby would be called in sync. `touchesDispute`: the primary has recorded a change in a disputed granule, but not
 * its sectors.
 */
export function mayResync(disk: DiskEvidence & { readonly resync: ResyncEvidence }, touchesDispute: boolean): boolean {
  if (!disk.isDisputed || permitOverwrite(disk, ANY_PLACE) !== undefined) {
    return true;
  }
  const { resync } = disk;
  const { touchesDispute: hasStandbyTouched } = resync.standby?.disk ?? {};
  return findRecordGap(resync) === undefined && !touchesDispute && hasStandbyTouched === false;
}
