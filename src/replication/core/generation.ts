/**
 * A replica's generation: how far the VM's history had come when its disks were last written. It is stored with the disks, so it
 * survives a quorum store that is lost or restored from a backup.
 *
 * Each rule detects something that cannot happen while the quorum retains its records. A generation that is missing or out of
 * date, as after a rollback to a release without generations, therefore causes no conflict with the record.
 *
 * An override selects the replica that runs the VM, but is no consent to overwrite the other one. That one is retired until a
 * person releases it, unless the selected replica continued its content before the override.
 */
import type { Override, QuorumRecord } from "./quorum-record.ts";
import { aBoolean, anObject, aNumber, type ParsedBy } from "../../lib/message-parsers.ts";

export type Generation = ParsedBy<typeof aGeneration>;
export const aGeneration = anObject({
  term: aNumber,
  /** Whether this replica owned the VM in that term. If so, it may have writes that no other replica has. */
  isOwner: aBoolean,
  /** The latest version of the record that the owner was known to have seen. */
  recordVersion: aNumber,
  /** The first version that the owner saw in this term; 0 while unknown. */
  termStartVersion: aNumber,
  /** The version that last declared both replicas in sync in this term; 0 if none did. */
  syncedVersion: aNumber,
  /** The term of the latest override; 0 if there was none. */
  overrideTerm: aNumber,
});

/** The quorum has no record of a VM that has run, or one that is behind the replica. */
export type RecordConflict = "Missing" | "Outdated";

/**
 * `Diverged`: the replica ran the VM, and the primary did not take over from that state.
 * `PrimaryOutdated`: the replica holds a copy that is newer than the primary's disks.
 * `Retired`: an override has selected another replica, which is not known to continue this one.
 */
export type PeerConflict = "Diverged" | "PrimaryOutdated" | "Retired";

type OverrideBasis = Pick<Override, "term" | "basis">;

const overrideTermOf = (record: QuorumRecord): number => record.override?.term ?? 0;

export function findRecordConflict(
  own: Generation | undefined,
  record: QuorumRecord | null,
  node: string,
): RecordConflict | undefined {
  if (own === undefined) {
    return undefined;
  }
  if (record === null) {
    return "Missing";
  }
  const continues =
    record.term === own.term
      ? record.version >= own.recordVersion && (record.owner === node) === own.isOwner
      : record.term > own.term && record.version > own.recordVersion;
  return continues || overrideTermOf(record) > own.overrideTerm ? undefined : "Outdated";
}

/**
 * Finds a conflict that forbids overwriting this replica. Checking the record is not enough: a restored one can catch up.
 * `override` is the latest one in the record.
 */
export function findPeerConflict(
  own: Generation,
  primary: Generation,
  override?: OverrideBasis,
): PeerConflict | undefined {
  if (primary.overrideTerm > own.overrideTerm) {
    return override?.term === primary.overrideTerm && !isRetiredBy(own, override) ? undefined : "Retired";
  }
  return compareHistories(own, primary);
}

function compareHistories(own: Generation, primary: Generation): PeerConflict | undefined {
  if (primary.term > own.term) {
    const isFork = primary.termStartVersion !== 0 && primary.termStartVersion <= own.recordVersion;
    return own.isOwner && isFork ? "Diverged" : undefined;
  }
  if (own.isOwner) {
    return "Diverged";
  }
  return primary.term < own.term || primary.syncedVersion < own.syncedVersion ? "PrimaryOutdated" : undefined;
}

type Serial = { readonly lineage: string; readonly serial: number };

/**
 * True if a replica has lost a record that it had stored, and so the writes before it: its whole server was reverted. The serial
 * (provenance.ts) of the same volumes never falls, whatever the term, unless an override has accepted an older state.
 */
export function hasGoneBack(reported: Serial | undefined, now: Serial | undefined): boolean {
  const withoutTerm = ({ lineage }: Serial): string => lineage.slice(lineage.indexOf("/") + 1);
  if (reported === undefined || now === undefined) {
    return false;
  }
  return withoutTerm(reported) === withoutTerm(now) && now.serial < reported.serial;
}

/** True if a replica that the override did not select may have data that the selected one lacks. */
export function isRetiredBy(own: Generation | undefined, override: OverrideBasis | undefined): boolean {
  if (own === undefined || override === undefined || override.term <= own.overrideTerm) {
    return false;
  }
  return override.basis === undefined || findPeerConflict(own, override.basis) !== undefined;
}

/**
 * True if the node has used other volumes for the VM since. The quorum's record names only a node, so nothing else shows that
 * objects from a backup have brought back the volumes from before a move.
 */
export const isSucceededBy = (own: Generation | undefined, other: Generation | undefined): boolean =>
  own !== undefined &&
  other !== undefined &&
  other.overrideTerm >= own.overrideTerm &&
  other.recordVersion > own.recordVersion;

/** The generation of the record's owner. Returns `own` itself if nothing changes. */
export function advanceAsOwner(own: Generation | undefined, record: QuorumRecord): Generation {
  const { term, version } = record;
  if (own?.term === term && own.isOwner && own.termStartVersion !== 0) {
    return version > own.recordVersion ? { ...own, recordVersion: version, overrideTerm: overrideTermOf(record) } : own;
  }
  return {
    term,
    isOwner: true,
    recordVersion: version,
    termStartVersion: version,
    syncedVersion: 0,
    overrideTerm: overrideTermOf(record),
  };
}

/** In a switchover the standby runs the VM before it has read the record of the new term. */
export function advanceToTerm(own: Generation, term: number): Generation {
  return own.term >= term ? own : { ...own, term, isOwner: true, termStartVersion: 0, syncedVersion: 0 };
}

/** The generation of a standby that has accepted the primary. A delayed message changes nothing. */
export function advanceAsStandby(own: Generation | undefined, primary: Generation, isInSync: boolean): Generation {
  if (own !== undefined && primary.recordVersion < own.recordVersion + (isInSync ? 0 : 1)) {
    return own;
  }
  const syncedBefore = own?.term === primary.term && own.overrideTerm === primary.overrideTerm ? own.syncedVersion : 0;
  return { ...primary, isOwner: false, syncedVersion: isInSync ? primary.syncedVersion : syncedBefore };
}

export const formatGeneration = ({ term, isOwner, recordVersion }: Generation): string =>
  `${isOwner ? "primary" : "standby"} in term ${term}, version ${recordVersion}`;
