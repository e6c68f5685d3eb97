/** Side status: builds this node's entry in a GuestPair's status. side-status-writes.ts decides when it is written. */
import { type Condition, GUEST_CONDITION_TYPES, type GuestConditionType } from "../../api/conditions.ts";
import type { GuestPairStatus } from "../../api/guest-pair.ts";
import type { DurationStats, EngineReport, GuestShape, VerificationReport } from "../../replication/core/assignment.ts";
import { PROTOCOL_VERSION } from "../../replication/core/messages.ts";
import type { MigrationReport } from "../../replication/core/migration-spec.ts";
import type { CourierReport } from "../../replication/core/journal/recovery-spec.ts";
import type { SideLiveProtection } from "../../api/live-protection.ts";
import type { MachineReport } from "../../api/pinned-machine.ts";
import type { HardwareFault } from "../../api/hardware-fault.ts";
import type { FaultRecord } from "../../cluster/core/faults/fault-log.ts";
import type { RecordedTakeover } from "../../cluster/core/faults/takeover-tracker.ts";
import { encodeCourierStatus } from "../../recovery/core/node/courier-status.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import type { SideSnapshots } from "../../api/snapshot-schemas.ts";

export type SideStatus = NonNullable<GuestPairStatus["sides"]>[number];

export type SideView = {
  readonly node: string;
  readonly observedGeneration: number;
  /** The supervisor's state, which is reported as the side's state while no engine reports. */
  readonly supervision: string;
  readonly power?: SideStatus["power"];
  readonly livenessFailure?: SideStatus["livenessFailure"];
  readonly endedIn?: Pick<EngineReport, "term" | "primaryNode"> | undefined;
  readonly wantedShape: GuestShape | null;
  readonly trouble: string | null;
  /** The names of all disks, in the order of the assignment. */
  readonly disks: readonly string[];
  readonly links: readonly string[];
  /** Null while no engine reports. */
  readonly report: EngineReport | null;
  /** The latest report that this agent has received. An engine exits just after its last one, which may never have been written. */
  readonly lastReport?: Pick<EngineReport, "content"> | undefined;
  /** Whether this node has stored a record of the replica's volumes. Only set while no engine reports. */
  readonly hasReplicaRecord?: boolean | undefined;
  /** The fault that changed last comes first. */
  readonly faults: readonly FaultRecord[];
  readonly hardwareFaults?: readonly HardwareFault[] | undefined;
  readonly roundTrips?:
    readonly { readonly link: string; readonly p50Ms: number; readonly p99Ms: number }[] | undefined;
  readonly clientNetwork?:
    { readonly uplinks: readonly { readonly name: string }[]; readonly problem?: string | undefined } | undefined;
  readonly traffic?: { readonly bytesPerSecond: number; readonly nodePeakBytesPerSecond: number } | undefined;
  /** The report of the courier that sends the guest's recovery points from here. */
  readonly recovery?: CourierReport | undefined;
  readonly snapshots?: SideSnapshots | undefined;
  /** The report of the live protection migration. */
  readonly migration?: MigrationReport | undefined;
  readonly machine?: MachineReport | undefined;
  /** The digest of the hardware description that the operator has stored. */
  readonly pinnedDigest?: string | undefined;
  readonly trial?: SideStatus["trial"];
  /** Default: that of `before`. */
  readonly switchoverFailure?: SideStatus["switchoverFailure"];
  /** The RPO. */
  readonly recoveryObjectiveSeconds?: number | undefined;
  /** Takeovers by this side that `before` does not contain yet. The last one has the time at which the guest resumed. */
  readonly takeovers: {
    readonly count: number;
    readonly last: (RecordedTakeover & { readonly at: string }) | undefined;
  };
};

const TEXT_MAX = 1_024;
const MESSAGE_MAX = 4_096;
const NAME_MAX = 253;
const UPLINKS_MAX = 16;

/** Builds the complete entry. `before` is the last one written, by any agent. */
export function planSideStatus(view: SideView, before: SideStatus | undefined, now: string): SideStatus {
  const { node, observedGeneration, wantedShape, takeovers } = view;
  const lastTakeover = takeovers.last ?? before?.lastTakeover;
  return {
    node,
    observedGeneration,
    protocol: PROTOCOL_VERSION,
    reportedAt: now,
    ...planRole(view, before),
    ...omitUndefined({ power: view.power, livenessFailure: view.livenessFailure }),
    ...(wantedShape === null ? {} : { wantedShape }),
    ...planError(view),
    ...planStats(view),
    ...planOverride(view, before),
    ...planContent(view, before),
    ...planVerification(view, before),
    takeoversCount: (before?.takeoversCount ?? 0) + takeovers.count,
    ...(lastTakeover === undefined ? {} : { lastTakeover: { ...lastTakeover } }),
    ...planPlannedWork(view, before),
    ...planFaults(view),
    ...planHardware(view),
    ...planClientNetwork(view),
    ...planCd(view),
    ...planCourier(view, before),
    ...omitUndefined({ snapshots: view.snapshots }),
    ...planMigration(view, before),
    ...planMachine(view),
    conditions: planConditions(view, before, now),
  };
}

