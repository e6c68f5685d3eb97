/**
 * Where the recovery points of a guest go, and what the processes that make and send them say of it.
 *
 * A point is what all disks of a guest held at one instant, kept by a vault far away. The engine of one side logs the guest's writes;
 * a courier, which is a process of its own, asks it for them (source-port.ts) and sends them to the vault (vault-wire.ts).
 */
import { type Endpoint, type TlsFiles } from "../../../lib/endpoint.ts";
import {
  aBoolean,
  aList,
  aName,
  anObject,
  aNumber,
  aText,
  aTextOf,
  aWord,
  optional,
  type ParsedBy,
  type ParsedFields,
} from "../../../lib/message-parsers.ts";

/** How the owner of the guest wants its recovery points; see `DRPolicy`. */
export type RecoveryOrder = {
  /** The name of the policy, for people. */
  readonly policy: string;
  readonly vault: Endpoint;
  /** The certificate of the protected site; the vault's certificate comes from the same authority. */
  readonly tls: TlsFiles;
  readonly guest: RecoveredGuest;
  /** The newest whole point at the vault is never to be older than this. */
  readonly objectiveSeconds: number;
  /** With Application one point an hour shows frozen file systems. The default is Crash. */
  readonly consistency?: PointKind | undefined;
  /** Guests of one site with the same group name belong together, and have points of the same instant. */
  readonly group?: string | undefined;
  /** Whether the guest stands still here while another site runs it; undefined: Stop. */
  readonly whenSuperseded?: "Stop" | "Alert" | undefined;
  /** What all couriers of a node together may send; undefined: as much as the line carries. */
  readonly bandwidth?: RecoveryBandwidth | undefined;
  /** The IANA time zone of the bandwidth's hours; undefined: that of the agent. */
  readonly timeZone?: string | undefined;
  /** Points from which the guest goes on instead of booting, as long as a standby has its memory; undefined: none. */
  readonly memory?: { readonly everyMinutes: number } | undefined;
  /** How often the vault is asked to test a point; undefined: as its own schedule says. */
  readonly tests?: { readonly everyDays: number } | undefined;
  /** On a disk, for the log of what was not sent yet; the engine makes a folder of the guest's name in it. */
  readonly directory: string;
};

/** The most characters that a {@link RecoveredGuest}'s manifest may have. */
export const MANIFEST_LENGTH_MAX = 128 * 1024;
/** The most points of a VM that a reader has requested by name. Locks and runs may hold more points than retention does. */
export const FULL_LIST_POINTS_MAX = 2_048;
const SENTENCE_CHARACTERS_MAX = 4096;

export const aSentence = aTextOf(SENTENCE_CHARACTERS_MAX);
export const someDisks = aList(anObject({ id: aName, bytes: aNumber }));

/** What it takes to start a guest from its disks somewhere else. No paths, no programs: a vault runs nothing that a source names. */
export type RecoveredMachine = ParsedBy<typeof aMachine>;
const aMachine = anObject({
  processors: aNumber,
  memoryMiB: aNumber,
  firmware: aWord("BIOS", "UEFI"),
  chipset: aWord("pc", "q35"),
  /** The disks, by the ids that they have in the points; the guest boots from the first. */
  disks: aList(anObject({ id: aName, bus: aWord("virtio", "sata", "scsi") })),
  nics: aList(anObject({ mac: aName, model: aWord("virtio", "e1000", "e1000e", "rtl8139") })),
});

/** A guest as a vault knows it. Its name may be used anew by another one, `uid` never. */
export type RecoveredGuest = ParsedBy<typeof aRecoveredGuest>;
export const aRecoveredGuest = anObject({
  uid: aName,
  /** Such as shop/web; on hosts without Kubernetes the name alone. */
  name: aName,
  machine: aMachine,
  /** The guest's VirtualMachine in the source's cluster, as JSON. Readers must treat it as untrusted input. */
  manifest: optional(aTextOf(MANIFEST_LENGTH_MAX)),
});

export type RecoveryBandwidth = {
  /** The limit outside of `hours`; undefined means no limit. */
  readonly mibPerSecond?: number | undefined;
  /** Local time, HH:MM; the first one that fits counts. One that ends before it begins goes past midnight. */
  readonly hours?: readonly { readonly from: string; readonly to: string; readonly mibPerSecond: number }[] | undefined;
};

