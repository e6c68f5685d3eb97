/**
 * Check that a guest boots from the volumes that it wrote to. The owner's disks overwrite the other side's, so a
 * recreated volume would also destroy the last good copy. Names are not enough, because KubeVirt and CDI recreate
 * deleted volumes, so the claims' UIDs are stored in the pair's notes.
 */
import { FORCE_SOLE_USER } from "../../../replication/core/forced-store.ts";
import type { ClaimWithDataVolume } from "../objects/backup-tools.ts";
import { isIntactClaim } from "../objects/cluster-objects.ts";
import type { Survivor } from "../objects/deletion-rule.ts";
import { listWritableVolumes } from "../guest/guest-source.ts";
import { isCold, isCurrentStandbyInSync, type PairSide, type PairView } from "../guest/pair-view.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { listSideVolumes } from "../guest/side-volumes.ts";
import { STATE_VOLUME } from "../objects/persistent-state.ts";
import { listSideState } from "./state-claims.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { asText } from "../../../lib/json-merge.ts";

/** `uid` and `claim` are undefined for a claim that is missing, is terminating, or has lost its volume. */
export type WritableClaim = ClaimWithDataVolume & {
  readonly volume: string;
  readonly name: string;
  readonly uid: string | undefined;
};

/** Includes the firmware state: a boot with an empty TPM would overwrite the keys on the other side. */
export function listWritableClaims(context: GuestContext, side: PairSide): readonly WritableClaim[] {
  const { observed, source, identity } = context;
  const written = listWritableVolumes(source).map((volume) => asText(volume.name));
  const disks = listSideVolumes(source, side, identity.namespace)
    .filter(({ volume }) => written.includes(volume))
    .map(({ volume, claim: name }) => ({ volume, name, claim: observed.findClaim(name) }));
  const state = listSideState(context, side).map((each) => ({ volume: STATE_VOLUME, ...each }));
  return [...disks, ...state].map(({ volume, name, claim }) => {
    const intact = claim !== undefined && isIntactClaim(claim) ? claim : undefined;
    const dataVolume = observed.findDataVolume(name);
    return { volume, name: `${name.namespace}/${name.name}`, uid: intact?.metadata.uid, claim: intact, dataVolume };
  });
}

/** The identity of a side's claims, as evidence for deleting other volumes. */
export function readSurvivorClaims(
  context: GuestContext,
  { notes }: PairView,
  side: PairSide,
): Pick<Survivor, "disks" | "writtenUids" | "intactUids"> {
  const { observed, identity, source } = context;
  const claims = listWritableClaims(context, side);
  // At the end of a protection, the firmware state gets the VirtualMachine's label; see claim-handover.ts.
  const name = source.virtualMachine?.metadata.name;
  const handedOver = name === undefined ? [] : observed.listStateClaims({ namespace: identity.namespace, name });
  return {
    disks: claims.map(({ volume }) => volume),
    writtenUids: notes.claims?.[side.node],
    intactUids: [...claims, ...handedOver.filter(isIntactClaim).map(({ metadata }) => metadata)].flatMap(
      ({ uid }) => uid ?? [],
    ),
  };
}

/** Records the claims of each side that is known to hold the guest's data, starting with the first sync or migration. */
export function planClaimNotes(
  context: GuestContext,
  view: PairView,
  sides: readonly PairSide[],
): GuestNotes["claims"] {
  const { notes, primary } = view;
  if (notes.inSyncTerm === undefined && !view.isInSync && notes.running === undefined) {
    return undefined;
  }
  const entries = sides.flatMap((side) => {
    const hasData = side === primary ? !isCold(side) : isCurrentStandbyInSync(view);
    const uids = (hasData ? readUids(context, side) : undefined) ?? notes.claims?.[side.node];
    return uids === undefined ? [] : [[side.node, uids] as const];
  });
  return Object.fromEntries(entries);
}

/** Notes the uids of Block claims. Only by those can an engine tell a new device, which it may overwrite, from another disk. */
export function planBlockClaimsNote(
  { observed, source, identity }: GuestContext,
  { sides }: PairView,
): GuestNotes["blockClaims"] {
  const entries = sides.flatMap((side) => {
    const uids = listSideVolumes(source, side, identity.namespace).flatMap(({ volume, claim }) => {
      const { metadata, spec } = observed.findClaim(claim) ?? {};
      return spec?.volumeMode === "Block" && metadata?.uid !== undefined ? [[volume, metadata.uid] as const] : [];
    });
    return uids.length === 0 ? [] : [[side.vmiName.name, Object.fromEntries(uids)] as const];
  });
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** True if one of these claims has a disk's image file. The record of a Block volume is only on its node, and in no backup. */
export function hasImageFile(
  context: GuestContext,
  view: PairView,
  side: PairSide,
  claims: readonly WritableClaim[],
): boolean {
  const blocks = planBlockClaimsNote(context, view)?.[side.vmiName.name] ?? {};
  return claims.some(({ volume }) => volume !== STATE_VOLUME && !(volume in blocks));
}

/** Undefined unless an instance runs from all of them. */
function readUids(context: GuestContext, side: PairSide): Readonly<Record<string, string>> | undefined {
  const claims = listWritableClaims(context, side);
  const uids = claims.flatMap(({ volume, uid }) => (uid === undefined ? [] : [[volume, uid] as const]));
  return side.vmi?.status?.phase === "Running" && uids.length === claims.length ? Object.fromEntries(uids) : undefined;
}

/** Empty for a VM that has had no data yet. */
function listNeededClaims(context: GuestContext, view: PairView, side: PairSide): readonly WritableClaim[] {
  if (view.notes.inSyncTerm === undefined && view.term <= 1) {
    return [];
  }
  const recorded = view.notes.claims?.[side.node];
  const all = listWritableClaims(context, side);
  const known = all.filter(({ volume }) => recorded?.[volume] !== undefined);
  // A disk that was added to the guest since has nothing to lose.
  return known.length === 0 && !hadNoClaim(recorded) ? all : known;
}

export const findMissingClaim = (context: GuestContext, view: PairView, side: PairSide): string | undefined =>
  listNeededClaims(context, view, side).find(({ uid }) => uid === undefined)?.name;

/** Explains why the guest must not boot on this side, and how this side could be repaired. Returns undefined if it may. */
export function findLostVolume(context: GuestContext, view: PairView, side: PairSide): string | undefined {
  const missing = findMissingClaim(context, view, side);
  if (missing !== undefined) {
    return `volume ${missing}, which the VM needs to boot on ${side.node}, is lost: restore the claim`;
  }
  const recorded = view.notes.claims?.[side.node];
  const other = recorded && listNeededClaims(context, view, side).find(({ volume, uid }) => uid !== recorded[volume]);
  return other === undefined || areDisksAccepted(view, side)
    ? undefined
    : `volume ${other.name} is not the one that the VM wrote to on ${side.node}: only if you have restored the VM's ` +
        `data to it, select ${side.node} with --force-owner`;
}

const hadNoClaim = (recorded: object | undefined): boolean =>
  recorded !== undefined && Object.keys(recorded).length === 0;

/** True if an override has made this side the owner. The override expires with the next sync. */
export const isForced = ({ term, notes }: PairView, { report }: PairSide): boolean =>
  report?.override?.term === term && notes.inSyncTerm !== term;

/** True if a user has accepted this side's disks. An override of the pair store selects a server, whatever its volumes are. */
export const areDisksAccepted = (view: PairView, side: PairSide): boolean =>
  isForced(view, side) && side.report?.override?.who !== FORCE_SOLE_USER;
