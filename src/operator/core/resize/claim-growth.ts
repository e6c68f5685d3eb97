/**
 * Online disk growth, in the operator: expands the standby's claim, then the primary's, and then gives the engines the size
 * (replication/engine/growth/disk-growth.ts). Until then the VM has the old size, which fits both.
 *
 * A claim is first made so tight that KubeVirt leaves the image alone. Otherwise each new standby's pod would enlarge it, and each
 * switchover would compare the whole disk. If its file system then lacks space, the claim gets more; KubeVirt counts only usable
 * space, so it still leaves the image alone. A claim that a user has expanded keeps its size, and the disk grows less.
 *
 * An expansion that the storage has not carried out follows the request down again, as far as Kubernetes allows. Some claims need no
 * expansion, and some allow none (claim-expansion.ts).
 */
import { DISK_BYTES_MAX } from "../../../api/hardware-limits.ts";
import type { HardwareStatus } from "../../../api/hardware-spec.ts";
import { readPath } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { formatSize } from "../../../lib/size.ts";
import type { DiskSize } from "../../../replication/core/assignment.ts";
import { isShortageFor, parseShortVolume } from "../../../replication/core/short-volume.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Action } from "../../../cluster/core/guest/plan-types.ts";
import type { PairReport } from "../../../cluster/core/objects/cluster-objects.ts";
import type { ResizeNote } from "../../../api/resize-notes.ts";
import {
  claimBytesFor,
  diskBytesFor,
  encodeMebibytes,
  tightClaimBytesFor,
  tightDiskBytesFor,
} from "../../../cluster/core/objects/volume-overhead.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findOwnerSide } from "../../../cluster/core/guest/power-view.ts";
import { type DiskClaim, listDiskClaims } from "./added-claims.ts";
import { findExpansionBlocker, isUnsized } from "../../../cluster/core/sides/claim-expansion.ts";

/** On a claim: the request that the operator has set. Any other value is a user's. */
const REQUESTED_ANNOTATION = "twinrun.dev/requested-storage";
const MIB = 2 ** 20;

export type GrowthPlan = {
  readonly diskSizes: readonly DiskSize[];
  readonly expanded: ResizeNote["expanded"];
  readonly actions: readonly Action[];
  /** One for each disk that is smaller than requested. */
  readonly messages: readonly string[];
  /** Why a disk cannot reach its size until a user acts. */
  readonly problem: string | undefined;
  /** By disk. */
  readonly limits: ReadonlyMap<string, GrowthLimit | undefined>;
};

type GrowthLimit = NonNullable<NonNullable<HardwareStatus["disks"]>[number]["limit"]>;

type Disk = {
  readonly id: string;
  /** The standby's claim comes first. */
  readonly claims: readonly DiskClaim[];
  /** Those that have to be large enough for the disk. */
  readonly sizedClaims: readonly DiskClaim[];
  /** Those of them that cannot be expanded, each with the reason. */
  readonly fixedClaims: readonly (DiskClaim & { readonly message: string })[];
  /** As last reported by a primary; 0 if unknown. */
  readonly bytes: number;
  /** The primary has found too little space on a volume. */
  readonly shortage: ReturnType<typeof parseShortVolume>;
};

type DiskPlan = {
  readonly isReady?: true;
  readonly action?: Action;
  readonly waitsFor?: string;
  readonly problem?: string;
};

const findReport = ({ report }: PairSide, id: string): PairReport["disks"][number] | undefined =>
  report?.disks.find((disk) => disk.id === id);

/** Returns the disk's size as reported, or from the status, because a stopped VM reports none. */
export const readDiskBytes = (
  { observed: { previous } }: GuestContext,
  { primary }: PairView,
  id: string,
): number | undefined =>
  (primary && findReport(primary, id)?.bytes) ?? previous?.hardware?.disks?.find(({ name }) => name === id)?.bytes;