/** Crash: as after a loss of power. Application: with the guest's filesystems frozen by its agent. */
export type PointKind = ParsedBy<typeof aPointKind>;
export const aPointKind = aWord("Crash", "Application");

/** Points of a group with the same `at` show one instant of its guests. */
export type PointGroup = ParsedBy<typeof aPointGroup>;
export const aPointGroup = anObject({
  name: aName,
  /** How many guests have such a point. */
  size: aNumber,
});

/** Names the kind of a point in a cell of a table. */
export const describeKind = (kind: PointKind, hasMemory: boolean | undefined): string =>
  hasMemory === true ? `${kind}, memory` : kind;

export const aPointTest = anObject({
  at: aName,
  passed: aBoolean,
  isUnknown: optional(aBoolean),
  message: aSentence,
});

/** A point as the vault lists it. */
export type PointSummary = ParsedBy<typeof aPoint>;
export const aPoint = anObject({
  /** Counts up for each guest. */
  number: aNumber,
  /** The instant that it shows, by the clock of the source; ISO 8601. */
  at: aName,
  kind: aPointKind,
  /** Absent for a point that was not cut together with a group. */
  group: optional(aPointGroup),
  /** What came over the line for it. */
  bytes: aNumber,
  /** The guest can go on from it. Only couriers say it: vaults leave it out, as earlier sources know no such field. */
  hasMemory: optional(aBoolean),
  /** The point is not merged before this time (ISO 8601). Absent if the schedule does not keep the point. */
  lockedUntil: optional(aName),
  /** How the last test of the point ended. With `isUnknown` it has neither passed nor failed. */
  test: optional(aPointTest),
});

/** What a vault tells a source besides the points. */
export type VaultOutlook = ParsedBy<typeof anOutlook>;
export const anOutlook = anObject({
  /** Whole days until the vault has no room for this site, at the present growth; absent while that is a week or more. */
  fullInDays: optional(aNumber),
  /** The guest's last test, also if its point has expired since. */
  lastTest: optional(aPointTest),
});

/** Why there is no newer point, for conditions and alerts. */
export type RecoveryTroubleReason =
  /** The vault does not answer, or its certificate does not fit. */
  | "VaultUnreachable"
  /** The line carries less than the guest writes. */
  | "LinkTooSlow"
  /** The vault takes no more points. */
  | "VaultFull"
  /** Another site runs the guest by now. */
  | "Superseded"
  /** The vault refused what was sent; the message says why. */
  | "Refused"
  /** A disk of this side could not be read. */
  | "DiskReadFailed";

/** Another site runs the guest by now: who started it there, why, and when (ISO 8601). */
export type Supersession = ParsedFields<typeof supersessionFields>;
export const supersessionFields = {
  generation: aNumber,
  by: aText,
  reason: aSentence,
  at: aName,
  /** The move was planned: the guest stands still here whatever the policy says, and nothing is lost. */
  isPlanned: optional(aBoolean),
};

/** Where a guest is, if it is not to run here, as its vault tells it. */
export type Whereabouts = ParsedBy<typeof anOtherSite>;
export const anOtherSite = anObject({
  ...supersessionFields,
  /** The guest has ended there, and goes on here once the disks hold this point; absent while nobody wants it back. */
  returnPoint: optional(anObject({ number: aNumber, id: aName })),
});

/** What a courier knows now. Complete every time: the newest report replaces the one before. */
export type CourierReport = VaultOutlook & {
  /** `comparing`: nobody knew what the vault lacks, so both sides' hashes are compared. */
  readonly state: "connecting" | "comparing" | "copying" | "current" | "standsStill";
  /** The newest ones, the youngest first, as the vault said last; 64 at most. */
  readonly points: readonly PointSummary[];
  /** The time since the instant that the newest whole point shows; null while there is none. */
  readonly ageSeconds: number | null;
  /** What the vault lacks, as far as anybody knows. */
  readonly backlogBytes: number;
  /** The bytes sent over the line since the courier started. */
  readonly sentBytes: number;
  /** What the line would have to carry for the objective to be met; absent while it is met. */
  readonly neededMiBPerSecond?: number | undefined;
  /** Why the last point that was to show frozen file systems does not; absent when it does. */
  readonly notFrozen?: { readonly at: string; readonly message: string } | undefined;
  /** Why the last point is not of one instant with those of the guest's group; absent when it is. */
  readonly notTogether?: { readonly at: string; readonly message: string } | undefined;
  /** The scheduled comparison of this host's disks with the vault: when its last pass ended, and all that it has found. */
  readonly comparison?: { readonly completedAtMs: number | null; readonly mismatchedBytes: number } | undefined;
  /** How far the vault's clock is ahead of this host's clock. */
  readonly clockSkewMs: number | null;
  readonly trouble?: { readonly reason: RecoveryTroubleReason; readonly message: string } | undefined;
};

