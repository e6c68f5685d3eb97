/** The claims of a restored VM: whether they come from its backup, where they get their volumes, and which ones it lacks. */
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Action } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide } from "../../../cluster/core/guest/power-view.ts";
import { listSideVolumes } from "../../../cluster/core/guest/side-volumes.ts";
import { isPopulated, RESTORE_LABELS } from "../../../cluster/core/objects/backup-tools.ts";
import { type Claim, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import type { Outcome, PairFacts } from "../../../cluster/core/operation.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { SELECTED_NODE_ANNOTATION } from "../../../cluster/core/pair/volume-affinity.ts";
import { listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { listSideState } from "../../../cluster/core/sides/state-claims.ts";
import { planEmptyClaim } from "../../../cluster/core/sides/volumes.ts";

function listSideClaims(context: GuestContext, side: PairSide): readonly Claim[] {
  const { observed, source, identity } = context;
  const disks = listSideVolumes(source, side, identity.namespace).map(({ claim }) => observed.findClaim(claim));
  return [...disks, ...listSideState(context, side).map(({ claim }) => claim)].filter((claim) => claim !== undefined);
}

/** The writable claims that exist, with the names of their disks. */
function listDataClaims(context: GuestContext, side: PairSide): readonly { volume: string; claim: Claim }[] {
  const claims = listSideClaims(context, side);
  return listWritableClaims(context, side).flatMap(({ volume, uid }) =>
    claims.filter(({ metadata }) => metadata.uid === uid).map((claim) => ({ volume, claim })),
  );
}

const isUnbound = ({ spec, status }: Claim): boolean => (spec?.volumeName ?? "") === "" && status?.phase !== "Bound";

/** A claim from a snapshot has a data source. Velero's data mover gives it a selector for the volume that it fills. */
const awaitsData = (claim: Claim): boolean =>
  isUnbound(claim) && (claim.spec?.dataSource ?? claim.spec?.selector) !== undefined;

const isDataless = (claim: Claim): boolean => isUnbound(claim) && !awaitsData(claim);

/** Lists the uids of the writable claims that have data, or will get it. */
export const listRestoredUids = (context: GuestContext, { sides }: PairView): readonly string[] =>
  sides
    .flatMap((side) => listDataClaims(context, side))
    .filter(({ claim }) => !isDataless(claim))
    .flatMap(
      // Stryker disable next-line ArrayDeclaration: a stored claim has a uid
      ({ claim }) => claim.metadata.uid ?? [],
    );

/** Does the scheduler's part for claims that wait for their first pod. The VM gets no pod before they have their data. */
export function planClaimNodes(context: GuestContext, { sides }: PairView): readonly Action[] {
  return sides.flatMap((side) =>
    listSideClaims(context, side)
      .filter((claim) => awaitsData(claim) && claim.metadata.annotations?.[SELECTED_NODE_ANNOTATION] === undefined)
      .map(({ metadata: { namespace = "", name } }): Action => {
        const patch = { metadata: { annotations: { [SELECTED_NODE_ANNOTATION]: side.node } } };
        return { tag: "patchObject", kind: "PersistentVolumeClaim", name: { namespace, name }, patch };
      }),
  );
}

/** Finds a claim that has had data, and would get an empty volume. Velero restores those of a class without snapshots like that. */
export function findDatalessClaim(context: GuestContext, view: PairView, side: PairSide): string | undefined {
  const recorded = view.notes.claims?.[side.node];
  return listDataClaims(context, side).find(({ volume, claim }) => {
    const hadData = recorded === undefined ? !view.isNew : volume in recorded;
    return hadData && isDataless(claim);
  })?.claim.metadata.name;
}

/**
 * Finds an object that was not restored with the ProtectedVM, whose backup has these `notes`. A backup tool skips what exists, so
 * this may be the original, or come from an earlier restore of the same backup. It may have newer data, and may still be in use.
 */
export function findUnrestoredObject(
  context: GuestContext,
  { sides }: PairView,
  notes: Pick<GuestNotes, "virtualMachineUid" | "claims">,
): string | undefined {
  const { source, observed } = context;
  const { labels = {} } = observed.protectedVm.metadata;
  const originals = [
    notes.virtualMachineUid,
    ...Object.values(notes.claims ?? {}).flatMap((uids) => Object.values(uids)),
  ];
  const claims = sides.flatMap((side) => listDataClaims(context, side)).map(({ claim }) => claim);
  const found = [...(source.virtualMachine === undefined ? [] : [source.virtualMachine]), ...claims].find(
    ({ metadata }) =>
      originals.includes(metadata.uid) || RESTORE_LABELS.some((key) => metadata.labels?.[key] !== labels[key]),
  );
  return found && `${found.kind} ${found.metadata.name}`;
}

/**
 * Creates empty claims for a standby whose own were stale, and are therefore not in the backup. Nobody else would: CDI creates none
 * for a DataVolume that is marked as populated, and a user's claim has no DataVolume.
 */
export function planOmittedClaims({ context, view }: PairFacts<"context" | "view">): Outcome | undefined {
  const { observed, source, identity } = context;
  const primary = findRunningSide(view);
  if (primary === undefined || view.notes.resumedBy === undefined) {
    return undefined;
  }
  const side = peerOf(view, primary);
  // Only until the first sync. A claim that a user loses later is theirs to restore.
  const isRestoredOwner = view.notes.override?.restored !== undefined;
  const written = listWritableClaims(context, side).map(({ volume }) => volume);
  const omitted = listSideVolumes(source, side, identity.namespace).filter(({ volume, claim, isManaged }) => {
    const dataVolume = observed.findDataVolume(claim);
    const isExpected =
      dataVolume === undefined ? !isManaged && isRestoredOwner : !isTerminating(dataVolume) && isPopulated(dataVolume);
    return isExpected && written.includes(volume) && observed.findClaim(claim) === undefined;
  });
  const input = { source, identity, side, peer: primary };
  return { actions: omitted.flatMap((volume) => planEmptyClaim(observed, input, volume)) };
}
