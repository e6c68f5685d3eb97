/**
 * Disks whose data only one side has, because they were detached or are new. Only the owner's copy of a detached disk is known to be
 * current, and no later replica receives one. If it were attached on any other side, a stale or empty volume would overwrite it.
 */
import { parsePin } from "../../../api/pinned-machine.ts";
import { formatReleaseCommand, type RetiredNote } from "../../../api/retired-volumes.ts";
import { distinctSideName } from "../../../api/guest-names.ts";
import { parseResizeNote, type ResizeNote } from "../../../api/resize-notes.ts";
import { claimNameOf, type GuestSource, listClaimVolumes, listWritableVolumes } from "../guest/guest-source.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { findOwnerSide, findRunningSide } from "../guest/power-view.ts";
import { buildResizedSpec, listAttachedClaims, listUncopiedClaims } from "../guest/resized-spec.ts";
import { isTerminating } from "../objects/cluster-objects.ts";
import { readHardware, readItemName } from "../objects/vm-hardware.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { areDisksAccepted } from "./owner-volumes.ts";
import { STATE_VOLUME } from "../objects/persistent-state.ts";
import {
  findNotedSide,
  findNotedVolume,
  findStoredVolume,
  isNamedForSide,
  isNoteOf,
  listManagedVolumes,
  parseDiskName,
  type StoredVolume,
  isNewerThanRun,
} from "./stored-volumes.ts";
import { listSideVolumes } from "../guest/side-volumes.ts";
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { findMissingData } from "../pair/claim-holder.ts";
import { asObjects, asText } from "../../../lib/json-merge.ts";

type DetachedVolume = {
  readonly side: PairSide;
  readonly disk: string;
  readonly volume: StoredVolume;
  /** Undefined if that is unknown. */
  readonly isNewest: boolean | undefined;
};

/** True if `spec.hardware` adds the disk, so that its claims may exist before it is attached. */
export const isRequestedDisk = ({ protectedVm }: Observed<"protectedVm">, disk: string): boolean =>
  protectedVm.spec.hardware?.disks?.some(({ name, state }) => name === disk && state !== "Absent") === true;

/** Lists the volumes of present sides whose disks the VM no longer has. */
export function listDetachedVolumes(context: GuestContext, view: PairView): readonly DetachedVolume[] {
  return view.sides.flatMap((side) => {
    const known = listKnownDetached(context, view, side);
    const others = listUnattached(context, view, side).filter(
      ({ volume }) => !known.some((each) => each.volume.uid === volume.uid),
    );
    return [...known, ...others];
  });
}

/** Finds detached volumes by the notes, which name the claims of the last run. Earlier releases noted only a disk's nodes. */
function listKnownDetached(context: GuestContext, view: PairView, side: PairSide): readonly DetachedVolume[] {
  const { notes } = view;
  const attached = listSideVolumes(context.source, side, context.identity.namespace).map(({ volume }) => volume);
  const [claims, nodesByDisk] = [
    notes.claims?.[side.node] ?? {},
    new Map(Object.entries(notes.resize?.detached ?? {})),
  ];
  const disks = new Set([...Object.keys(claims), ...nodesByDisk.keys()]);
  return [...disks]
    .filter((disk) => disk !== STATE_VOLUME && !attached.includes(disk))
    .flatMap((disk) => {
      const nodes = nodesByDisk.get(disk);
      const volume = listCandidates(context, view, side, disk).find(({ uid }) =>
        nodes === undefined ? uid === claims[disk] : nodes.includes(side.node),
      );
      const isNewest = nodes === undefined ? side === findOwnerSide(view) : nodes[0] === side.node;
      return volume === undefined ? [] : [{ side, disk, volume, isNewest }];
    });
}

/** Lists the volumes that may have the disk. On the origin that may be the user's claim, named only in an earlier spec. */
function listCandidates(
  { observed }: GuestContext,
  { pair, notes }: PairView,
  side: PairSide,
  disk: string,
): readonly StoredVolume[] {
  const listOwnNames = (): readonly (string | undefined)[] => [
    ...asObjects(parsePin(pair.metadata.annotations).template?.spec?.volumes)
      .filter((volume) => readItemName(volume) === disk)
      .map(claimNameOf),
    readHardware(buildResizedSpec(observed, { disks: [{ name: disk, size: "1Gi", state: "Present" }] })).disks.find(
      ({ name }) => name === disk,
    )?.claim,
  ];
  const attached = listAttachedClaims(notes.resize?.previous).find((each) => each.disk === disk)?.claim;
  return [distinctSideName(disk, side), attached, ...(side.isOrigin ? listOwnNames() : [])].flatMap((name) =>
    name === undefined ? [] : (findStoredVolume(observed, { namespace: side.vmiName.namespace, name }) ?? []),
  );
}

/** Finds volumes without a record, as after a restore. Those of a resize that is pending or was withdrawn have no data. */
function listUnattached({ observed, source }: GuestContext, view: PairView, side: PairSide): readonly DetachedVolume[] {
  const disks = listClaimVolumes(source).map(readItemName);
  const requested = (observed.protectedVm.spec.hardware?.disks ?? [])
    .map(({ name }) => name)
    .filter((name) => isRequestedDisk(observed, name));
  const used = [...disks, ...requested, STATE_VOLUME].map((disk) => distinctSideName(disk, side));
  return listManagedVolumes(observed)
    .filter((volume) => isNamedForSide(volume, side) && !used.includes(volume.name))
    .map((volume) => ({ side, disk: parseDiskName(volume.name), volume, isNewest: undefined }))
    .filter(({ volume }) => findRunningSide(view) !== undefined && !isNewerThanRun(view, volume));
}