/**
 * Between an agent and a courier, over Node's IPC channel: `configure` comes first, and again when the order changes. A courier ends
 * with its channel. It reports at every change that people would want to know, and at least every 5 s.
 */
export type CourierConfig = {
  readonly order: RecoveryOrder;
  readonly node: string;
  /** Where the engine listens for its courier; see source-port.ts. */
  readonly sourceSocket: string;
  /** Why the VM is stopped here. Only a vault that knows of it can release the VM. */
  readonly superseded?: Supersession | undefined;
  /** The duration of one pass of the scheduled comparison, if it is not the default. */
  readonly comparisonPeriodMs?: number | undefined;
  /** Instead of sending points this courier brings the guest's disks to one, while nothing else has them open. */
  readonly returning?: ReturnOrder | undefined;
};
export type ReturnOrder = {
  readonly point: NonNullable<Whereabouts["returnPoint"]>;
  readonly disks: readonly { readonly id: string; readonly path: string }[];
};
export type ToCourier =
  | { readonly tag: "configure"; readonly config: CourierConfig }
  /** What the courier may send now, of what all couriers of the node together may; null: as much as the line carries. */
  | { readonly tag: "share"; readonly bytesPerSecond: number | null }
  /** Asks for a recovery point now, because another guest of the group gets one. */
  | { readonly tag: "cutWithGroup" };
export type FromCourier =
  /** `isSending` says that the courier would use a share of the line now. */
  | { readonly tag: "report"; readonly report: CourierReport; readonly isSending: boolean }
  | ({ readonly tag: "superseded" } & Supersession)
  /** The disks hold the point that they were to be brought to, and the vault knows it: the guest may run here. */
  | { readonly tag: "returned" };

/** A test of a point that a cluster has made. Times are ISO 8601. */
export type ClusterTest = ParsedFields<typeof clusterTestFields>;
export const clusterTestFields = {
  point: aNumber,
  pointAt: aName,
  at: aName,
  result: aWord("Passed", "Failed", "Unknown"),
  message: aSentence,
  durationSeconds: aNumber,
  /** The object that asked for the test. */
  by: aName,
};

export type ReturnWanted = { readonly tag: "returnWanted" } & ParsedFields<typeof returnRequestFields>;
export const returnRequestFields = {
  guest: aName,
  /** What `started` has said when the cluster got the guest. */
  generation: aNumber,
  /** The name in the certificate of the cluster's couriers, and the uid in their hello, which is another one for each return. */
  site: aName,
  uid: aName,
  by: aName,
  /** The id of each disk in the points, and in that hello. */
  disks: aList(anObject({ id: aName, sentAs: aName })),
};

/** recovery/vault/guests/cluster-returns.ts says what the phases are. */
export type ReturnProgress = ParsedFields<typeof returnProgressFields>;
export const returnProgressFields = {
  phase: aWord("Sending", "Copying", "Stopping", "Finishing", "Returned", "CalledOff", "Overtaken"),
  /** What has crossed the line to the guest's site. */
  readBytes: aNumber,
  /** What keeps the return from going on, with the remedy. */
  obstacle: optional(aSentence),
};

/** The disks and the machine that a guest had up to and including a point. */
export type PointHardware = ParsedBy<typeof aPointHardware>;
const aPointHardware = anObject({ untilPoint: aNumber, disks: someDisks, machine: aMachine });

/** A guest as the vault lists it, with the disks and the machine of its newest point. */
export type KeptGuest = ParsedBy<typeof aStoredGuest>;
export const aStoredGuest = anObject({
  guest: aRecoveredGuest,
  /** The name in the certificate of its source. */
  site: aName,
  disks: someDisks,
  generation: aNumber,
  points: aList(aPoint, FULL_LIST_POINTS_MAX),
  /** Where earlier points have other disks or another machine; the youngest first. Only for a guest that was asked for by name. */
  earlier: optional(aList(aPointHardware, FULL_LIST_POINTS_MAX)),
});
