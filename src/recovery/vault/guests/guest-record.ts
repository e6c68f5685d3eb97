/**
 * Metadata of a guest in a vault: `guest.json` in the guest's directory, written atomically.
 *
 * Each machine description and manifest is retained for the points that were created with it, so that a later one,
 * which may be an intruder's, changes no older point.
 */
import type { BigIntStats } from "node:fs";
import { open, readFile, rename, stat } from "node:fs/promises";
import { join } from "node:path";
import type {
  RecoveredGuest,
  RecoveredMachine,
  GuestLocation,
} from "../../../replication/core/journal/recovery-spec.ts";
import { syncPath, TEMPORARY_SUFFIX } from "../../../platform/linux/atomic-file.ts";
import type { StoredDisk } from "../store/stored-point.ts";
import type { ChangeRecord } from "./unusual-change.ts";
import type { ChainDamage } from "../store/verification.ts";
import type { DiskFile } from "../store/overlay-files.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

/** A start of the guest at the vault, or wherever its points were read. It supersedes the source. */
export type GuestStart = {
  readonly generation: number;
  readonly by: string;
  readonly reason: string;
  /** ISO 8601. */
  readonly at: string;
  /** The run on this host; null if the guest was started somewhere else. */
  readonly run: GuestRunRecord | null;
  /** True for a planned move; see `GuestLocation`. */
  readonly isPlanned?: boolean | undefined;
  /** The point offered for a failback; absent if none is in progress. */
  readonly returning?: FailbackOffer | undefined;
  /** Another start cancelled a failback, so the disks at the source site may hold part of a point. */
  readonly wasReturning?: boolean | undefined;
  /** The user has accepted a failback with damaged data. */
  readonly returnsDamaged?: boolean | undefined;
  /** Set once the vault may have been restored; see start-confirmation.ts. */
  readonly confirmation?: "Pending" | "Given" | undefined;
};

export type DamageMark = ChainDamage & {
  /** When it was found; ISO 8601. */
  readonly at: string;
  /** The data came from a damaged point of another chain, so no hash of this chain shows it. */
  readonly isCopied?: boolean | undefined;
};

/** The point to which the source site syncs its disks in a failback. */
export type FailbackOffer = {
  readonly number: number;
  readonly id: string;
  readonly by: string;
  /** The time at which the guest stopped; ISO 8601. */
  readonly since: string;
  /** Pre-copy: the guest still runs here, and another point follows with the rest. */
  readonly isAhead?: boolean | undefined;
};

/** A failback of the guest from the cluster in which it was recovered; see cluster-failbacks.ts. */
export type ClusterFailback = {
  /** The guest's uid for the cluster's couriers and agents in this failback, and the name in their certificate. */
  readonly uid: string;
  readonly site: string;
  /** The generation of the start that gave the guest to the cluster. */
  readonly generation: number;
  readonly by: string;
  /** The time of the request; ISO 8601. */
  readonly at: string;
  /** The id of each disk in the points, and in the cluster. */
  readonly disks: readonly { readonly id: string; readonly sentAs: string }[];
  /** Points with higher numbers are the cluster's. */
  readonly afterPoint: number;
  /** The ids of the points that the disks at the guest's site are likely to hold. */
  readonly heldPoints: readonly string[];
  /** The count of pre-copy rounds, and the number of the last point that has arrived at the site. */
  readonly roundsCount: number;
  readonly arrivedPoint?: number | undefined;
  /** Bytes that the site had read for this failback when it last confirmed a point. */
  readonly readBytes: number;
  /** The location that is reported to the cluster once its last point is here. */
  readonly left?: GuestLocation | undefined;
  readonly end?: "Returned" | "CalledOff" | undefined;
};

export type GuestRunRecord = {
  readonly point: number;
  /** The time of the point, for display. */
  readonly pointAt: string;
  readonly directory: string;
  /** The overlays in `directory`, backed by the disks of the point. */
  readonly disks: readonly DiskFile[];
  /**
   * The files between `disks` and the point, the lowest first. Each set holds the guest's writes up to a live snapshot
   * (a cut).
   */
  readonly cuts?: readonly (readonly DiskFile[])[] | undefined;
  /** The id of the point that contains all writes of this run; absent once the guest runs again. */
  readonly keptAs?: string | undefined;
  /** The desired state: false once the guest was stopped, or has powered itself off. */
  readonly isWanted: boolean;
};