/** Of an earlier release's note, only the disks remain that have no volume left to record. */
export function pruneDetachedNodes(
  { source }: GuestContext,
  note: ResizeNote | undefined,
  retired: readonly RetiredNote[] = [],
): ResizeNote | undefined {
  const known = [...retired.map(({ disk }) => disk), ...listWritableVolumes(source).map(readItemName)];
  const lost = Object.entries(note?.detached ?? {}).filter(([disk]) => !known.includes(disk));
  return parseResizeNote({ ...note, detached: lost.length === 0 ? undefined : Object.fromEntries(lost) });
}

/** Explains why a resize to `next` would attach a disk without its data. */
export function findAttachProblem(context: GuestContext, view: PairView, next: GuestSource): string | undefined {
  const attached = listWritableVolumes(context.source).map(readItemName);
  const deleted = listWritableVolumes(next)
    .map(readItemName)
    .find((disk) => !attached.includes(disk) && Object.hasOwn(view.notes.resize?.detached ?? {}, disk));
  return deleted === undefined
    ? findStaleDisk({ ...context, source: next }, view, findOwnerSide(view), context.observed.protectedVm.spec.hardware)
    : `the volumes of detached disk ${deleted} no longer exist; give the new disk another name`;
}

/** The same check before a boot, because the owner may have changed, and a VirtualMachine can be edited without a resize. */
export function findStaleCopy(context: GuestContext, view: PairView, side: PairSide): string | undefined {
  const { applied } = view.notes.resize ?? {};
  const problem = areDisksAccepted(view, side)
    ? undefined
    : (findMissingData(context.observed, view, side, applied) ?? findStaleDisk(context, view, side, applied));
  return problem === undefined ? undefined : `${problem}. To start the VM now, undo the change of that disk`;
}

/** Ignores the claims that `hardware` attaches, whose data replaces that of all earlier copies. */
function findStaleDisk(
  { observed, source }: Pick<GuestContext, "observed" | "source">,
  view: PairView,
  side: PairSide,
  hardware: HardwareSpec | undefined,
): string | undefined {
  const exists = (note: RetiredNote): boolean =>
    findNotedVolume(observed, note)?.objects.some((object) => !isTerminating(object)) === true;
  const detached = (view.notes.retired ?? []).filter((note) => note.reason === "Detached" && exists(note));
  const attached = listUncopiedClaims(observed, view, hardware).map(({ disk }) => disk);
  return listSideVolumes(source, side, observed.protectedVm.metadata.namespace ?? "")
    .filter(({ volume }) => !attached.includes(volume))
    .map(({ volume: disk, claim }) => {
      const copies = detached.filter((note) => note.disk === disk);
      return copies.length === 0
        ? findUnfilledDisk({ observed, source }, view, side, disk)
        : describeWrongCopy(observed, view, { side, own: findStoredVolume(observed, claim), copies });
    })
    .find((problem) => problem !== undefined);
}

type Copies = {
  readonly side: PairSide;
  readonly own: StoredVolume | undefined;
  readonly copies: readonly RetiredNote[];
};

function describeWrongCopy(
  { protectedVm }: Observed<"protectedVm">,
  view: PairView,
  { side, own, copies }: Copies,
): string | undefined {
  const newest = copies.filter(({ isNewest }) => isNewest === true);
  const [best, rival] = newest.length > 0 ? newest : copies;
  if (best === undefined || (rival === undefined && own !== undefined && isNoteOf(best, own))) {
    return undefined;
  }
  const { disk, node, namespace, claim } = best;
  if (rival !== undefined) {
    return (
      `it is unknown whether claim ${claim} or ${rival.claim} has the newest data of detached disk ${disk}; ` +
      `release the one that you do not need (${formatReleaseCommand(protectedVm.metadata, ["CLAIM"])})`
    );
  }
  const release = formatReleaseCommand(
    protectedVm.metadata,
    copies.map((copy) => copy.claim),
  );
  return findNotedSide(view, best) === peerOf(view, side)
    ? `the data of detached disk ${disk} is on ${node}; switch over to that node first`
    : `the data of detached disk ${disk} is in claim ${namespace}/${claim} on ${node}, which no replica uses; export it, give ` +
        `the new disk another name, or discard the data (${release})`;
}

/**
 * Explains why `side` lacks the initial data of a disk that a user has added or made writable, until the VM has run with it. Only
 * the origin has the user's claim, or fills a DataVolume from its source. An empty volume on the other side would overwrite that
 * data if the VM booted there.
 */
function findUnfilledDisk(
  { observed, source }: Pick<GuestContext, "observed" | "source">,
  view: PairView,
  side: PairSide,
  disk: string,
): string | undefined {
  const [peer, recorded] = [peerOf(view, side), Object.values(view.notes.claims ?? {})];
  if (!peer.isOrigin || recorded.length === 0 || recorded.some((claims) => Object.hasOwn(claims, disk))) {
    return undefined;
  }
  const volume = listWritableVolumes(source).find((each) => readItemName(each) === disk);
  const claim = volume && claimNameOf(volume);
  const template = source.dataVolumeTemplates.find((each) => asText(each.metadata?.name) === claim);
  // A disk that only `spec.hardware` adds is empty on both sides.
  const mayHaveData =
    claim !== undefined &&
    template?.spec?.source?.blank === undefined &&
    readHardware(buildResizedSpec(observed)).disks.some(({ name }) => name === disk);
  return mayHaveData
    ? `disk ${disk} is new or was read-only, and its data is on ${peer.node}; switch over to that node first`
    : undefined;
}
