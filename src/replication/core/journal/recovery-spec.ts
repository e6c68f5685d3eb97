/**
 * Recovery point settings, and the reports and messages of the processes that create and send the points.
 *
 * A point is the content of all of a guest's disks at one instant, stored in a remote vault. One side's engine logs the
 * guest's writes. A courier, a separate process, fetches them (source-port.ts) and sends them to the vault
 * (vault-wire.ts).
 */
import type { Endpoint, TlsFiles } from "../../../lib/endpoint.ts";
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  aString,
  aStringOf,
  anEnum,
  optional,
  type ParsedBy,
  type ParsedFields,
} from "../../../lib/message-parsers.ts";
import type { RestoreJob, SnapshotProgress, SnapshotTask } from "./snapshot-task.ts";

/** A guest's recovery point settings, called `order` in messages; see `DRPolicy`. */
export type RecoverySpec = {
  /** The policy's name, for display. */
  readonly policy: string;
  readonly vault: Endpoint;
  /** The source site's certificate. The vault's is issued by the same CA. */
  readonly tls: TlsFiles;
  readonly guest: RecoveredGuest;
  /** The RPO: the maximum age of the latest complete point in the vault. */
  readonly objectiveSeconds: number;
  /** With Application, one point per hour is taken with frozen file systems. Default: Crash. */
  readonly consistency?: PointKind | undefined;
  /** Guests of one site with the same group name get simultaneous points. */
  readonly group?: string | undefined;
  /** The action while another site runs the guest. Default: Stop, which pauses it here. */
  readonly whenSuperseded?: "Stop" | "Alert" | undefined;
  /** Bandwidth limit shared by all couriers of a node; undefined: unlimited. */
  readonly bandwidth?: RecoveryBandwidth | undefined;
  /** The IANA time zone of the bandwidth's hours; undefined: that of the agent. */
  readonly timeZone?: string | undefined;
  /** Schedule of points with memory, from which the guest resumes instead of booting. Needs a standby with the memory. */
  readonly memory?: { readonly everyMinutes: number } | undefined;
  /** Interval between recovery tests; undefined: the vault's own schedule. */
  readonly tests?: { readonly everyDays: number } | undefined;
  /** On-disk directory for the log of unsent writes. The engine creates a subdirectory named after the guest. */
  readonly directory: string;
  readonly snapshotTask?: SnapshotTask | undefined;
  /** The task of a restore that the standby may not have received yet. */
  readonly restoredTask?: string | undefined;
};

/** Maximum length of a {@link RecoveredGuest}'s manifest, in characters. */
export const MANIFEST_LENGTH_MAX = 128 * 1024;
/** Maximum points listed for a VM that is requested by name. Locked points and those in use can exceed the retention. */
export const FULL_LIST_POINTS_MAX = 2_048;
const MESSAGE_CHARACTERS_MAX = 4096;

export const aMessageText = aStringOf(MESSAGE_CHARACTERS_MAX);
export const aDiskList = aList(anObject({ id: aName, bytes: aNumber }));

/**
 * The hardware needed to start a guest elsewhere. It has no paths or executables: a vault runs nothing that a source names.
 */
export type RecoveredMachine = ParsedBy<typeof aMachine>;
const aMachine = anObject({
  processors: aNumber,
  memoryMiB: aNumber,
  firmware: anEnum("BIOS", "UEFI"),
  chipset: anEnum("pc", "q35"),
  /** The disks, by the ids that they have in the points; the guest boots from the first. */
  disks: aList(anObject({ id: aName, bus: anEnum("virtio", "sata", "scsi") })),
  nics: aList(anObject({ mac: aName, model: anEnum("virtio", "e1000", "e1000e", "rtl8139") })),
});

/** A guest's identity in a vault. Its name may be reused, but never its `uid`. */
export type RecoveredGuest = ParsedBy<typeof aRecoveredGuest>;
export const aRecoveredGuest = anObject({
  uid: aName,
  /** Such as shop/web; on hosts without Kubernetes the name alone. */
  name: aName,
  machine: aMachine,
  /** The guest's VirtualMachine in the source's cluster, as JSON. Readers must treat it as untrusted input. */
  manifest: optional(aStringOf(MANIFEST_LENGTH_MAX)),
});

export type RecoveryBandwidth = {
  /** The limit outside of `hours`; undefined means no limit. */
  readonly mibPerSecond?: number | undefined;
  /** Windows in local time, HH:MM; the first match applies. One that ends before it starts spans midnight. */
  readonly hours?: readonly { readonly from: string; readonly to: string; readonly mibPerSecond: number }[] | undefined;
};

/** Crash: as after a loss of power. Application: with the guest's filesystems frozen by its agent. */
export type PointKind = ParsedBy<typeof aPointKind>;
export const aPointKind = anEnum("Crash", "Application");

