/**
 * Restore of one disk of a snapshot into a new claim, while the VM runs on (the request `Copy`). The operator finds the point in
 * this installation's vault, and fills the claim like that of a recovered VM (fill-volume.ts). The request is Pending until then.
 */
import { isOperationActive, type SnapshotRequest } from "../../../api/snapshot-request.ts";
import type { SnapshotOperation } from "../../../api/snapshot-schemas.ts";
import { SNAPSHOT_POLICY } from "../../../api/snapshot-vault.ts";
import { identifyGuest } from "../../../cluster/core/guest/guest-identity.ts";
import { findAnySource, listWritableVolumes } from "../../../cluster/core/guest/guest-source.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isSideDown, hasLasted } from "../../../cluster/core/guest/power-view.ts";
import type { ObservedCopy, PointListing } from "../../../cluster/core/guest/recovery-types.ts";
import { copyFillerPrefixOf, isCopyFiller } from "../../../cluster/core/guest/snapshot-needs.ts";
import { isTerminating, type ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import { readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import { listSideVolumes, type SideVolume } from "../../../cluster/core/guest/side-volumes.ts";
import { deleteVolume } from "../../../cluster/core/sides/volumes.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { isFirmwareDisk } from "../../../lib/firmware-image.ts";
import { sha256 } from "../../../lib/sha.ts";
import type { StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import { viewAtPoint } from "../wire/point-view.ts";
import { type FillSpec, PIN_RENEWAL_MS, planVolumeFill, type VolumeFillPlan } from "./fill-volume.ts";
import { findClaimHolder } from "../../../cluster/core/pair/claim-holder.ts";

type CopyContext = { readonly observed: Observed; readonly view: PairView; readonly operation: SnapshotOperation };
type CopyStep = { readonly change: Partial<SnapshotOperation>; readonly actions: readonly Action[] };

const QUERY_TIMEOUT_SECONDS = 120;
const QUERY_RETRY_MS = 5_000;
/** For the volume to be provisioned, and the pod to start; and again for the new claim to be bound. */
const START_TIMEOUT_SECONDS = 900;

const OTHER_VAULT =
  "export the disk at the vault that has the point (twinrun vault export), or restore the VM in place";

const fail = (message: string): CopyStep => ({ change: { phase: "Failed", message }, actions: [] });

/** Checks a new request. An existing claim is never written to. */
export function findCopyBlocker(
  observed: Observed<"copy" | "findClaim" | "findDataVolume" | "protectedVm">,
  { claim }: SnapshotRequest,
  point: number | undefined,
): string | undefined {
  const { namespace = "" } = observed.protectedVm.metadata;
  if (claim === undefined || point === undefined) {
    return "the request needs an existing snapshot, and the name of a claim";
  }
  if (observed.copy === undefined) {
    return `only a vault of this cluster can fill a claim: ${OTHER_VAULT}`;
  }
  const name = { namespace, name: claim };
  return (observed.findClaim(name) ?? observed.findDataVolume(name)) === undefined
    ? undefined
    : `claim ${claim} exists already: choose another name`;
}

/** Each request has a filler of its own, because a pod takes an image that it finds for complete. */
const nameFiller = (observed: Observed<"guest" | "settings">, { task }: SnapshotOperation): ObjectName => ({
  namespace: observed.settings.namespace,
  name: copyFillerPrefixOf(observed) + sha256(task).slice(0, 8),
});

/** Removes the pods and temporary claims of all requests that have ended. */
export function planCopyCleanup(observed: Observed, latest: SnapshotOperation | undefined): readonly Action[] {
  const active = isOperationActive(latest) ? latest : undefined;
  const isLeft = (object: Observed["launchers" | "claims"][number]): boolean =>
    isCopyFiller(observed, object.metadata) &&
    !isTerminating(object) &&
    object.metadata.name !== (active && nameFiller(observed, active).name);
  return [
    ...observed.launchers
      .filter(isLeft)
      .map(({ metadata: { name } }): Action => ({ tag: "recover", step: { tag: "removePod", name } })),
    ...observed.claims
      .filter(isLeft)
      .flatMap((claim) => deleteVolume(claim, { isUnused: true }, "the restore into a claim has ended")),
  ];
}

export function stepClaimCopy(context: CopyContext): CopyStep {
  const { observed, view, operation } = context;
  const [{ copy }, { recovery }, { point = 0, task }] = [observed, view.pair.spec, operation];
  if (copy === undefined || recovery === undefined || isTerminating(observed.protectedVm)) {
    return fail("the VM or its vault is no longer available");
  }
  const listing = copy.listing?.task === task ? copy.listing : undefined;
  if (listing?.tag !== "listed") {
    return awaitListing(
      context,
      { tag: "recover", step: { tag: "listOwnPoints", task, guest: recovery.guest.name, point } },
      listing,
    );
  }
  const stored = listing.guests.find((each) => hasOwnPoint(context, each));
  return stored === undefined
    ? fail(`this cluster's vault does not have point ${point} of the VM: choose another, ${OTHER_VAULT}`)
    : planDiskCopy(context, copy, viewAtPoint(stored, point));
}

function awaitListing(
  { observed, operation }: CopyContext,
  query: Action,
  failed: Extract<PointListing, { readonly tag: "failed" }> | undefined,
): CopyStep {
  if (failed === undefined) {
    return { change: {}, actions: [query] };
  }
  const message = `cannot list the recovery points: ${failed.message}`;
  return hasLasted(operation.since, QUERY_TIMEOUT_SECONDS, observed)
    ? fail(message)
    : { change: { message }, actions: elapsedSince(failed.atMs, observed.nowMs) >= QUERY_RETRY_MS ? [query] : [] };
}

const findReportedTime = ({ previous }: Observed<"previous">, point: number | undefined): string | undefined =>
  (
    previous?.snapshots?.items?.find((item) => item.point === point) ??
    previous?.disasterRecovery?.points?.find(({ number }) => number === point)
  )?.at;

/**
 * This vault may have other points with the same numbers: those of an earlier VM of that name, or from before a change of the
 * DRPolicy. So the point must have the time that the VM's own vault has reported.
 */
function hasOwnPoint({ observed, view, operation: { point } }: CopyContext, { guest, points }: StoredGuest): boolean {
  const [found, reported] = [points.find(({ number }) => number === point), findReportedTime(observed, point)];
  const { recovery } = view.pair.spec;
  if (found === undefined) {
    return false;
  }
  return reported === undefined
    ? recovery?.policy === SNAPSHOT_POLICY && guest.uid === recovery.guest.uid
    : Date.parse(found.at) === Date.parse(reported);
}

/** The holder's writable volumes, in the order of the VM's spec. */
function listHolderDisks(observed: Observed, holder: PairSide): readonly SideVolume[] {
  const choice = findAnySource(observed);
  if (choice.tag !== "found") {
    return [];
  }
  const writable = listWritableVolumes(choice.source).map(readItemName);
  return listSideVolumes(choice.source, holder, observed.protectedVm.metadata.namespace ?? "").filter(({ volume }) =>
    writable.includes(volume),
  );
}

function planDiskCopy(context: CopyContext, copy: ObservedCopy, stored: StoredGuest): CopyStep {
  const { observed, view, operation } = context;
  const { point = 0, claim = "", target, task } = operation;
  const holder = findClaimHolder(observed, view);
  const disks = stored.disks.filter(({ id }) => !isFirmwareDisk(id));
  const model = listHolderDisks(observed, holder).find(({ volume }) => disks.some(({ id }) => id === volume));
  const name = operation.disk ?? model?.volume;
  const disk = disks.find(({ id }) => id === name);
  if (disk === undefined) {
    const problem = name === undefined ? "has none of the VM's present disks, so name one" : `has no disk ${name}`;
    return fail(`${target} ${problem}; it has: ${disks.map(({ id }) => id).join(", ")}`);
  }
  const fill: FillSpec = {
    identity: identifyGuest(observed),
    site: copy.site,
    disk: { name: disk.id, claim, bytes: disk.bytes, filledBytes: 0 },
    index: stored.disks.indexOf(disk),
    uid: stored.guest.uid,
    point,
    origin: `${stored.guest.uid}/${point} for request ${task}`,
    // On local storage, only the holder's node could attach the claim to this VM.
    nodes: (isSideDown(holder) ? view.sides : [holder]).map(({ node }) => node),
    isOwned: false,
    isPrecopy: false,
    copiedPoint: undefined,
    filler: nameFiller(observed, operation),
    fallbackClass: model && readStorageClass(observed, model),
  };
  return evaluateFill(context, fill, planPointPin(observed, copy, fill));
}

const readStorageClass = (observed: Observed<"findClaim">, { claim }: SideVolume): string | undefined =>
  observed.findClaim(claim)?.spec?.storageClassName;

const planPointPin = ({ nowMs }: Observed, { pinned }: ObservedCopy, { uid, point }: FillSpec): readonly Action[] =>
  pinned?.point === point && elapsedSince(pinned.atMs, nowMs) < PIN_RENEWAL_MS
    ? []
    : [{ tag: "recover", step: { tag: "pinPoint", uid, point } }];

function evaluateFill(context: CopyContext, fill: FillSpec, pin: readonly Action[]): CopyStep {
  const { observed, operation } = context;
  const { name, claim, bytes } = fill.disk;
  const plan = planVolumeFill(observed, fill);
  const problem = findFillProblem(context, fill, plan);
  if (problem !== undefined) {
    return fail(problem);
  }
  if (plan.waitsFor === undefined) {
    const message = `claim ${claim} has disk ${name} of ${operation.target} (point ${fill.point})`;
    return { change: { phase: "Succeeded", message, disk: name }, actions: [] };
  }
  const message = `waiting for ${plan.waitsFor}: ${Math.floor((100 * plan.filledBytes) / bytes)} %`;
  return { change: { message, disk: name }, actions: [...pin, ...claimBeforeMove(observed, fill, plan.actions)] };
}

/** The volume moves only once its new claim exists. If a quota refused that claim afterwards, nothing would delete the volume. */
function claimBeforeMove(
  observed: Observed<"findClaim">,
  { identity, disk, filler }: FillSpec,
  actions: readonly Action[],
): readonly Action[] {
  const to = { namespace: identity.namespace, name: disk.claim };
  const volume = observed.findClaim(to)?.spec?.volumeName;
  const isMove = (action: Action): boolean => action.tag === "recover" && action.step.tag === "moveVolume";
  return volume === undefined || filler === undefined
    ? [...actions.filter((action) => !isMove(action)), ...actions.filter(isMove)]
    : [{ tag: "recover", step: { tag: "moveVolume", volume, from: filler, to } }];
}

/** A request ends at its first problem, because it delays all snapshots. The pod has retried what may pass. */
function findFillProblem({ observed }: CopyContext, fill: FillSpec, plan: VolumeFillPlan): string | undefined {
  const { refusal = "" } = observed;
  if (plan.waitsFor === undefined) {
    return plan.problem;
  }
  if ([fill.disk.claim, fill.filler?.name ?? ""].some((name) => refusal.includes(`"${name}"`))) {
    return refusal;
  }
  return hasLasted(findWaitStart(observed, fill), START_TIMEOUT_SECONDS, observed)
    ? `waited ${START_TIMEOUT_SECONDS / 60} minutes for ${plan.waitsFor}: check the storage class`
    : undefined;
}

/** Undefined while the pod copies, which takes as long as the disk needs. */
function findWaitStart(observed: Observed, { identity, disk, filler }: FillSpec): string | undefined {
  const pod = observed.launchers.find(({ metadata }) => metadata.name === filler?.name);
  const [container] = pod?.status?.containerStatuses ?? [];
  const hasStarted = container !== undefined && container.state?.waiting === undefined;
  const awaited = hasStarted ? observed.findClaim({ namespace: identity.namespace, name: disk.claim }) : pod;
  return awaited?.metadata.creationTimestamp;
}