const planPlannedWork = (
  { trial, switchoverFailure }: SideView,
  before: SideStatus | undefined,
): Pick<SideStatus, "checksTrials" | "checksVolumes" | "trial" | "switchoverFailure"> => ({
  checksTrials: true,
  checksVolumes: true,
  ...omitUndefined({ trial, switchoverFailure: switchoverFailure ?? before?.switchoverFailure }),
});

function planCourier(
  { recovery, recoveryObjectiveSeconds: objectiveSeconds, report }: SideView,
  before: SideStatus | undefined,
): Pick<SideStatus, "courier"> {
  const isLogFull = report?.recovery?.isLogFull === true;
  return recovery === undefined
    ? {}
    : { courier: encodeCourierStatus(recovery, { objectiveSeconds, isLogFull, previous: before?.courier }) };
}

/** Retains what a previous migrator reported about the same attempt. */
function planMigration({ migration }: SideView, before: SideStatus | undefined): Pick<SideStatus, "liveProtection"> {
  if (migration === undefined) {
    return {};
  }
  const { machine, pauseMs } = before?.liveProtection?.attempt === migration.attempt ? before.liveProtection : {};
  const all = { ...migration, machine: migration.machine ?? machine, pauseMs: migration.pauseMs ?? pauseMs };
  const definedEntries = Object.entries(all).filter(([field, value]) => value !== undefined && field !== "override");
  return { liveProtection: Object.fromEntries(definedEntries) as SideLiveProtection };
}

/** A description has 5 to 20 KB, which every write of the status would send to all agents. */
function planMachine({ machine, pinnedDigest, report }: SideView): Pick<SideStatus, "machine"> {
  if (machine === undefined) {
    return {};
  }
  const { digest, problem } = machine;
  return {
    machine: report?.role === "primary" && digest !== pinnedDigest ? machine : omitUndefined({ digest, problem }),
  };
}

const planHardware = ({ hardwareFaults = [] }: SideView): Pick<SideStatus, "hardwareFaults"> =>
  hardwareFaults.length === 0 ? {} : { hardwareFaults: [...hardwareFaults] };

const planCd = ({ report }: SideView): Pick<SideStatus, "cd"> =>
  report?.cd === undefined
    ? {}
    : { cd: omitUndefined({ ...report.cd, message: report.cd.message?.slice(0, TEXT_MAX) }) };

function planClientNetwork({ clientNetwork }: SideView): Pick<SideStatus, "clientNetwork"> {
  if (clientNetwork === undefined) {
    return {};
  }
  const uplinks = clientNetwork.uplinks.slice(0, UPLINKS_MAX).map(({ name }) => name.slice(0, NAME_MAX));
  return { clientNetwork: { uplinks, ...omitUndefined({ problem: clientNetwork.problem }) } };
}

function planFaults({ faults }: SideView): Pick<SideStatus, "faults"> {
  return faults.length === 0
    ? {}
    : { faults: faults.map((record) => ({ ...record, incidents: [...record.incidents] })) };
}

function planOverride(
  { report, migration }: SideView,
  before: SideStatus | undefined,
): Pick<SideStatus, "override" | "isRetired" | "conflict"> {
  const override = report?.override ?? migration?.override ?? before?.override;
  return omitUndefined({ override, isRetired: report?.isRetired, conflict: report?.conflict?.slice(0, TEXT_MAX) });
}

/**
 * The volumes of a stopped VM keep the content that its last engine reported. A new or reinstalled server finds the report of its
 * predecessor, so Consistent is repeated only by a node that has the replica's record.
 */
function planContent(
  { report, lastReport, hasReplicaRecord }: SideView,
  before: SideStatus | undefined,
): Pick<SideStatus, "content"> {
  const { content } = lastReport ?? before ?? {};
  const repeated = hasReplicaRecord === true || content?.state !== "Consistent" ? content : undefined;
  return omitUndefined({ content: report === null ? repeated : report.content });
}

