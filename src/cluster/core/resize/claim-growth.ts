/**
 * Online disk growth, in the operator: expands the standby's claim, then the primary's, and then gives the engines the size
 * (replication/engine/growth/disk-growth.ts). Until then the VM has the old size, which fits both.
 *
 * A claim is first made so tight that KubeVirt leaves the image alone. Otherwise each new standby's pod would enlarge it, and each
 * switchover would compare the whole disk. If its file system then lacks space, the claim gets more; KubeVirt counts only usable
 * space, so it still leaves the image alone. A claim that a user has expanded keeps its size, and the disk grows less.
 *
 * An expansion that the storage has not carried out follows the request down again, as far as Kubernetes allows.
 */
import { DISK_BYTES_MAX } from "../../../api/hardware-limits.ts";
import { readPath, readText } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { formatSize } from "../../../lib/size.ts";
import type { DiskSize } from "../../../replication/core/assignment.ts";
import { reportsShortVolume } from "../../../replication/core/short-volume.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import type { Action } from "../guest/plan-types.ts";
import type { PairReport } from "../objects/cluster-objects.ts";
import type { ResizeNote } from "../../../api/resize-notes.ts";
import {
  claimBytesFor,
  diskBytesFor,
  encodeMebibytes,
  tightClaimBytesFor,
  tightDiskBytesFor,
} from "../objects/volume-overhead.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { findOwnerSide } from "../guest/power-view.ts";
import { type DiskClaim, listDiskClaims } from "./added-claims.ts";

/** On a claim: the request that the operator has set. Any other value is a user's. */
const REQUESTED_ANNOTATION = "twinrun.dev/requested-storage";
const MIB = 2 ** 20;

export type GrowthPlan = {
  readonly diskSizes: readonly DiskSize[];
  readonly expanded: ResizeNote["expanded"];
  readonly actions: readonly Action[];
  /** One for each disk that is smaller than requested. */
  readonly messages: readonly string[];
};

type Disk = {
  readonly id: string;
  /** The standby's claim comes first. */
  readonly claims: readonly DiskClaim[];
  /** As last reported by a primary; 0 if unknown. */
  readonly bytes: number;
  /** The primary has found too little space on a volume. */
  readonly lacksSpace: boolean;
};

type DiskPlan = { readonly isReady?: true; readonly action?: Action; readonly waitsFor?: string };

const findReport = ({ report }: PairSide, id: string): PairReport["disks"][number] | undefined =>
  report?.disks.find((disk) => disk.id === id);

/** A stopped VM reports no sizes. */
export const readDiskBytes = (
  { observed: { previous } }: GuestContext,
  { primary }: PairView,
  id: string,
): number | undefined =>
  (primary && findReport(primary, id)?.bytes) ?? previous?.hardware?.disks?.find(({ name }) => name === id)?.bytes;

const requestOf = ({ object }: DiskClaim): number =>
  parseQuantity(readText(object, "spec", "resources", "requests", "storage") ?? "") ?? 0;
const capacityOf = ({ object }: DiskClaim): number =>
  parseQuantity(readText(object, "status", "capacity", "storage") ?? "") ?? 0;
const isOwnRequest = (claim: DiskClaim): boolean =>
  parseQuantity(claim.object?.metadata.annotations?.[REQUESTED_ANNOTATION] ?? "") === requestOf(claim);
const modeOf = ({ object }: DiskClaim): string | undefined => object?.spec?.volumeMode;
const neededBytesOf = ({ lacksSpace }: Disk, claim: DiskClaim, requested: number): number =>
  (lacksSpace ? claimBytesFor : tightClaimBytesFor)(requested, modeOf(claim));

export function planGrowth(context: GuestContext, view: PairView): GrowthPlan {
  const owner = findOwnerSide(view);
  const claims = [peerOf(view, owner), owner].flatMap((side) => listDiskClaims(context, side));
  const plans = [...new Set(claims.map(({ volume }) => volume))].map((id) => {
    const disk = {
      id,
      claims: claims.filter(({ volume }) => volume === id),
      bytes: readDiskBytes(context, view, id) ?? 0,
      lacksSpace: reportsShortVolume(findReport(owner, id)?.growth),
    };
    const specified = readSpecifiedBytes(context, id);
    const noted = Number(readPath(view.notes.resize, "expanded", id) ?? 0);
    const expanded = decideExpandedBytes(disk, noted, specified);
    const given = view.pair.spec.diskSizes?.find((each) => each.id === id)?.bytes ?? 0;
    // A size that was reached outlives its override: a replica that missed it, or was recreated from the template, needs it.
    const requested = Math.max(specified, expanded, given <= disk.bytes ? given : 0, findOutgrownBytes(disk));
    const plan = planLowering(disk, requested, planDisk(disk, requested));
    return { ...plan, id, expanded, requested, bytes: plan.isReady === true ? requested : Math.min(given, requested) };
  });
  const expanded = plans.filter((plan) => plan.expanded > 0).map((plan) => [plan.id, plan.expanded] as const);
  return {
    diskSizes: plans.filter(({ bytes }) => bytes > 0).map(({ id, bytes }) => ({ id, bytes })),
    expanded: expanded.length === 0 ? undefined : Object.fromEntries(expanded),
    actions: plans.flatMap(({ action }) => action ?? []),
    messages: plans.flatMap(({ id, requested, waitsFor }) =>
      waitsFor === undefined ? [] : `disk ${id} grows to ${formatSize(requested)}: ${waitsFor}`,
    ),
  };
}

