/** Advice rules for advice.ts. Each reports its evidence, the change to make, and the impact on protection. */
import { formatResizeCommand, formatStoppedChange } from "../../../api/remedies.ts";
import { type MonitoringSpec, probeKindOf, type ProbeSpec } from "../../../api/monitoring.ts";
import type { Layer, MonitoringStatus, UsageDay } from "../../../api/monitoring-status.ts";
import { round } from "../../../lib/round.ts";
import { usageDayOf } from "./usage.ts";

export type AdvisedGuest = {
  readonly namespace: string;
  readonly name: string;
  readonly mode: "FaultTolerant" | "HighAvailability";
  /** The VirtualMachine that is protected; undefined for a guest that is created from a template. */
  readonly machine: string | undefined;
  readonly hasInstancetype: boolean;
  readonly spec: MonitoringSpec;
  readonly status: MonitoringStatus | undefined;
  readonly primary: string | undefined;
  readonly standby: string | undefined;
  /** Time at which the guest moved to its current node; undefined if it is not known to have run elsewhere. */
  readonly movedAtMs: number | undefined;
  /** Median output buffering delay, in milliseconds. */
  readonly holdMs: number | undefined;
  /** Its engine has little capacity left at present. */
  readonly isNearCeiling: boolean;
};

export type AdviceStep = {
  readonly code:
    | "LessReplication"
    | "HigherLimit"
    | "AnotherNode"
    | "MoreVcpus"
    | "KeptConnections"
    | "HighAvailability"
    | "FewerVcpus";
  readonly says: string; // The recommendation.
  readonly evidence: string;
  /** The step's impact on protection. */
  readonly cost: string;
  /** Instructions, with the field to change. */
  readonly how: string;
  readonly command?: string | undefined;
};

type Evidence = {
  readonly guest: AdvisedGuest;
  /** Every day at the guest's current size, the latest first, including today and days with few measurements. */
  readonly all: readonly UsageDay[];
  /** The last two weeks of measured days. */
  readonly recent: readonly UsageDay[];
};

const SLOWDOWNS_MIN = 3;
const THROTTLED_SHARE_MAX = 0.05;
/** Requests queue on CPUs that are busier than this, so no step may exceed it. */
const BUSY_SHARE_MAX = 0.8;
/** Month-end processing may run at any hour. */
const MONTH_END_MINUTES_MIN = 20 * 60;
const DAY_MS = 86_400_000;

const sumDays = (days: readonly UsageDay[], read: (day: UsageDay) => number): number =>
  days.reduce((sum, day) => sum + read(day), 0);

const countSlowdowns = (days: readonly UsageDay[], cause: Layer): number =>
  sumDays(days, ({ slowdowns }) => slowdowns?.find(({ layer }) => layer === cause)?.count ?? 0);

const findPeak = (days: readonly UsageDay[]): number => Math.max(0, ...days.map((day) => day.busiestHourVcpus));
const vcpusOf = ([latest]: readonly UsageDay[]): number => latest?.vcpusCount ?? 1;
/** A step is a quarter of the vCPUs, and at least one. */
const stepOf = (vcpusCount: number): number => Math.max(1, Math.floor(vcpusCount / 4));
const formatVcpus = (count: number): string => `${count} ${count === 1 ? "vCPU" : "vCPUs"}`;

/** Formats the vCPU demand in the busiest hour of `days`. */
export const formatPeakUsage = (days: readonly UsageDay[]): string =>
  `In the busiest hour of ${days.length} days it needed ${round(findPeak(days))} of its ${formatVcpus(vcpusOf(days))} (p99).`;

function changeLimit({ machine }: AdvisedGuest, cores: number): string {
  const limit = "spec.template.spec.domain.resources.limits.cpu";
  const field =
    machine === undefined ? `spec.virtualMachineTemplate.${limit}` : `${limit} of VirtualMachine ${machine}`;
  return `To change the limit, ${formatStoppedChange(`set ${field} to ${cores}`)}.`;
}

const changeVcpus = (guest: AdvisedGuest, count: number): Pick<AdviceStep, "how" | "command"> =>
  guest.hasInstancetype
    ? {
        how: `Choose an instance type with ${formatVcpus(count)}. It applies at the next restart.`,
        command: formatResizeCommand(guest, "--instancetype TYPE"),
      }
    : {
        how: "Resize the VM. CPU requests and limits follow, and the change applies at the next restart.",
        command: formatResizeCommand(guest, `--cpus ${count}`),
      };

