/** The table of `status`. */
import { writeAgeOf } from "../../../lib/age.ts";
import { type Paint } from "../../../lib/colors.ts";
import { writeMigration } from "../../core/live-progress.ts";
import {
  findMigration,
  findVmCondition,
  findSyncPercent,
  type ShownVm,
} from "../../../cluster/core/objects/vm-views.ts";
import { isProbed, summarizeService } from "../../core/service-summary.ts";
import { round } from "../../../lib/round.ts";
import { type Column } from "../../../lib/table.ts";
import { writeRecoveryPoint } from "../../core/recovery-text.ts";
import { writeVerified } from "../../core/verification-text.ts";
import { findVmState } from "../../core/vm-state.ts";
import { readOutageMessage } from "../../../cluster/core/objects/operator-outage.ts";

export type StatusTable = {
  readonly withNamespace: boolean;
  /** True if any VM has a DRPolicy. */
  readonly withRecovery: boolean;
  /** True if any VM has probes. */
  readonly withProbes?: boolean;
  readonly isWide: boolean;
  readonly nowMs: number;
};

const none = "<none>";
const orNone = (value: string | number | undefined): string => (value === undefined ? none : String(value));

const ready = (vm: ShownVm): string => findVmCondition(vm, "Ready")?.status ?? "Unknown";

/** Red needs user action; yellow recovers automatically. */
function paintReady(vm: ShownVm): keyof Paint | undefined {
  if (findVmCondition(vm, "Stalled")?.status === "True" || findVmCondition(vm, "QuorumReachable")?.status === "False") {
    return "bad";
  }
  if (findVmState(vm) === "Down") {
    return "bad";
  }
  return ready(vm) === "True" ? "good" : "doubtful";
}

/** Appends the guest state or migration phase to the reason. A paused guest is still protected. */
function writeReason(vm: ShownVm): string {
  const reason = orNone(findVmCondition(vm, "Ready")?.reason);
  const state = findMigration(vm)?.phase ?? vm.status?.guestState;
  return state === undefined ? reason : `${reason},${state}`;
}

/** `yes`, or the resync progress. */
function writeSync(vm: ShownVm): string {
  const inSync = findVmCondition(vm, "InSync");
  if (inSync?.status === "True") {
    return "yes";
  }
  const percent = findSyncPercent(vm);
  const isCopied = inSync?.reason === "Synchronising" || findMigration(vm) !== undefined;
  return isCopied && percent !== undefined ? `${Math.floor(percent)}%` : "no";
}

export function listStatusColumns(table: StatusTable): readonly Column<ShownVm>[] {
  const { withNamespace, withRecovery, withProbes = false, isWide, nowMs } = table;
  const latency = (vm: ShownVm): string => {
    const figures = vm.status?.checkpoint?.addedLatency;
    return figures === undefined ? none : `${round(figures.p50Ms)}/${round(figures.p99Ms)} ms`;
  };
  return [
    ...(withNamespace ? [{ head: "NAMESPACE", cell: ({ metadata }: ShownVm) => orNone(metadata.namespace) }] : []),
    { head: "NAME", cell: ({ metadata }) => metadata.name },
    { head: "READY", cell: ready, paint: paintReady },
    { head: "REASON", cell: writeReason, paint: paintReady },
    { head: "PRIMARY", cell: ({ status }) => orNone(status?.primary?.node) },
    { head: "STANDBY", cell: ({ status }) => orNone(status?.standby?.node) },
    { head: "IN-SYNC", cell: writeSync },
    {
      head: "LAST-FAILOVER",
      cell: ({ status }) => (status?.lastFailover === undefined ? "never" : writeAgeOf(status.lastFailover.at, nowMs)),
    },
    ...(withRecovery ? [{ head: "RECOVERY-POINT", cell: (vm: ShownVm) => writeRecoveryPoint(vm, nowMs) }] : []),
    ...(withProbes ? [{ head: "SERVICES", cell: (vm: ShownVm) => writeServices(vm, nowMs) }] : []),
    { head: "AGE", cell: ({ metadata }) => writeAgeOf(metadata.creationTimestamp, nowMs) },
    ...(isWide
      ? [
          { head: "GROUP", cell: ({ spec }: ShownVm) => orNone(spec?.failover?.group) },
          { head: "TERM", cell: ({ status }: ShownVm) => orNone(status?.term) },
          { head: "ADDED-LATENCY", cell: latency },
          { head: "CHECKPOINTS", cell: ({ status }: ShownVm) => writeRate(status?.checkpoint?.perSecond) },
          { head: "VERIFIED", cell: ({ status }: ShownVm) => writeVerified(status?.verification, nowMs) },
          { head: "GUEST", cell: ({ status }: ShownVm) => orNone(status?.guest) },
          { head: "MESSAGE", cell: writeMessage },
        ]
      : []),
    { head: "MODE", cell: ({ spec }) => orNone(spec?.mode) },
    { head: "STATE", cell: findVmState, paint: paintReady },
  ];
}

const writeServices = (vm: ShownVm, nowMs: number): string => (isProbed(vm) ? summarizeService(vm, nowMs).state : none);

const writeRate = (perSecond: number | undefined): string => (perSecond === undefined ? none : `${round(perSecond)}/s`);

/** A required user action takes precedence over the guest's state. */
function writeMessage(vm: ShownVm): string {
  return readOutageMessage(vm) ?? writeReportedMessage(vm);
}

function writeReportedMessage(vm: ShownVm): string {
  const stalled = findVmCondition(vm, "Stalled");
  const state = writeMigration(vm) ?? findVmCondition(vm, "Ready")?.message;
  return (stalled?.status === "True" ? stalled.message : state) ?? none;
}
