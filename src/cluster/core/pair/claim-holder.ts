/**
 * Existing claims that `spec.hardware` attaches. One side, the holder, uses such a claim, and the other gets a volume for a copy.
 * The side that boots overwrites its peer's disks, so the VM has to boot on the holder first. From then on it is a disk like any
 * other.
 *
 * The holder is the origin, which has all other claims of the user too. If the origin was replaced, the notes name another side.
 */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { claimNameOf } from "../guest/guest-source.ts";
import { type AttachedClaim, findResizedDisk, listAttachedClaims, listUncopiedClaims } from "../guest/resized-spec.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { findOwnerSide } from "../guest/power-view.ts";
import { isTerminating } from "../objects/cluster-objects.ts";
import { findUnreachable } from "./volume-affinity.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { asObjects } from "../../../lib/json-merge.ts";

export const hasUserClaims = ({ isOrigin, heldClaims }: PairSide): boolean => isOrigin || heldClaims !== undefined;

/**
 * Records the holder before a requested claim is attached. It stays the same for as long as the VM has any of its claims. An
 * `origin` that returns takes them over, because two replicas must never share one. One that arises when the protection ends does
 * not, because it has claims of its own.
 */
export function planHolderNote(
  observed: Observed,
  view: PairView,
  origin: string | undefined,
): GuestNotes["claimHolder"] {
  const { claimHolder, resize = {} } = view.notes;
  if (origin !== undefined) {
    return view.sides.some(isNotedHolder) && isTerminating(observed.protectedVm) ? claimHolder : undefined;
  }
  const before = findPresentHolder(view);
  const inUse = [resize.applied, resize.previous].flatMap((each) => listAttachedClaims(each)).map(({ disk }) => disk);
  const held = [...(before?.heldClaims ?? [])].filter(([disk]) => inUse.includes(disk));
  // A disk that the VM has already must stay on its volume, even if a refused request names another claim.
  const requested = listAttachedClaims(observed.protectedVm.spec.hardware).filter(
    ({ disk }) => findResizedDisk(observed, resize.applied, disk) === undefined,
  );
  if (held.length + requested.length === 0) {
    return undefined;
  }
  const holder = before !== undefined && held.length > 0 ? before : chooseHolder(observed, view, requested);
  const claims = Object.fromEntries([...held, ...requested.map(({ disk, claim }) => [disk, claim] as const)]);
  return { replica: holder.vmiName.name, claims };
}

const isNotedHolder = ({ heldClaims }: PairSide): boolean => heldClaims !== undefined;

/** Release 0.4.0 could drop the note when the holder moved to another storage class. Its VMI still shows which claims it uses. */
function findPresentHolder({ sides, notes }: PairView): PairSide | undefined {
  const attached = listAttachedClaims(notes.resize?.applied);
  const holders = sides.map((side) => {
    const volumes = side.isOrigin ? [] : asObjects(side.vmi?.spec?.volumes);
    const used = attached.filter(({ disk, claim }) =>
      volumes.some((volume) => volume.name === disk && claimNameOf(volume) === claim),
    );
    return { ...side, heldClaims: new Map(used.map(({ disk, claim }) => [disk, claim])) };
  });
  return sides.find(isNotedHolder) ?? holders.find(({ heldClaims }) => heldClaims.size > 0);
}

/** Prefers the owner, which needs no switchover. */
function chooseHolder(observed: Observed, view: PairView, requested: readonly AttachedClaim[]): PairSide {
  const { namespace = "" } = observed.protectedVm.metadata;
  const claims = requested.flatMap(({ claim }) => observed.findClaim({ namespace, name: claim }) ?? []);
  const canReach = ({ state: { node } }: PairSide): boolean =>
    node !== undefined && findUnreachable(observed, claims, node) === undefined;
  const owner = findOwnerSide(view);
  return [owner, peerOf(view, owner)].find(canReach) ?? owner;
}

/** The side that holds the requested claims, as it is once they are noted. Without any, the side that would be preferred. */
export function findClaimHolder(observed: Observed, view: PairView): PairSide {
  const { replica, claims = {} } = planHolderNote(observed, view, view.notes.origin) ?? {};
  const noted = view.sides.find(({ vmiName }) => vmiName.name === replica);
  return noted === undefined
    ? (view.sides.find(({ isOrigin }) => isOrigin) ?? findOwnerSide(view))
    : { ...noted, heldClaims: new Map(Object.entries(claims)) };
}

/** Names a claim of `hardware` without whose data the VM would boot on this side. */
export function findMissingData(
  observed: Observed,
  view: PairView,
  side: PairSide,
  hardware: HardwareSpec | undefined,
): string | undefined {
  const [uncopied] = listUncopiedClaims(observed, view, hardware);
  const holder = uncopied && findClaimHolder(observed, view);
  return holder === undefined || holder.node === side.node
    ? undefined
    : `only the replica on ${holder.node} has claim ${uncopied?.claim ?? ""}, so the VM has to boot there first`;
}