/** A point's consistency group. Its points with the same `at` were captured at the same instant. */
export type PointGroup = ParsedBy<typeof aPointGroup>;
export const aPointGroup = anObject({
  name: aName,
  /** The number of guests with such a point. */
  size: aNumber,
});

/** Formats a point's kind for a table cell. */
export const formatPointKind = (kind: PointKind, hasMemory: boolean | undefined): string =>
  hasMemory === true ? `${kind}, memory` : kind;

export const aPointTest = anObject({
  at: aName,
  passed: aBoolean,
  isUnknown: optional(aBoolean),
  message: aMessageText,
});

/** A point as the vault lists it. */
export type PointSummary = ParsedBy<typeof aPoint>;
export const aPoint = anObject({
  /** Sequence number, per guest. */
  number: aNumber,
  /** The capture time by the source's clock; ISO 8601. */
  at: aName,
  kind: aPointKind,
  /** Absent for a point that was not captured together with a group. */
  group: optional(aPointGroup),
  /** Bytes transferred for this point. */
  bytes: aNumber,
  /** The guest can resume from it. Only couriers set it: vaults omit it because older sources do not know the field. */
  hasMemory: optional(aBoolean),
  /** The point is not merged before this time (ISO 8601). Absent if the schedule does not retain the point. */
  lockedUntil: optional(aName),
  /** The result of the point's last test. With `isUnknown` it has neither passed nor failed. */
  test: optional(aPointTest),
});

/** The capacity forecast and test result that a vault sends to a source with the points. */
export type VaultHealthSummary = ParsedBy<typeof aVaultHealthSummary>;
export const aVaultHealthSummary = anObject({
  /** Days until this site's space in the vault runs out at the current growth rate; absent if a week or more. */
  fullInDays: optional(aNumber),
  /** The guest's last test, even if its point has expired since. */
  lastTest: optional(aPointTest),
});

/** The reason that there is no newer point, for conditions and alerts. */
export type RecoveryErrorReason =
  /** The vault does not respond, or its certificate is invalid. */
  | "VaultUnreachable"
  /** The guest writes faster than the WAN link can replicate. */
  | "LinkTooSlow"
  /** The vault accepts no more points. */
  | "VaultFull"
  /** Another site now runs the guest. */
  | "Superseded"
  /** The vault refused the data; the message has the reason. */
  | "Refused"
  /** A disk of this side could not be read. */
  | "DiskReadFailed";

/** Identifies a {@link Supersession}. */
export type StartRef = Pick<Supersession, "generation" | "at">;

/** Record that another site now runs the guest: who started it there, why, and when (ISO 8601). */
export type Supersession = ParsedFields<typeof supersessionFields>;
export const supersessionFields = {
  generation: aNumber,
  by: aString,
  reason: aMessageText,
  at: aName,
  /** A planned move: the guest is paused here regardless of the policy, and no data is lost. */
  isPlanned: optional(aBoolean),
};

/** The location of a guest that must not run here, as reported by its vault. */
export type GuestLocation = ParsedBy<typeof aGuestLocation>;
export const aGuestLocation = anObject({
  ...supersessionFields,
  /** Set during a failback: the guest has stopped there, and continues here once the disks match this point. */
  returnPoint: optional(anObject({ number: aNumber, id: aName })),
});

/** A courier's full status. Each report replaces the previous one. `trouble` is the current error. */
export type CourierReport = VaultHealthSummary & {
  /** `comparing`: the changed blocks are unknown, so hashes are compared with the vault. `standsStill`: the VM is paused. */
  readonly state: "connecting" | "comparing" | "copying" | "current" | "standsStill";
  /** The latest points as last listed by the vault, newest first; at most 64. */
  readonly points: readonly PointSummary[];
  /** Age of the latest complete point; null if there is none. */
  readonly ageSeconds: number | null;
  /** Bytes known to be missing from the vault. */
  readonly backlogBytes: number;
  /** Bytes sent since the courier started. */
  readonly sentBytes: number;
  /** The bandwidth needed to meet the RPO; absent while it is met. */
  readonly neededMiBPerSecond?: number | undefined;
  /** The error of the last file system freeze; absent if it succeeded. */
  readonly notFrozen?: { readonly at: string; readonly message: string } | undefined;
  /** The error of the last group cut; absent if it succeeded. */
  readonly notTogether?: { readonly at: string; readonly message: string } | undefined;
  /** The scheduled comparison of this host's disks with the vault: when its last pass ended, and the total mismatch. */
  readonly comparison?: { readonly completedAtMs: number | null; readonly mismatchedBytes: number } | undefined;
  /** The first point that was cut after a task had requested a snapshot. */
  readonly requestedPoint?: { readonly task: string; readonly id: string } | undefined;
  /** The vault's clock minus this host's clock. */
  readonly clockSkewMs: number | null;
  readonly trouble?: { readonly reason: RecoveryErrorReason; readonly message: string } | undefined;
};