const RESTART_COST = "The VM is restarted once, and is unprotected until its standby is in sync again.";

function adviseHigherLimit({ guest, recent }: Evidence): AdviceStep | undefined {
  const busySeconds = sumDays(recent, (day) => day.busySeconds);
  const share = sumDays(recent, (day) => day.throttledSeconds) / Math.max(1, busySeconds);
  const limitCores = recent[0]?.limitCores;
  if (share <= THROTTLED_SHARE_MAX || limitCores === undefined) {
    return undefined;
  }
  // A quarter more, rounded up to half a CPU.
  const cores = Math.ceil(limitCores * 1.25 * 2) / 2;
  return {
    code: "HigherLimit",
    says: `Raise the CPU limit of ${guest.name} from ${round(limitCores)} to ${cores}.`,
    evidence: `In ${recent.length} days it was throttled for ${round(share * 100)} % of its busy time; more than 5 % is too much.`,
    cost: `${RESTART_COST} A VM that does more work changes more memory, so its checkpoints may grow.`,
    how: changeLimit(guest, cores),
  };
}

function adviseAnotherNode({ guest, recent }: Evidence): AdviceStep | undefined {
  const { name, namespace, primary, standby, movedAtMs } = guest;
  // Slowdowns on the guest's previous node are no evidence against this one.
  const daysOnNode = recent.filter(({ day }) => movedAtMs === undefined || day > usageDayOf(movedAtMs));
  // Engine does not count: it may be the standby's, and checkpoints need the engines of both nodes wherever the guest runs.
  const count = countSlowdowns(daysOnNode, "NodeProcessor");
  if (count < SLOWDOWNS_MIN || primary === undefined) {
    return undefined;
  }
  return {
    code: "AnotherNode",
    says: `Run ${name} on a node other than ${primary}.`,
    evidence: `In ${daysOnNode.length} days other workloads on ${primary} caused ${count} slowdowns.`,
    cost:
      `A switchover costs nothing, but a failover brings the VM back to ${primary}. With other nodes in spec.placement it ` +
      "is unprotected while each new replica is copied.",
    how:
      standby === undefined
        ? "Choose less busy nodes in spec.placement."
        : `Switch over to ${standby}. If that node is as busy, choose less busy nodes in spec.placement.`,
    command: standby === undefined ? undefined : `kubectl twinrun switchover ${name} --to ${standby} -n ${namespace}`,
  };
}

function adviseMoreVcpus({ guest, recent }: Evidence): AdviceStep | undefined {
  const count = countSlowdowns(recent, "GuestLoad");
  if (count < SLOWDOWNS_MIN) {
    return undefined;
  }
  const before = vcpusOf(recent);
  const after = before + stepOf(before);
  return {
    code: "MoreVcpus",
    says: `Give ${guest.name} ${formatVcpus(after)} instead of ${before}.`,
    evidence: `Its own load was the cause of ${count} slowdowns. ${formatPeakUsage(recent)}`,
    cost: `${RESTART_COST} Both nodes need capacity for it, and more vCPUs change more memory, so checkpoints may grow.`,
    ...changeVcpus(guest, after),
  };
}

/** A probe that only connects or performs a handshake has no connection to reuse. */
const canReuseConnection = (probe: ProbeSpec): boolean =>
  !["tcp", "tls"].includes(probeKindOf(probe)) || (probe.tcp ?? probe.tls)?.send !== undefined;

function adviseConnectionReuse({ guest }: Evidence): AdviceStep | undefined {
  const [worst] = (guest.spec.probes ?? [])
    .filter(canReuseConnection)
    .map((probe) => ({
      probe,
      trips: guest.status?.probes.find(({ name }) => name === probe.name)?.roundTripsCount ?? 0,
    }))
    .sort((one, other) => other.trips - one.trips);
  if (guest.mode !== "FaultTolerant" || worst === undefined || worst.trips < 2) {
    return undefined;
  }
  const { probe, trips } = worst;
  const saving =
    guest.holdMs === undefined
      ? ""
      : ` Connection reuse saves up to ${round((trips - 1) * guest.holdMs)} ms per request.`;
  return {
    code: "KeptConnections",
    says: `Let the clients of ${guest.name} keep their connections to port ${probe.port} open.`,
    evidence: `A request of probe ${probe.name} takes ${trips} round trips, and each waits for a checkpoint.${saving}`,
    cost: "None. Open connections survive a failover.",
    how: probe.reconnect
      ? `Enable keep-alive or connection pooling in the clients, then set reconnect of probe ${probe.name} to false in spec.monitoring.probes.`
      : `Probe ${probe.name} reuses its connection if it can: check that the server does not close it after each response.`,
  };
}

