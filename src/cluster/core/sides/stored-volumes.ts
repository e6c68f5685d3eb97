/** A volume as the cluster has it, a claim with or without a DataVolume, and its relation to the pair's sides and notes. */
import { hasSideSuffix, parseSideSuffix, sideSuffix } from "../../../api/guest-names.ts";
import type { RetiredNote } from "../../../api/retired-volumes.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import type { Claim, DataVolume, ObjectName, ClusterObject } from "../objects/cluster-objects.ts";
import { listOwnedVolumes } from "./volumes.ts";
import { isCopyFiller } from "../guest/snapshot-needs.ts";
import { findRunningSide } from "../guest/power-view.ts";

export type StoredVolume = ObjectName & {
  /** That of the claim, or of a DataVolume that has none yet. */
  readonly uid: string;
  readonly claim: Claim | undefined;
  /** The DataVolume comes first, because it would recreate its claim. */
  readonly objects: readonly (DataVolume | Claim)[];
  /** False for a user's own claim, which the operator never deletes. */
  readonly isManaged: boolean;
};

export function findStoredVolume(observed: Observed, { namespace, name }: ObjectName): StoredVolume | undefined {
  const claim = observed.findClaim({ namespace, name });
  const objects = [observed.findDataVolume({ namespace, name }), claim].filter((object) => object !== undefined);
  const uid = objects.at(-1)?.metadata.uid;
  const isManaged = listOwnedVolumes(observed).some(
    ({ metadata }) => metadata.namespace === namespace && metadata.name === name,
  );
  return uid === undefined ? undefined : { namespace, name, uid, claim, objects, isManaged };
}

export function listManagedVolumes(observed: Observed): readonly StoredVolume[] {
  const names = new Map(
    listOwnedVolumes(observed)
      .filter(({ metadata }) => !isCopyFiller(observed, metadata))
      .map(({ metadata: { namespace = "", name } }) => [`${namespace}/${name}`, { namespace, name }]),
  );
  return [...names.values()].flatMap((name) => findStoredVolume(observed, name) ?? []);
}

/** Compares uids, because a claim that was recreated under the same name is another volume. */
export const isNoteOf = ({ uid }: RetiredNote, { objects }: StoredVolume): boolean =>
  objects.some(({ metadata }) => metadata.uid === uid);

export function findNotedVolume(observed: Observed, note: RetiredNote): StoredVolume | undefined {
  const volume = findStoredVolume(observed, { namespace: note.namespace, name: note.claim });
  return volume !== undefined && isNoteOf(note, volume) ? volume : undefined;
}

export const findRetiredNote = ({ notes }: PairView, volume: StoredVolume): RetiredNote | undefined =>
  notes.retired?.find((note) => isNoteOf(note, volume));

export const isNamedForSide = ({ namespace, name }: ObjectName, { vmiName, suffix }: PairSide): boolean =>
  vmiName.namespace === namespace && hasSideSuffix(name, suffix);

/**
 * The suffix of the replica that takes this one's place in another storage class (volume-move.ts). It is derived, so that nothing
 * has to be stored before the successor's volumes are created.
 */
export function chooseSuccessorSuffix({ guest }: Observed, { notes, sides }: PairView, { suffix }: PairSide): string {
  const used = [...sides.map(({ vmiName }) => vmiName.name), ...(notes.retired ?? []).map(({ replica }) => replica)];
  for (let attempt = 0; ; attempt += 1) {
    const next = sideSuffix(guest, `${suffix}/${attempt}`);
    if (!used.some((name) => hasSideSuffix(name, next))) {
      return next;
    }
  }
}

/** The present side that the volume was retired from, if it has stayed or returned. */
export const findNotedSide = ({ sides }: PairView, note: RetiredNote): PairSide | undefined =>
  sides.find(
    ({ node, vmiName }) => node === note.node && vmiName.name === note.replica && vmiName.namespace === note.namespace,
  );

/** True if a side uses the volume again. Its note is removed only in a later pass. */
export const isBackInUse = (view: PairView, note: RetiredNote): boolean =>
  findNotedSide(view, note) !== undefined && (note.reason !== "Detached" || view.pair.spec.disks.includes(note.disk));

/** The disk's name as far as the name of a managed volume has it. */
export const parseDiskName = (name: string): string =>
  parseSideSuffix(name) === undefined ? name : name.slice(0, name.lastIndexOf("-"));

/** NaN if it is unknown, so that every comparison fails. */
export const readCreationMs = (object: Pick<ClusterObject, "metadata"> | undefined): number =>
  Date.parse(object?.metadata.creationTimestamp ?? "");

/** True if the volume was created after the running VMI. It is then empty, or has only what this run has copied to it. */
export const isNewerThanRun = (view: PairView, { objects }: StoredVolume): boolean =>
  objects.every((object) => readCreationMs(object) > readCreationMs(findRunningSide(view)?.vmi));