/** The last result is kept while no engine reports. */
function planVerification({ report }: SideView, before: SideStatus | undefined): Pick<SideStatus, "verification"> {
  const verification = report === null ? before?.verification : encodeVerification(report.verification);
  return verification === undefined ? {} : { verification };
}

function encodeVerification(report: VerificationReport | undefined): SideStatus["verification"] {
  if (report === undefined) {
    return undefined;
  }
  const { percent, isRequired, last, refusal } = report;
  return {
    ...(percent === null ? {} : { percent }),
    ...omitUndefined({ isRequired, last }),
    ...(refusal === undefined ? {} : { refusal: { ...refusal, message: refusal.message.slice(0, TEXT_MAX) } }),
  };
}

type RolePart = Pick<
  SideStatus,
  "role" | "state" | "guestState" | "resetsCount" | "term" | "epoch" | "primaryNode" | "outputMode"
>;

function planRole(view: SideView, before: SideStatus | undefined): RolePart {
  const { report, supervision } = view;
  if (report !== null && supervision === "running") {
    const { role, state, guestState, resetsCount, epoch, outputMode } = report;
    // A new engine knows neither before it has read the record; what is known is not forgotten.
    const term = Math.max(report.term, before?.term ?? 0);
    const primaryNode = report.primaryNode === "" ? before?.primaryNode : report.primaryNode;
    return {
      role,
      state,
      term,
      epoch,
      outputMode,
      ...omitUndefined({ guestState, resetsCount, primaryNode }),
    };
  }
  return planWithoutEngine(view, before);
}

/** A VM stays stopped while its agent restarts. It may have changed its owner just before it ended, without a report. */
function planWithoutEngine({ supervision, power, endedIn }: SideView, before: SideStatus | undefined): RolePart {
  const staysOff = power?.state === "Off" && before?.role === "ended" && supervision !== "running";
  const known = planKnown(before);
  const latest = endedIn !== undefined && endedIn.term > known.term ? endedIn : {};
  return { ...planUnreported(staysOff ? "ended" : supervision, before), ...known, ...latest };
}

/** While no engine reports, what the last engine knew of the record is kept. */
function planKnown(before: SideStatus | undefined): Pick<RolePart, "term" | "epoch" | "primaryNode"> {
  if (before === undefined) {
    return { term: 0, epoch: 0 };
  }
  const { term, epoch, primaryNode } = before;
  return { term, epoch, ...omitUndefined({ primaryNode }) };
}

function planUnreported(
  supervision: string,
  before: SideStatus | undefined,
): Pick<RolePart, "role" | "state" | "outputMode"> {
  switch (supervision) {
    case "released":
      return { role: "released", state: "released", outputMode: "open" };
    case "ended":
      return { role: "ended", state: "ended", outputMode: "closed" };
    default:
      return { role: "starting", state: supervision, outputMode: before?.outputMode ?? "closed" };
  }
}

function planError({ trouble }: SideView): Pick<SideStatus, "trouble"> {
  return trouble === null || trouble === "" ? {} : { trouble: trouble.slice(0, TEXT_MAX) };
}

type StatsPart = Pick<
  SideStatus,
  | ("syncPercent" | "resync" | "lagMs" | "tracker" | "tracking" | "disks" | "links" | "quorums")
  | ("checkpoint" | "addedLatency" | "traffic")
>;

function planStats(view: SideView): StatsPart {
  const { report, disks } = view;
  const named = { disks: planDisks(disks, report), links: planLinks(view), ...planQuorums(report) };
  if (report === null) {
    return { syncPercent: 0, tracker: "none", ...named };
  }
  const { checkpoint, addedLatency, lagMs, resync } = report;
  const { pause } = checkpoint.phases;
  return {
    syncPercent: round(report.syncPercent),
    ...(resync === null ? {} : { resync: encodeResync(resync) }),
    ...(lagMs === null ? {} : { lagMs: round(lagMs) }),
    ...planTracking(report),
    ...named,
    ...(pause === undefined || pause.count === 0
      ? {}
      : {
          checkpoint: {
            perSecond: round(checkpoint.perSecond),
            pause: quantilesOf(pause),
            dirtyPagesP50: round(checkpoint.dirtyPagesP50),
          },
        }),
    ...(addedLatency.count === 0 ? {} : { addedLatency: quantilesOf(addedLatency) }),
    ...planTraffic(view),
  };
}