const changeMode = ({ name, namespace }: AdvisedGuest): Pick<AdviceStep, "cost" | "how" | "command"> => ({
  cost:
    "Clients notice the loss of a node: the VM boots on the other one with every write, but without its memory and its " +
    "connections. It is unprotected for a while after the change.",
  how: "Set spec.mode to HighAvailability. The VM keeps running.",
  command: `kubectl patch pvm ${name} -n ${namespace} --type merge -p '{"spec":{"mode":"HighAvailability"}}'`,
});

/** Needs no history, because the engine reports it. */
export function adviseLessReplication(guest: AdvisedGuest): AdviceStep | undefined {
  const { name, mode, isNearCeiling } = guest;
  if (!isNearCeiling) {
    return undefined;
  }
  const code = "LessReplication";
  const evidence = "Its engine is near the most that it can replicate on this node, so more load would slow it down.";
  return mode === "FaultTolerant"
    ? {
        code,
        evidence,
        says: `If this load is usual for ${name}, change it to HighAvailability.`,
        ...changeMode(guest),
      }
    : {
        code,
        evidence,
        says: `If this load is usual for ${name}, spread its disk writes over several VMs.`,
        cost: "None. Each VM has its own engine.",
        how: "Move databases or logs to another VM, or choose nodes with faster cores in spec.placement.",
      };
}

function adviseHighAvailability({ guest, recent }: Evidence): AdviceStep | undefined {
  const minutes = recent.map(({ heldOverObjectiveMinutes = 0 }) => heldOverObjectiveMinutes);
  if (guest.mode !== "FaultTolerant" || minutes.includes(0)) {
    return undefined;
  }
  return {
    code: "HighAvailability",
    says: `Change ${guest.name} to HighAvailability, or relax its SLO.`,
    evidence:
      `On each of ${recent.length} days it missed an SLO only because output waits for checkpoints, for ` +
      `${Math.min(...minutes)} to ${Math.max(...minutes)} minutes a day.`,
    ...changeMode(guest),
  };
}

/**
 * Counts the fully measured month-ends (the last two days of a month and the first of the next). Undefined unless fewer
 * vCPUs would have been enough on every one of `days`.
 */
export function countQuietMonthEnds(days: readonly UsageDay[]): number | undefined {
  const count = vcpusOf(days);
  const peak = findPeak(days);
  if (peak >= count / 2 || peak >= (count - stepOf(count)) * BUSY_SHARE_MAX || countSlowdowns(days, "GuestLoad") > 0) {
    return undefined;
  }
  const seen = new Set(days.filter((day) => day.minutesCount >= MONTH_END_MINUTES_MIN).map(({ day }) => day));
  const isSeenBefore = (day: string, back: number): boolean => seen.has(usageDayOf(Date.parse(day) - back * DAY_MS));
  return [...seen].filter(
    (day) => /^\d{4}-(0[1-9]|1[0-2])-01$/.test(day) && isSeenBefore(day, 1) && isSeenBefore(day, 2),
  ).length;
}

function adviseFewerVcpus({ guest, all }: Evidence): AdviceStep | undefined {
  const monthEnds = countQuietMonthEnds(all) ?? 0;
  if (monthEnds < 2) {
    return undefined;
  }
  const before = vcpusOf(all);
  const after = before - stepOf(before);
  return {
    code: "FewerVcpus",
    says: `${guest.name} needs only ${formatVcpus(after)} instead of ${before}.`,
    evidence: `${formatPeakUsage(all)} These days include ${monthEnds} month-ends; the end of a quarter or a year may need more.`,
    cost: `${RESTART_COST} Afterwards it needs less capacity on both nodes.`,
    ...changeVcpus(guest, after),
  };
}

/**
 * The first matching rule gives the recommended step. More vCPUs do not help a throttled guest, and steps that preserve
 * protection come before those that reduce it.
 */
export const ADVICE_RULES: readonly ((evidence: Evidence) => AdviceStep | undefined)[] = [
  adviseHigherLimit,
  adviseAnotherNode,
  adviseMoreVcpus,
  adviseConnectionReuse,
  adviseHighAvailability,
  adviseFewerVcpus,
];
