/** The retired volumes of a VM: those in its notes, and all others of the operator that no side uses. */
import { requestAnnotations } from "../../../api/requests.ts";
import { RETIRED_VOLUMES_MAX, type RetiredNote, type RetiredVolume } from "../../../api/retired-volumes.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import type { DeletionEvidence } from "../../../cluster/core/objects/deletion-rule.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import {
  findNotedVolume,
  findRetiredNote,
  findStoredVolume,
  isBackInUse,
  isNamedForSide,
  listManagedVolumes,
  parseDiskName,
  type StoredVolume,
} from "../../../cluster/core/sides/stored-volumes.ts";
import { isStillContinued, isTemporary, readDisposalEvidence } from "./volume-disposal.ts";
import { deleteVolume } from "../../../cluster/core/sides/volumes.ts";

const isLive = ({ objects }: StoredVolume): boolean => objects.some((object) => !isTerminating(object));

/** Without a pair nothing shows which volumes are in use, so the list only loses those that are deleted. */
export function listRetiredVolumes(observed: Observed, view: PairView | undefined): RetiredVolume[] {
  if (view === undefined) {
    return (observed.previous?.retiredVolumes ?? []).filter(({ namespace, claim, uid }) => {
      const volume = findStoredVolume(observed, { namespace, name: claim });
      return volume?.uid === uid && isLive(volume);
    });
  }
  const noted = (view.notes.retired ?? []).flatMap((note) => {
    const volume = isBackInUse(view, note) ? undefined : findNotedVolume(observed, note);
    return volume !== undefined && isLive(volume) ? [encodeNoted(view, note, volume)] : [];
  });
  const unknown = listUnused(observed, view.sides)
    .filter(
      (volume) => isLive(volume) && findRetiredNote(view, volume) === undefined && !isTemporary(observed, view, volume),
    )
    .map(({ name, namespace, uid }) => ({
      claim: name,
      namespace,
      uid,
      disk: parseDiskName(name),
      reason: "Unknown" as const,
    }))
    .toSorted((left, right) => left.claim.localeCompare(right.claim));
  return [...noted, ...unknown].slice(0, RETIRED_VOLUMES_MAX);
}

function encodeNoted(view: PairView, note: RetiredNote, { uid, isManaged }: StoredVolume): RetiredVolume {
  const { claim, namespace, disk, node, replica, since, content, isNewest } = note;
  const reason = note.reason === "Replaced" && !isStillContinued(view, note) ? "Diverged" : note.reason;
  const optional = omitUndefined({ since, content, isNewest, isUserOwned: isManaged ? undefined : true });
  return { claim, namespace, uid, disk, node, replica, reason, ...optional };
}

/** Volumes are matched by name, because the template may have changed while the guest still uses its earlier volumes. */
const listUnused = (observed: Observed, sides: readonly PairSide[]): readonly StoredVolume[] =>
  listManagedVolumes(observed).filter((volume) => !sides.some((side) => isNamedForSide(volume, side)));

/** Only for a VM whose sides are in sync, because a previous standby is its second copy until then. */
export function planVolumeGarbage(
  context: GuestContext,
  view: PairView,
  successors: readonly PairSide[],
): readonly Action[] {
  return listUnused(context.observed, [...view.sides, ...successors]).flatMap((volume) =>
    planVolumeDeletion(volume, readDisposalEvidence(context, view, volume)),
  );
}

export const planVolumeDeletion = (
  { objects }: StoredVolume,
  evidence: DeletionEvidence,
  reason?: string,
): readonly Action[] => objects.flatMap((object) => deleteVolume(object, evidence, reason));

/**
 * Names an operation that may be about to take a retired volume back into use. A resize that is rolled back takes only detached
 * disks back, which may have no record.
 */
export function findReleaseBlocker(
  { protectedVm }: Observed<"protectedVm">,
  { notes }: PairView,
  reason: RetiredVolume["reason"],
): string | undefined {
  if (protectedVm.metadata.annotations?.[requestAnnotations.forceOwner] !== undefined) {
    return "the end of the override";
  }
  const mayReturn = notes.resize?.step !== undefined && ["Detached", "Unknown"].includes(reason);
  return mayReturn ? "the VM to run with its new hardware; start it if it is stopped" : undefined;
}

/** Three names of the greatest length fit into the message of a status. */
const CLAIMS_SHOWN_MAX = 3;

export function formatClaims(volumes: readonly RetiredVolume[]): string {
  const names = volumes.slice(0, CLAIMS_SHOWN_MAX).map(({ claim }) => claim);
  return names.join(", ") + (volumes.length > CLAIMS_SHOWN_MAX ? ", ..." : "");
}