const requestOf = ({ object }: DiskClaim): number =>
  parseQuantity(object?.spec?.resources?.requests?.["storage"] ?? "") ?? 0;
const capacityOf = ({ object }: DiskClaim): number => parseQuantity(object?.status?.capacity?.["storage"] ?? "") ?? 0;
const isOwnRequest = (claim: DiskClaim): boolean =>
  parseQuantity(claim.object?.metadata.annotations?.[REQUESTED_ANNOTATION] ?? "") === requestOf(claim);
const modeOf = ({ object }: DiskClaim): string | undefined => object?.spec?.volumeMode;
const neededBytesOf = ({ shortage }: Disk, claim: DiskClaim, requested: number): number =>
  (shortage === undefined ? tightClaimBytesFor : claimBytesFor)(requested, modeOf(claim));
/** What a claim has, or will have without another request. */
const promisedBytesOf = (claim: DiskClaim): number => Math.max(capacityOf(claim), requestOf(claim));

function readDisk(context: GuestContext, view: PairView, id: string, claims: readonly DiskClaim[]): Disk {
  const { observed } = context;
  const sizedClaims = claims.filter(({ object }) => !isUnsized(observed, object));
  const fixedClaims = sizedClaims.flatMap((claim) => {
    const message = claim.object && capacityOf(claim) > 0 ? findExpansionBlocker(observed, claim.object) : undefined;
    return message === undefined ? [] : { ...claim, message };
  });
  const shortage = parseShortVolume(findReport(findOwnerSide(view), id)?.growth);
  return { id, claims, sizedClaims, fixedClaims, bytes: readDiskBytes(context, view, id) ?? 0, shortage };
}

const findLimit = ({ fixedClaims, bytes }: Disk): GrowthLimit | undefined =>
  fixedClaims
    .map((claim) => ({
      bytes: Math.max(bytes, tightDiskBytesFor(promisedBytesOf(claim), modeOf(claim))),
      message: claim.message,
    }))
    // By name, so that the status does not change with the roles.
    .toSorted((one, other) => one.bytes - other.bytes || one.message.localeCompare(other.message))[0];