/** `id` is that of the point, `task` that of the request which named it. */
export type SnapshotRecord = {
  readonly name: string;
  readonly id: string;
  readonly task: string;
  /** ISO 8601. */
  readonly deletedAt?: string | undefined;
};

/** `key` has signed the grant, and `point` is a number. */
export type StoredGrant = { readonly point: number; readonly key: string; readonly expiresAtMs: number };

type Span = { readonly fromPoint: number };
type PointsManifest = Span & { readonly manifest?: string | undefined };

export type GuestRecord = {
  readonly version: 1;
  readonly site: string;
  readonly guest: RecoveredGuest;
  readonly disks: readonly StoredDisk[];
  readonly objectiveSeconds: number;
  readonly generation: number;
  /** First and last contact with the source, by the vault's clock; ISO 8601. */
  readonly firstHeardAt: string;
  readonly heardAt: string;
  /** The source's clock offset from this host at its last connection. */
  readonly sourceAheadMs: number;
  /** The guest's machine descriptions, the oldest first. Each applies from its point on. */
  readonly machines: readonly { readonly fromPoint: number; readonly machine: RecoveredMachine }[];
  /** Likewise its manifests. Absent in records of 0.1.0, where all points have that of `guest`. */
  readonly manifests?: readonly PointsManifest[] | undefined;
  /** Node and term of the courier that wrote the data since the latest point; empty if none has. */
  readonly sender: string;
  /** The size of its points when last measured. */
  readonly usedBytes: number;
  /** The size of its saved memory; absent if there never was any. */
  readonly memoryBytes?: number | undefined;
  /** The test interval that the source requests, if any. */
  readonly testEveryDays?: number | undefined;
  /** When the points were last verified, and the numbers of the damaged ones. */
  readonly verified?: { readonly at: string; readonly badPoints: readonly number[] } | undefined;
  readonly damage?: readonly DamageMark[] | undefined;
  /** Replaces the uid for operators, who see all sites. Set if another site had a guest with this uid first. */
  readonly operatorUid?: string | undefined;
  /** Orders the VMs of one name without a clock: a later one has a higher number. Absent in records of 0.1.0. */
  readonly sequence?: number | undefined;
  /** The next courier must send a full copy into new layer chains. */
  readonly needsWholeCopy?: boolean | undefined;
  readonly changes?: ChangeRecord | undefined;
  /** Points from which a cluster fills volumes, by their ids, and the expiry of each pin (ISO 8601). */
  readonly pinned?: readonly { readonly id: string; readonly until: string }[] | undefined;
  /**
   * Cluster failbacks, the oldest first. A completed one stays, to prevent the guest from running in that cluster again.
   */
  readonly clusterReturns?: readonly ClusterFailback[] | undefined;
  /** The latest planned moves, so that a site that stopped the VM for a cancelled one can be released. */
  readonly movesBegunAt?: readonly string[] | undefined;
  /** See planned-stop.ts. */
  readonly finalPoint?: { readonly id: string; readonly cycle?: number } | undefined;
  /** See snapshot-records.ts. */
  readonly snapshots?: readonly SnapshotRecord[] | undefined;
  /** The point that the site last requested for a restore in place, and when (ISO 8601). */
  readonly restore?: { readonly id: string; readonly number: number; readonly at: string } | undefined;
  /** See restore-access.ts. */
  readonly restoreGrants?: readonly StoredGrant[] | undefined;
  /** Identifies the file that the record was read from; see {@link isGuestRecordCopied}. Absent before 0.3.0. */
  readonly file?: string | undefined;
  readonly start: GuestStart | null;
};

const FILE = "guest.json";
/** A file's creation may appear to follow its last write, if the clock was set back in between. */
const CLOCK_STEP_MS_MAX = 60_000;