/**
 * Courier configuration, sent over Node's IPC channel: `configure` comes first, and again when `order`, the spec,
 * changes. A courier exits when its channel closes. It reports every user-visible change, and at least every 5 s.
 */
export type CourierConfig = {
  readonly order: RecoverySpec;
  readonly node: string;
  /** The engine's socket for its courier; see source-port.ts. */
  readonly sourceSocket: string;
  /** The reason that the VM is stopped here. Only a vault that knows of it can release the VM. */
  readonly superseded?: Supersession | undefined;
  /** Without `superseded`, the last one that the vault has ended. A vault that still has it was restored from a backup. */
  readonly released?: StartRef | undefined;
  /** The duration of one pass of the scheduled comparison, if it is not the default. */
  readonly comparisonPeriodMs?: number | undefined;
  /** Failback: instead of sending points, the courier restores the disks to one, while nothing else has them open. */
  readonly returning?: FailbackTarget | undefined;
  /** Likewise for a restore in place. */
  readonly restoring?: RestoreJob | undefined;
};
export type FailbackTarget = {
  readonly point: NonNullable<GuestLocation["returnPoint"]>;
  /** `node` is the block node of a disk that a pod's QEMU has open. */
  readonly disks: readonly { readonly id: string; readonly path: string; readonly node?: string | undefined }[];
};
export type ToCourier =
  | { readonly tag: "configure"; readonly config: CourierConfig }
  /** The courier's share of the node's bandwidth limit; null: unlimited. */
  | { readonly tag: "share"; readonly bytesPerSecond: number | null }
  /** Requests a recovery point now, because another guest of the group gets one. */
  | { readonly tag: "cutWithGroup" };
export type FromCourier =
  /** `isSending`: the courier currently needs a bandwidth share. */
  | { readonly tag: "report"; readonly report: CourierReport; readonly isSending: boolean }
  | ({ readonly tag: "superseded" } & Supersession)
  | { readonly tag: "restoreProgress"; readonly progress: SnapshotProgress }
  /** The failback is complete and the vault has recorded it: the guest may run here. */
  | { readonly tag: "returned" };

/** A recovery test run by a cluster. Times are ISO 8601. */
export type ClusterTest = ParsedFields<typeof clusterTestFields>;
export const clusterTestFields = {
  point: aNumber,
  pointAt: aName,
  at: aName,
  result: anEnum("Passed", "Failed", "Unknown"),
  message: aMessageText,
  durationSeconds: aNumber,
  /** The object that requested the test. */
  by: aName,
};

export type ClusterFailbackRequest = { readonly tag: "returnWanted" } & ParsedFields<typeof failbackRequestFields>;
export const failbackRequestFields = {
  guest: aName,
  /** The generation from `started`, when the cluster took over the guest. */
  generation: aNumber,
  /** The name in the certificate of the cluster's couriers, and the uid in their hello, which is unique per failback. */
  site: aName,
  uid: aName,
  by: aName,
  /** The id of each disk in the points, and in that hello. */
  disks: aList(anObject({ id: aName, sentAs: aName })),
};

/** Failback progress; see recovery/vault/guests/cluster-failbacks.ts for the phases. */
export type FailbackProgress = ParsedFields<typeof failbackProgressFields>;
export const failbackProgressFields = {
  phase: anEnum("Sending", "Copying", "Stopping", "Finishing", "Returned", "CalledOff", "Overtaken"),
  /** Bytes transferred to the guest's source site. */
  readBytes: aNumber,
  /** The reason that the failback is blocked, with the fix. */
  obstacle: optional(aMessageText),
};

/** The disks and virtual hardware that a guest had up to and including a point. */
export type PointHardware = ParsedBy<typeof aPointHardware>;
const aPointHardware = anObject({ untilPoint: aNumber, disks: aDiskList, machine: aMachine });

/** A guest as the vault lists it, with the disks and virtual hardware of its newest point. */
export type StoredGuest = ParsedBy<typeof aStoredGuest>;
export const aStoredGuest = anObject({
  guest: aRecoveredGuest,
  /** The name in the certificate of its source. */
  site: aName,
  disks: aDiskList,
  generation: aNumber,
  points: aList(aPoint, FULL_LIST_POINTS_MAX),
  /** The hardware of earlier points where it differs, newest first. Only for a guest that was requested by name. */
  earlier: optional(aList(aPointHardware, FULL_LIST_POINTS_MAX)),
});