function planTracking({ tracker, trackersPassedOver = [] }: EngineReport): Pick<SideStatus, "tracker" | "tracking"> {
  // The API allows eight entries, so the last one takes all further reasons.
  const [first, rest] = [trackersPassedOver.slice(0, 7), trackersPassedOver.slice(7)];
  const passedOver = first.concat(rest.length === 0 ? [] : rest.join("; ")).map((reason) => reason.slice(0, TEXT_MAX));
  return {
    tracker: tracker === "dirtyLog" ? "none" : tracker,
    tracking: { method: tracker, ...(passedOver.length === 0 ? {} : { passedOver }) },
  };
}

const MIB = 2 ** 20;

const planTraffic = ({ traffic, report }: SideView): Pick<SideStatus, "traffic"> =>
  traffic === undefined
    ? {}
    : {
        traffic: {
          mibPerSecond: round(traffic.bytesPerSecond / MIB),
          nodePeakMiBPerSecond: round(traffic.nodePeakBytesPerSecond / MIB),
          ...(report?.linkShare?.isHeldTo === true
            ? { heldToMiBPerSecond: round(report.linkShare.bytesPerSecond / MIB) }
            : {}),
        },
      };

function encodeResync({ leftBytes, secondsLeft }: NonNullable<EngineReport["resync"]>): SideStatus["resync"] {
  return { leftBytes, ...(secondsLeft === null ? {} : { secondsLeft }) };
}

/**
 * Lists every disk and link even without a report: server-side apply removes a list that becomes empty, and the API
 * server rejects a status without it.
 */
function planDisks(names: readonly string[], report: EngineReport | null): StatsPart["disks"] {
  return names.map((id) => {
    const { syncPercent = 0, dirtyBytes = 0 } = report?.disks.find((disk) => disk.id === id) ?? {};
    const { bytes, growth } = report?.diskSizes?.find((disk) => disk.id === id) ?? {};
    return {
      id,
      syncPercent: round(syncPercent),
      dirtyBytes,
      ...omitUndefined({ bytes, growth: growth?.slice(0, 1_024) }),
    };
  });
}

function planLinks({ links, report, roundTrips = [] }: SideView): StatsPart["links"] {
  return links.map((name) => {
    const { alive = false, rttMs = null, carriesData } = report?.links.find((link) => link.name === name) ?? {};
    const measured = roundTrips.find(({ link }) => link === name);
    return {
      name,
      alive,
      ...(rttMs === null ? {} : { rttMs: round(rttMs) }),
      ...(measured === undefined ? {} : { roundTrip: { p50Ms: round(measured.p50Ms), p99Ms: round(measured.p99Ms) } }),
      ...omitUndefined({ carriesData }),
    };
  });
}

function planQuorums(report: EngineReport | null): Pick<StatsPart, "quorums"> {
  const quorums = report?.quorums?.map(({ seat, reachable, latencyMs, inForce }) => ({
    seat,
    reachable,
    inForce,
    ...(latencyMs === null ? {} : { latencyMs: round(latencyMs) }),
  }));
  return quorums === undefined ? {} : { quorums };
}

const quantilesOf = ({ p50Ms, p99Ms, maxMs }: DurationStats): { p50Ms: number; p99Ms: number; maxMs: number } => ({
  p50Ms: round(p50Ms),
  p99Ms: round(p99Ms),
  maxMs: round(maxMs),
});

/** Two decimals are enough: more would make noise look like a change. */
const round = (value: number): number => Math.max(0, Math.round(value * 100) / 100);

/** All conditions in the order of the list. `lastTransitionTime` changes only together with `status`. */
function planConditions(view: SideView, before: SideStatus | undefined, now: string): Condition[] {
  return GUEST_CONDITION_TYPES.map((type) => {
    const found = findCondition(view, type);
    const known = before?.conditions.find((condition) => condition.type === type);
    return {
      type,
      ...found,
      observedGeneration: view.observedGeneration,
      lastTransitionTime: known?.status === found.status ? known.lastTransitionTime : now,
    };
  });
}

function findCondition(
  { report, supervision, trouble }: SideView,
  type: GuestConditionType,
): Pick<Condition, "status" | "reason" | "message"> {
  const condition = report?.conditions.find((candidate) => candidate.type === type);
  if (condition !== undefined) {
    const { status, reason, message } = condition;
    return { status, reason, message: message.slice(0, MESSAGE_MAX) };
  }
  if (type === "InSync" && (supervision === "released" || supervision === "ended")) {
    return {
      status: "False",
      reason: "Unprotected",
      message: `this replica is ${supervision}`,
    };
  }
  const message = trouble ?? `the VM's engine is not reporting; the agent is ${supervision}`;
  return {
    status: "Unknown",
    reason: "NotReported",
    message: message.slice(0, MESSAGE_MAX),
  };
}
