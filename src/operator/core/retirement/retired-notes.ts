/**
 * Retirement: a volume that the VM stops using stays until it is proven to be redundant, or a user releases it (volume-release.ts).
 *
 *   its side leaves the pair --the primary continues it--> Replaced --both sides are in sync--> deleted (volume-disposal.ts)
 *              +--otherwise--> Diverged --a review confirms it (retired-review.ts)--> Replaced
 *   its disk is detached --> Detached
 *
 * A volume is recorded in the pair's notes, in the same write that takes it out of use.
 */
import { hasSideSuffix } from "../../../api/guest-names.ts";
import { RETIRED_VOLUMES_MAX, type RetiredNote } from "../../../api/retired-volumes.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { readDisplacedOrigin } from "../../../cluster/core/objects/guest-notes.ts";
import {
  isCurrentStandbyInSync,
  type PairSide,
  type PairView,
  viewFutureSide,
} from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide } from "../../../cluster/core/guest/power-view.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import {
  isRequestedDisk,
  listDetachedVolumes,
  pruneDetachedNodes,
} from "../../../cluster/core/sides/detached-volumes.ts";
import { findReleaseBlocker } from "./retired-list.ts";
import { STATE_VOLUME } from "../../../cluster/core/objects/persistent-state.ts";
import { isRestoredClaim, mayBeBackedUpCopy } from "../../../cluster/core/sides/override-loser.ts";
import { listSideState } from "../../../cluster/core/sides/state-claims.ts";
import {
  findNotedVolume,
  findStoredVolume,
  isBackInUse,
  isNoteOf,
  listManagedVolumes,
  parseDiskName,
  type StoredVolume,
  isNewerThanRun,
} from "../../../cluster/core/sides/stored-volumes.ts";
import { continuesPeer, isEmptyOrNew, isStillContinued, readContinuation } from "./volume-disposal.ts";
import { listSideVolumes } from "../../../cluster/core/guest/side-volumes.ts";
import type { PairFacts, Outcome } from "../../../cluster/core/operation.ts";
import { listWritableClaims, planClaimNotes, planBlockClaimsNote } from "../../../cluster/core/sides/owner-volumes.ts";
import { noteSerial, planReview, reviewDiverged } from "./retired-review.ts";

type DiskVolume = { readonly disk: string; readonly volume: StoredVolume };
type Verdict = Pick<RetiredNote, "reason" | "continuedBy" | "isNewest" | "content" | "review">;

/** Notes the volumes that have the VM's data, and those that it has left or leaves in this pass. */
export function planRetirement(
  facts: PairFacts<"context" | "view" | "notes" | "move" | "replacement" | "otherVolumesOn">,
): Outcome {
  const { context, view, notes, move, replacement, otherVolumesOn } = facts;
  const [lost, exchanged] = [replacement?.lost.node, move.isHandover === true ? undefined : move.moved?.node];
  // Reinstated volumes stay different from the recorded ones, so that the VM does not boot from them before the override.
  const recorded = view.sides.filter(({ node }) => node !== lost && (node !== exchanged || node === otherVolumesOn));
  const leaving = view.sides.filter(({ node }) => node === lost || node === exchanged);
  const retired = planRetiredNote(context, view, leaving);
  return {
    notes: {
      claims: planClaimNotes(context, view, recorded),
      blockClaims: planBlockClaimsNote(context, view),
      retired: retired.length === 0 ? undefined : [...retired],
      resize: pruneDetachedNodes(context, notes.resize, retired),
    },
  };
}

/** `leaving` are the sides that this pass takes out of the pair. Volumes beyond the limit stay too, without a record. */
function planRetiredNote(context: GuestContext, view: PairView, leaving: readonly PairSide[]): readonly RetiredNote[] {
  const { observed } = context;
  const known = (view.notes.retired ?? []).flatMap((note) => updateNote(observed, view, noteSerial(view, note)) ?? []);
  const detached = listDetachedVolumes(context, view)
    .filter(
      ({ volume }) => !known.some((note) => isNoteOf(note, volume)) && !isGivenBack(observed, view, volume, "Detached"),
    )
    .map(({ side, isNewest, ...each }) =>
      encodeNote(observed, side, each, {
        reason: "Detached",
        isNewest,
        content: isNewest === true ? readContent(side) : undefined,
      }),
    );
  const retained = [...known, ...detached];
  const left = leaving
    .flatMap((side) => retireSide(context, view, side))
    .filter(({ uid }) => !retained.some((note) => note.uid === uid));
  return [...retained, ...left].slice(0, RETIRED_VOLUMES_MAX);
}

function encodeNote({ nowMs }: Observed, side: PairSide, { disk, volume }: DiskVolume, verdict: Verdict): RetiredNote {
  return {
    claim: volume.name,
    namespace: volume.namespace,
    uid: volume.uid,
    disk,
    node: side.node,
    replica: side.vmiName.name,
    since: new Date(nowMs).toISOString(),
    isOrigin: side.isOrigin || undefined,
    ...verdict,
  };
}