export function planGrowth(context: GuestContext, view: PairView): GrowthPlan {
  const owner = findOwnerSide(view);
  const claims = [peerOf(view, owner), owner].flatMap((side) => listDiskClaims(context, side));
  const plans = [...new Set(claims.map(({ volume }) => volume))].map((id) => {
    const own = claims.filter(({ volume }) => volume === id);
    const disk = readDisk(context, view, id, own);
    const specified = readSpecifiedBytes(context, id);
    const noted = Number(readPath(view.notes.resize, "expanded", id) ?? 0);
    const expanded = decideExpandedBytes(disk, noted, specified);
    const given = view.pair.spec.diskSizes?.find((each) => each.id === id)?.bytes ?? 0;
    // A size that was reached outlives its request: a replica that missed it, or was recreated from the template, needs it.
    const requested = Math.max(specified, expanded, given <= disk.bytes ? given : 0, findOutgrownBytes(disk));
    const plan = planLowering(disk, requested, planDisk(disk, requested));
    const bytes = plan.isReady === true ? requested : Math.min(given, requested);
    return { ...plan, id, expanded, requested, bytes, limit: findLimit(disk) };
  });
  const expanded = plans.filter((plan) => plan.expanded > 0).map((plan) => [plan.id, plan.expanded] as const);
  return {
    diskSizes: plans.filter(({ bytes }) => bytes > 0).map(({ id, bytes }) => ({ id, bytes })),
    expanded: expanded.length === 0 ? undefined : Object.fromEntries(expanded),
    actions: plans.flatMap(({ action }) => action ?? []),
    messages: plans.flatMap(({ id, requested, waitsFor }) =>
      waitsFor === undefined ? [] : `disk ${id} grows to ${formatSize(requested)}: ${waitsFor}`,
    ),
    problem: plans.flatMap(({ id, requested, problem }) =>
      problem === undefined ? [] : `disk ${id} cannot grow to ${formatSize(requested)}: ${problem}`,
    )[0],
    limits: new Map(plans.map(({ id, limit }) => [id, limit])),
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
    disk.shortage !== undefined || noted === reduced
      ? reduced
      : Math.max(disk.bytes, tightDiskBytesFor(requestOf(original), modeOf(original)));
  return Math.min(Math.max(noted, findExpandedBytes(disk, specified)), limit);
}

/** A VM that boots from the larger of two block devices uses all of it, so the other one has to follow. Returns 0 otherwise. */
const findOutgrownBytes = ({ claims, bytes }: Disk): number =>
  claims.some((claim) => modeOf(claim) === "Block" && capacityOf(claim) > 0 && capacityOf(claim) < bytes) ? bytes : 0;

/** Lowers a claim's excessive request. Kubernetes accepts that only if it stays above the claim's capacity. */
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
  const { id, claims, fixedClaims, bytes } = disk;
  const reports = claims.map(({ side }) => findReport(side, id));
  if (reports.every((report) => (report?.bytes ?? bytes) >= requested)) {
    return { isReady: true };
  }
  const fixed = fixedClaims.find((claim) => promisedBytesOf(claim) < neededBytesOf(disk, claim, requested));
  // A disk whose size is not known yet may be large enough.
  if (fixed !== undefined && bytes > 0) {
    return { problem: fixed.message };
  }
  // KubeVirt would resize a disk as soon as its claim is expanded. An engine that reports a size prevents that.
  const unable = claims.find(({ side }, index) => side.isUnresponsive || reports[index]?.bytes === undefined);
  if (unable !== undefined) {
    return { waitsFor: explainUnable(unable.side) };
  }
  const waitsFor = reports.at(-1)?.growth ?? "waiting for both replicas, which have to be in sync";
  return findFullFileSystem(disk, requested) ?? planExpansion(disk, requested) ?? { isReady: true, waitsFor };
}

/** Reports a full file system, where no larger claim helps. The engines retain the size, and grow the disk once there is space. */
function findFullFileSystem({ claims, sizedClaims, shortage }: Disk, requested: number): DiskPlan | undefined {
  const isUnsizedShort = claims.some((claim) => claim.side.node === shortage?.node && !sizedClaims.includes(claim));
  return shortage !== undefined && isUnsizedShort && isShortageFor(shortage.cause, requested)
    ? { isReady: true, problem: `${shortage.cause}: free space on that node's file system, or request less` }
    : undefined;
}

/** Undefined if the claims are large enough. */
function planExpansion(disk: Disk, requested: number): DiskPlan | undefined {
  const neededFor = (claim: DiskClaim): number => neededBytesOf(disk, claim, requested);
  const short = disk.sizedClaims.find((claim) => capacityOf(claim) < neededFor(claim));
  if (short === undefined) {
    return undefined;
  }
  const storage = encodeMebibytes(Math.max(neededFor(short), requestOf(short)));
  const waitsFor = `waiting for the storage to expand claim ${short.claim.name} to ${storage}`;
  const [first, second] = disk.sizedClaims
    .filter((claim) => capacityOf(claim) > 0 && promisedBytesOf(claim) < neededFor(claim))
    .map((claim) => requestStorage(claim, neededFor(claim)));
  // A claim cannot shrink if the other's expansion is refused.
  return first?.name === short.claim ? { waitsFor, action: { ...first, dryRunFirst: second } } : { waitsFor };
}

const explainUnable = ({ node, report, isUnresponsive }: PairSide): string =>
  !isUnresponsive && ["protected", "holding"].includes(report?.state ?? "")
    ? `the replica on ${node} has a QEMU whose disks cannot grow; restart the VM`
    : `waiting for the replica on ${node} to run`;
