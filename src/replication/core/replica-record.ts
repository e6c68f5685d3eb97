/**
 * A replica's record: the identity and state of its volumes, like DRBD's metadata. One copy is stored beside each image, and one
 * on the node, which is all that a block device has. volume-loss.ts decides whether the volumes still match it.
 *
 *   (none) --the VM runs--> Consistent --a resync begins--> Inconsistent --its disks are copied and synced--> Consistent
 *
 * Empty is never stored: a volume that was only unmounted has its state again when it returns.
 */
import {
  aBoolean,
  aLenientObject,
  aList,
  aName,
  anEnum,
  aNumber,
  aStringOf,
  optional,
  type ParsedBy,
  refined,
} from "../../lib/message-parsers.ts";
import { aGeneration, type Generation } from "./generation.ts";
import { aProvenance } from "./provenance.ts";

/** The hash of a block that the VM has not written since. Firmware state has no fixed offsets, so there it is 0. */
export type VolumeSample = ParsedBy<typeof aSample>;
const aSample = aLenientObject({ offset: aNumber, hash: aName });

/** The hashes of versions of a sector that the VM has durably overwritten, without separators. */
export type OverwrittenSector = ParsedBy<typeof aSector>;
const aSector = aLenientObject({ offset: aNumber, hashes: aStringOf(4_096) });

export type VolumeEntry = ParsedBy<typeof aVolume>;
const aVolume = aLenientObject({
  name: aName,
  id: aName,
  /** The file has its identity in an extended attribute. */
  isTagged: aBoolean,
  /** The volume has had data, even if there is no sample of it. */
  isWritten: aBoolean,
  samples: aList(aSample),
  /** Samples of blocks that were written, oldest first. The VM's image and older snapshots lack the last of them. */
  written: optional(aList(aSample)),
  /** A volume that has one of these versions is older than the record. */
  overwritten: optional(aList(aSector)),
  /** Samples of restored content, also of zeros. All of them have to match, so they are dropped before anything is written. */
  restored: optional(aList(aSample)),
  /** The identifier of a block device, if it has one. */
  device: optional(aName),
  /** The UID of a block device's claim. */
  claim: optional(aName),
  /** The hash of the UEFI variables before the VM first ran. */
  template: optional(aName),
});

/** The version of the quorum record that declared a standby in sync. */
export type Declaration = ParsedBy<typeof aDeclaration>;
const aDeclaration = aLenientObject({ term: aNumber, version: aNumber });

export type ReplicaRecord = ParsedBy<typeof aReplicaRecord>;
export const aReplicaRecord = aLenientObject({
  version: refined(aNumber, (version) => version === 1, "is not 1"),
  guest: aName,
  node: aName,
  /** Counts the writes of the record. */
  serial: aNumber,
  state: anEnum("Inconsistent", "Consistent"),
  time: optional(aName),
  generation: optional(aGeneration),
  provenance: optional(aProvenance),
  /** Set on a standby in a session with durable commits (cold-start.ts). Removed by a resync, and when the VM is stopped. */
  durableSince: optional(aDeclaration),
  /** Absent in a record that was derived from the generation of an earlier release, until the volumes are seen. */
  volumes: optional(aList(aVolume, 66)),
  /** Only beside an image: its name among `volumes`. */
  image: optional(aName),
  /** Only on the node: a boot was refused, so a VM that is found running was resumed by someone else. */
  isRefused: optional(aBoolean),
  /** Only on the node: in this term the peer has reported writes that these volumes lack (cold-start.ts). */
  yieldedInTerm: optional(aNumber),
});

export type ReplicaName = Pick<ReplicaRecord, "guest" | "node">;

/** A standby's generation passes its `syncedVersion` when it accepts a primary, and catches up at the end of the resync. */
export function deriveRecord({ guest, node }: ReplicaName, generation: Generation): ReplicaRecord {
  const isConsistent = generation.isOwner || generation.syncedVersion >= generation.recordVersion;
  return { version: 1, guest, node, serial: 0, state: isConsistent ? "Consistent" : "Inconsistent", generation };
}

export const findEntry = (record: ReplicaRecord | undefined, name: string | undefined): VolumeEntry | undefined =>
  record?.volumes?.find((entry) => entry.name === name);

const haveSameImage = (copy: ReplicaRecord, record: ReplicaRecord | undefined): boolean =>
  findEntry(record, copy.image)?.id === findEntry(copy, copy.image)?.id;

/**
 * True if the image with this copy has returned from a snapshot or a backup: the node's copy is always written last. That includes
 * one from before a restore or a complete resync gave the volume another identity.
 */
export function isBehindNode(copy: ReplicaRecord | undefined, onNode: ReplicaRecord | undefined): boolean {
  if (copy === undefined || onNode?.volumes === undefined || copy.serial >= onNode.serial) {
    return false;
  }
  return haveSameImage(copy, onNode) || (onNode.state === "Consistent" && findEntry(onNode, copy.image) !== undefined);
}

const byAge = (left: ReplicaRecord, right: ReplicaRecord): number => left.serial - right.serial;

/**
 * Selects the record that describes the volumes. Those beside the images take precedence, because they are lost, restored and
 * moved with the data. Where they disagree, Inconsistent wins, and so does the oldest generation: a replica of which one volume was
 * rolled back does not continue its peer.
 */
export function selectRecord(
  { guest, node }: ReplicaName,
  onNode: ReplicaRecord | undefined,
  besideImages: readonly ReplicaRecord[],
): ReplicaRecord | undefined {
  if (onNode !== undefined && onNode.volumes === undefined) {
    return onNode; // An earlier release has used the volumes, and has not maintained their records.
  }
  const own = besideImages.filter((copy) => copy.guest === guest && copy.node === node);
  const expected = own.filter((copy) => haveSameImage(copy, onNode));
  const newest = (expected.length > 0 ? expected : own).toSorted(byAge).at(-1);
  if (newest === undefined) {
    return onNode;
  }
  const current = own.filter((copy) => haveSameImage(copy, newest)).toSorted(byAge);
  const state = current.some((copy) => copy.state === "Inconsistent") ? "Inconsistent" : "Consistent";
  return { ...(current[0] ?? newest), volumes: newest.volumes, image: undefined, state };
}

/** True if the volumes are from another point of the VM's history than the node knows: it was reinstalled, or they were restored. */
export function hasOtherHistory(record: ReplicaRecord, onNode: ReplicaRecord | undefined): boolean {
  const describe = (each: Generation | undefined): string =>
    [each?.term, each?.isOwner, each?.syncedVersion, each?.overrideTerm].join();
  const isContinued =
    onNode !== undefined && record.serial >= onNode.serial && record.volumes?.[0]?.id === onNode.volumes?.[0]?.id;
  return !isContinued && describe(record.generation) !== describe(onNode?.generation);
}

/** The node's record must have it too, because volumes from a backup bring along that of the session in which it was taken. */
export function findDurableSince(
  record: ReplicaRecord | undefined,
  onNode: ReplicaRecord | undefined,
  generation: Generation | undefined,
): Declaration | undefined {
  const [own, other] = [record, onNode].map((each) => (each?.state === "Consistent" ? each.durableSince : undefined));
  const isOfStandby = generation?.isOwner === false && generation.term === own?.term;
  return isOfStandby && own.version === other?.version ? own : undefined;
}