function retireSide(context: GuestContext, view: PairView, side: PairSide): readonly RetiredNote[] {
  const { observed } = context;
  const continuedBy = side === view.primary ? undefined : readContinuation(view);
  const isContinued = continuesPeer(observed, view);
  const review = planReview(view, side);
  const attached = listAttachedVolumes(context, side);
  const others = listManagedVolumes(observed)
    .filter(({ name }) => hasSideSuffix(name, side.suffix))
    .filter((volume) => !attached.some((each) => each.volume.uid === volume.uid))
    .map((volume) => ({ disk: parseDiskName(volume.name), volume }));
  // These were prepared for a resize, and have never been attached.
  const isPrepared = ({ disk, volume }: DiskVolume): boolean =>
    isRequestedDisk(observed, disk) || isNewerThanRun(view, volume);
  // A claim that is still being restored looks like an empty one.
  const isRestored = (volume: StoredVolume): boolean =>
    isRestoredClaim(view, { claim: volume.claim, dataVolume: observed.findDataVolume(volume) }, { isStandIn: false });
  const decide = ({ volume }: DiskVolume): Verdict =>
    continuedBy !== undefined && !isRestored(volume) && (isContinued || isEmptyOrNew(view, volume))
      ? { reason: "Replaced", continuedBy, review }
      : { reason: "Diverged", review };
  const content = mayBeBackedUpCopy(context, view, side) ? undefined : readContent(side);
  return [
    ...attached.map((each) => encodeNote(observed, side, each, { ...decide(each), content })),
    ...others.filter(isPrepared).map((each) => encodeNote(observed, side, each, decide(each))),
  ];
}

/**
 * Retires the claims of a displaced origin again, after a restore has given them other uids. Without their notes they would count
 * as released, and be overwritten. Returns the notes that change.
 */
export function retireRestoredOrigin(
  context: GuestContext,
  view: PairView,
): Pick<GuestNotes, "retired" | "override"> | undefined {
  const { observed, identity } = context;
  const displaced = readDisplacedOrigin(view.notes);
  if (displaced === undefined) {
    return undefined;
  }
  const vmi = { namespace: identity.namespace, name: displaced.vmi };
  const origin = viewFutureSide(observed, view, { node: displaced.node, vmi, isOrigin: true });
  const uids = listWritableClaims(context, origin).flatMap(({ uid }) => uid ?? []);
  if (uids.every((uid) => displaced.uids.includes(uid))) {
    return undefined;
  }
  const added = listAttachedVolumes(context, origin).map((each) =>
    encodeNote(observed, origin, each, { reason: "Diverged" }),
  );
  const others = (view.notes.retired ?? []).filter(({ replica }) => replica !== displaced.vmi);
  return {
    retired: [...added, ...others].slice(0, RETIRED_VOLUMES_MAX),
    override: { ...view.notes.override, displacedOrigin: { ...displaced, uids } },
  };
}

function readContent({ report }: PairSide): RetiredNote["content"] {
  const content = report?.content;
  return content && { state: content.state, ...omitUndefined({ time: content.time }) };
}

function listAttachedVolumes(context: GuestContext, side: PairSide): readonly DiskVolume[] {
  const { observed, source, identity } = context;
  return [
    ...listSideVolumes(source, side, identity.namespace).map(({ volume, claim }) => ({ disk: volume, name: claim })),
    ...listSideState(context, side).map(({ name }) => ({ disk: STATE_VOLUME, name })),
  ].flatMap(({ disk, name }) => {
    const volume = findStoredVolume(observed, name);
    return volume === undefined ? [] : [{ disk, volume }];
  });
}

/** Returns undefined if the volume is no longer retired. */
function updateNote(observed: Observed, view: PairView, note: RetiredNote): RetiredNote | undefined {
  const volume = findNotedVolume(observed, note);
  if (volume === undefined || isGivenBack(observed, view, volume, note.reason)) {
    return undefined;
  }
  if (note.reason === "Detached") {
    return updateDetached(view, note);
  }
  if (isBackInUse(view, note)) {
    return undefined;
  }
  if (note.reason !== "Replaced") {
    return reviewDiverged(observed, view, note);
  }
  if (!isStillContinued(view, note)) {
    return { ...note, reason: "Diverged", continuedBy: undefined };
  }
  return !volume.isManaged && isCurrentStandbyInSync(view) ? undefined : note;
}

/** True if a user has released a claim of their own, which deletes nothing but its note. */
function isGivenBack(
  observed: Observed<"previous" | "protectedVm">,
  view: PairView,
  { uid, isManaged }: StoredVolume,
  reason: RetiredNote["reason"],
): boolean {
  const release = observed.previous?.volumeRelease;
  const isReleased = release?.phase === "Deleting" && release.uids.includes(uid);
  return !isManaged && isReleased && findReleaseBlocker(observed, view, reason) === undefined;
}

/** Updates the note of a disk that is attached again. It stays until the VM has run, because the resize may be rolled back. */
function updateDetached(view: PairView, note: RetiredNote): RetiredNote | undefined {
  const { notes, pair } = view;
  if (!pair.spec.disks.includes(note.disk) || findRunningSide(view) === undefined || notes.resize?.step !== undefined) {
    return note;
  }
  if (isBackInUse(view, note)) {
    return undefined;
  }
  const runsFromNewest = notes.retired?.some(
    (each) =>
      each.disk === note.disk && each.isNewest === true && each.node === view.primary?.node && isBackInUse(view, each),
  );
  const continuedBy = runsFromNewest === true ? readContinuation(view) : undefined;
  return { ...note, reason: continuedBy === undefined ? "Diverged" : "Replaced", continuedBy, isNewest: undefined };
}