function readSpecifiedBytes({ observed }: GuestContext, id: string): number {
  const disk = observed.protectedVm.spec.hardware?.disks?.find(({ name, state }) => name === id && state !== "Absent");
  const bytes = parseQuantity(disk?.size ?? "") ?? 0;
  return bytes > DISK_BYTES_MAX ? 0 : bytes;
}

/**
 * KubeVirt's way to grow a disk is to expand its claim. That shows as an original claim that requests more than its copy has.
 * Returns 0 if it does not.
 */
function findExpandedBytes({ claims, bytes }: Disk, specified: number): number {
  const [original, copy] = [true, false].map((isOrigin) => claims.find(({ side }) => side.isOrigin === isOrigin));
  if (original === undefined || copy === undefined || capacityOf(copy) === 0 || bytes === 0) {
    return 0;
  }
  const isExpanded =
    !isOwnRequest(original) &&
    requestOf(original) !== claimBytesFor(specified, modeOf(original)) &&
    requestOf(original) > Math.max(requestOf(copy), capacityOf(copy), tightClaimBytesFor(specified, modeOf(original)));
  return isExpanded ? Math.min(tightDiskBytesFor(requestOf(original), modeOf(original)), DISK_BYTES_MAX) : 0;
}

/** Returns the size that follows from a user's expansion of the original claim, whose request the user may also lower again. */
function decideExpandedBytes(disk: Disk, noted: number, specified: number): number {
  const original = disk.claims.find(({ side }) => side.isOrigin);
  if (original?.object === undefined) {
    return noted;
  }
  const reduced = diskBytesFor(requestOf(original), modeOf(original));
  // The report ends once the size is reduced, so the note has to retain that decision, even if the disk is larger.
  const limit =
    disk.lacksSpace || noted === reduced
      ? reduced
      : Math.max(disk.bytes, tightDiskBytesFor(requestOf(original), modeOf(original)));
  return Math.min(Math.max(noted, findExpandedBytes(disk, specified)), limit);
}

/** A VM that boots from the larger of two block devices uses all of it, so the other one has to follow. Returns 0 otherwise. */
const findOutgrownBytes = ({ claims, bytes }: Disk): number =>
  claims.some((claim) => modeOf(claim) === "Block" && capacityOf(claim) > 0 && capacityOf(claim) < bytes) ? bytes : 0;

/** Kubernetes accepts a lower request only if it is still above the claim's capacity. */
function planLowering(disk: Disk, requested: number, plan: DiskPlan): DiskPlan {
  const highestFor = (claim: DiskClaim): number =>
    Math.max(claimBytesFor(requested, modeOf(claim)), capacityOf(claim) + MIB);
  // Earlier releases did not mark their requests.
  const isBlocking = (claim: DiskClaim): boolean =>
    !claim.side.isOrigin && capacityOf(claim) < neededBytesOf(disk, claim, requested) && plan.isReady !== true;
  const excessive = disk.claims.find(
    (claim) =>
      capacityOf(claim) > 0 &&
      requestOf(claim) >= highestFor(claim) + MIB &&
      (isOwnRequest(claim) || isBlocking(claim)),
  );
  if (excessive === undefined) {
    return plan;
  }
  const bytes = Math.max(neededBytesOf(disk, excessive, requested), capacityOf(excessive) + MIB);
  return { ...plan, action: requestStorage(excessive, bytes) };
}

function requestStorage({ claim }: DiskClaim, bytes: number): Extract<Action, { tag: "patchObject" }> {
  const storage = encodeMebibytes(bytes);
  const patch = {
    metadata: { annotations: { [REQUESTED_ANNOTATION]: storage } },
    spec: { resources: { requests: { storage } } },
  };
  return { tag: "patchObject", kind: "PersistentVolumeClaim", name: claim, patch };
}

function planDisk(disk: Disk, requested: number): DiskPlan {
  const { id, claims, bytes } = disk;
  const reports = claims.map(({ side }) => findReport(side, id));
  if (reports.every((report) => (report?.bytes ?? bytes) >= requested)) {
    return { isReady: true };
  }
  // KubeVirt would resize the disk of a QEMU with an older shim as soon as its claim is expanded.
  const unable = claims.find(({ side }, index) => side.isUnresponsive || reports[index]?.bytes === undefined);
  if (unable !== undefined) {
    return { waitsFor: explainUnable(unable.side) };
  }
  const neededFor = (claim: DiskClaim): number => neededBytesOf(disk, claim, requested);
  const short = claims.find((claim) => capacityOf(claim) < neededFor(claim));
  if (short === undefined) {
    return { isReady: true, waitsFor: reports.at(-1)?.growth ?? "waiting for both replicas, which have to be in sync" };
  }
  const storage = encodeMebibytes(Math.max(neededFor(short), requestOf(short)));
  const waitsFor = `waiting for the storage to expand claim ${short.claim.name} to ${storage}`;
  const [first, second] = claims
    .filter((claim) => capacityOf(claim) > 0 && Math.max(capacityOf(claim), requestOf(claim)) < neededFor(claim))
    .map((claim) => requestStorage(claim, neededFor(claim)));
  // A claim cannot shrink if the other's expansion is refused, and in the shared namespace no tenant's quota limits it.
  return first?.name === short.claim ? { waitsFor, action: { ...first, dryRunFirst: second } } : { waitsFor };
}

const explainUnable = ({ node, report, isUnresponsive }: PairSide): string =>
  !isUnresponsive && ["protected", "holding"].includes(report?.state ?? "")
    ? `the replica on ${node} was started by an earlier release; wait for its renewal, or restart the VM`
    : `waiting for the replica on ${node} to run`;