/** Rejects with a user-facing message if the record is missing or unreadable. */
export async function readGuestRecord(directory: string): Promise<GuestRecord> {
  const path = join(directory, FILE);
  const record = JSON.parse(await readFile(path, "utf8")) as GuestRecord | null;
  // Only vaults write the file, and always atomically, so only its version is checked.
  if ((record?.version as number | undefined) !== 1 || record === null) {
    throw new Error(`${path} has an unsupported version; run the version of Twinrun that wrote it, or a newer one`);
  }
  return record;
}

export async function writeGuestRecord(directory: string, record: GuestRecord): Promise<void> {
  const path = join(directory, FILE);
  const handle = await open(path + TEMPORARY_SUFFIX, "w", 0o600);
  try {
    const file = identifyFile(await handle.stat({ bigint: true }));
    await handle.writeFile(`${JSON.stringify({ ...record, file }, undefined, 2)}\n`);
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(path + TEMPORARY_SUFFIX, path);
  await syncPath(directory);
}

/** No backup tool can set either value. Some file systems have no creation time, and others no stable inode numbers. */
const identifyFile = ({ birthtimeNs, ino }: BigIntStats): string => String(birthtimeNs === 0n ? ino : birthtimeNs);

/** True if the record that was just read is not in the file to which a vault wrote it, as after a restore from a backup. */
export async function isGuestRecordCopied(directory: string, { file }: GuestRecord): Promise<boolean> {
  const stats = await stat(join(directory, FILE), { bigint: true });
  return file === undefined ? stats.birthtimeMs - stats.mtimeMs > CLOCK_STEP_MS_MAX : file !== identifyFile(stats);
}

/** True if the source site may have started to overwrite its disks with a point of this vault. */
export const hasFailbackStarted = ({ start }: GuestRecord): boolean =>
  start?.returning !== undefined || start?.wasReturning === true;

export const isStartUnconfirmed = ({ start }: GuestRecord): boolean => start?.confirmation === "Pending";

export const withStartConfirmation = (record: GuestRecord, confirmation: GuestStart["confirmation"]): GuestRecord => ({
  ...record,
  start: record.start && { ...record.start, confirmation },
});

/** The guest's machine description at the time of that point. */
export function machineAt({ machines, guest }: GuestRecord, point: number): RecoveredMachine {
  return machines.findLast(({ fromPoint }) => fromPoint <= point)?.machine ?? guest.machine;
}

export const manifestsOf = ({ manifests, guest }: GuestRecord): readonly PointsManifest[] =>
  manifests ?? [{ fromPoint: 0, manifest: guest.manifest }];

/** The VM as its site had described it when that point was created. */
export function guestAt(record: GuestRecord, point: number): RecoveredGuest {
  const { uid, name } = record.guest;
  const manifest = manifestsOf(record).findLast(({ fromPoint }) => fromPoint <= point)?.manifest;
  return { uid, name, machine: machineAt(record, point), ...omitUndefined({ manifest }) };
}

/**
 * Stores the description of the point that will follow `points`, and drops those that none of them uses. It is stored before that
 * point, so that no crash leaves a point without one. Returns the same record if the description has not changed.
 */
export function describeNextPoint(
  record: GuestRecord,
  { machine, manifest }: RecoveredGuest,
  points: readonly number[],
): GuestRecord {
  const [{ machines }, manifests] = [record, manifestsOf(record)];
  if (JSON.stringify(machines.at(-1)?.machine) === JSON.stringify(machine) && manifests.at(-1)?.manifest === manifest) {
    return record;
  }
  const isUsed = ({ fromPoint }: Span, index: number, all: readonly Span[]): boolean =>
    points.some((point) => fromPoint <= point && point < (all[index + 1]?.fromPoint ?? Infinity));
  const fromPoint = Math.max(0, ...points) + 1;
  return {
    ...record,
    machines: [...machines.filter(isUsed), { fromPoint, machine }],
    manifests: [...manifests.filter(isUsed), { fromPoint, manifest }],
  };
}

/** A start as it is reported to the guest's source. */
export function toStartLocation(start: GuestStart): GuestLocation {
  const { by, reason, at, isPlanned, returning } = start;
  return {
    generation: start.generation,
    by,
    reason,
    at,
    ...omitUndefined({ isPlanned }),
    ...(returning === undefined ? {} : { returnPoint: { number: returning.number, id: returning.id } }),
  };
}
