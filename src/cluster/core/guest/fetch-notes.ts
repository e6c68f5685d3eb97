/**
 * Import state of CD-ROMs and read-only disks that a side fetches (fetched-disks.ts). A URL may be dead years after the
 * guest was created, and CDI retries forever while KubeVirt waits for the volume. An empty CD-ROM on one side is better
 * than no standby, so such an import is abandoned.
 *
 *   fails or hangs --> marked `unfetched` --> VMI and volume deleted --> empty volume created --> marked `blank`
 *
 * The failure is cleared once the empty volume exists, so deleting that volume retries the import.
 *
 * A disk without a source URL is `copied` by the engines, if the guest had it when its pair was created: the origin was the primary
 * then. So is a CD that a resize attaches (claim-holder.ts). Any other disk that was added since is `blank`, because the primary
 * may have had an empty volume.
 */
import type { DataVolume } from "../objects/cluster-objects.ts";
import { listFetchedDisks } from "../objects/fetched-disks.ts";
import { distinctSideName } from "../../../api/guest-names.ts";
import { type GuestSource, listClaimVolumes, listWritableVolumes } from "./guest-source.ts";
import type { PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";
import { listAddedClaims } from "./resized-spec.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";
import { asText } from "../../../lib/json-merge.ts";

/** Marks a DataVolume that is imported from a URL rather than created empty. */
export const FETCHED_ANNOTATION = "twinrun.dev/fetched";

/** With the kubelet's restart backoff, this gives a server about half a minute. */
const RESTARTS_MAX = 3;
/**
 * An importer that never starts, or whose download stalls, reports no failure. A DataVolume has no progress timestamp,
 * so its age decides. No timer is needed: the operator requeues every few seconds while it waits for a VMI.
 */
const FETCH_MAX_MS = 30 * 60_000;

const isFetched = ({ metadata }: DataVolume): boolean => metadata.annotations?.[FETCHED_ANNOTATION] !== undefined;

export function hasFetchFailed(dataVolume: DataVolume, nowMs: number): boolean {
  const { phase, restartCount = 0 } = dataVolume.status ?? {};
  const isOverdue = nowMs - Date.parse(dataVolume.metadata.creationTimestamp ?? "") >= FETCH_MAX_MS;
  const hasFailed = phase === "Failed" || restartCount >= RESTARTS_MAX || isOverdue;
  return isFetched(dataVolume) && phase !== "Succeeded" && hasFailed;
}

export function planFetchNotes(
  observed: Observed<"findClaim" | "findDataVolume" | "nowMs" | "protectedVm" | "virtualMachine">,
  source: GuestSource,
  { sides, notes }: PairView,
): Pick<GuestNotes, "unfetched" | "blank" | "copied"> {
  const fetchable = [...listFetchedDisks(source).keys()];
  const fetches = fetchable.flatMap((disk) =>
    sides
      .filter(({ isOrigin }) => !isOrigin)
      .map((side) => {
        const name = distinctSideName(disk, side);
        const ref = { namespace: side.vmiName.namespace, name };
        return { disk, name, dataVolume: observed.findDataVolume(ref), claim: observed.findClaim(ref) };
      }),
  );
  const unfetched = fetches
    .filter(({ name, dataVolume }) =>
      dataVolume === undefined ? notes.unfetched?.includes(name) === true : hasFetchFailed(dataVolume, observed.nowMs),
    )
    .map(({ name }) => name);
  // Earlier releases created all of them empty. The claim of a deleted DataVolume remains, still empty, while a VMI uses it.
  const createdEmpty = fetches
    .filter(({ disk, dataVolume, claim }) =>
      dataVolume === undefined ? claim !== undefined && notes.blank?.includes(disk) === true : !isFetched(dataVolume),
    )
    .map(({ disk }) => disk);
  const unfetchable = planCopiedNote(source) ?? [];
  const attached = listAddedClaims(observed, undefined, notes.resize?.applied).map(({ disk }) => disk);
  const copied = unfetchable.filter((disk) => notes.copied?.includes(disk) === true || attached.includes(disk));
  const blank = [...new Set([...createdEmpty, ...unfetchable.filter((disk) => !copied.includes(disk))])];
  return { unfetched: toNote(unfetched), blank: toNote(blank), copied: toNote(copied) };
}

/** An engine never writes to the origin's CDs, but the copies that a new origin takes over may be incomplete. */
export function planCopiedToOrigin(
  { notes, sides }: PairView,
  heirNode: string | undefined,
): GuestNotes["copiedToOrigin"] {
  const heir = sides.find(({ node }) => node === heirNode);
  return heir === undefined
    ? notes.copiedToOrigin
    : toNote((notes.copied ?? []).filter((disk) => heir.heldClaims?.has(disk) !== true));
}

const toNote = (names: readonly string[]): readonly string[] | undefined => (names.length === 0 ? undefined : names);

/** The `copied` note of a new pair. */
export function planCopiedNote(source: GuestSource): GuestNotes["copied"] {
  const fetched = listFetchedDisks(source);
  return toNote(listReadOnlyClaims(source).filter((disk) => !fetched.has(disk)));
}

/** The names of CDs and read-only disks that are on claims. */
function listReadOnlyClaims(source: GuestSource): readonly string[] {
  const written = listWritableVolumes(source);
  return listClaimVolumes(source)
    .filter((volume) => !written.includes(volume))
    .flatMap((volume) => asText(volume.name) ?? []);
}
