/** The fields of `describe`, which the console shows as the details of a machine. */
import { decideDetectionMs } from "../../api/fault-tolerance.ts";
import { machineNameOf } from "../../api/recover-from.ts";
import { writeAge, writeAgeOf } from "../../lib/age.ts";
import { type Paint } from "../../lib/colors.ts";
import { round } from "../../lib/round.ts";
import { isStatusBehind, type ShownSide, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { findVmState } from "./vm-state.ts";

/** A field without a value is left out. */
export type DescribedField = readonly [name: string, value: string | undefined];

export function listHeadFields(vm: ShownVm, nowMs: number): readonly DescribedField[] {
  const { metadata, spec, status = {} } = vm;
  const since = metadata.deletionTimestamp;
  return [
    ["Name", metadata.name],
    ["Namespace", metadata.namespace],
    ["Mode", spec?.mode],
    ["Guest", status.guest],
    ["Source", writeSource(vm)],
    ["Created", `${metadata.creationTimestamp ?? "<unknown>"} (${writeAgeOf(metadata.creationTimestamp, nowMs)} ago)`],
    ["Being deleted", since === undefined ? undefined : `since ${writeAgeOf(since, nowMs)}`],
    ["Note", isStatusBehind(vm) ? "the status below is about an earlier version of the spec" : undefined],
    ["Term", status.term?.toString()],
    ["Primary", writeSide(status.primary)],
    ["Standby", writeSide(status.standby) ?? "<none>"],
    ["State", findVmState(vm)],
  ];
}

function writeSource(vm: ShownVm): string {
  const name = machineNameOf(vm);
  const point = vm.spec?.recoverFrom;
  const from = point === undefined ? "" : ` (from a recovery point of ${point.guest})`;
  if (name !== undefined) {
    return `VirtualMachine ${name}${from}`;
  }
  return point === undefined
    ? "its own template (the VM exists only under protection)"
    : `a test of a recovery point of ${point.guest}`;
}

type Side = NonNullable<NonNullable<ShownVm["status"]>["primary"]>;

const writeSide = (side: Side | undefined): string | undefined =>
  side && `${side.node} (VirtualMachineInstance ${side.vmi.namespace}/${side.vmi.name})`;

export function listPlacementFields({ spec = {}, status = {} }: ShownVm): readonly DescribedField[] {
  const { placement, failover, checkpoint } = spec;
  return [
    ["Nodes", placement?.nodes?.join(", ")],
    ["Node selector", writeLabels(placement?.nodeSelector)],
    ...listCompanyFields({ spec, status }),
    ["Reprotect", failover?.reprotect],
    ["Detection", writeDetection(spec)],
    ["Latency bound", checkpoint && `${checkpoint.maxAddedLatencyMs} ms`],
  ];
}

const writeDetection = ({ mode, failover }: NonNullable<ShownVm["spec"]>): string | undefined =>
  mode && failover && `${decideDetectionMs({ mode, failover })} ms of silence`;

function listCompanyFields({ spec = {}, status = {} }: Pick<ShownVm, "spec" | "status">): readonly DescribedField[] {
  const { placement, failover, start = { order: 0, waitSeconds: 0 } } = spec;
  return [
    ["Apart from", writeLabels(placement?.apartFrom)],
    ["Group", writeGroup(status.group) ?? failover?.group],
    ["Starts", start.order === 0 ? undefined : `in order ${start.order}, after ${start.waitSeconds} s at most`],
  ];
}

function writeLabels(labels: Readonly<Record<string, string>> = {}): string | undefined {
  const texts = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  return texts.length === 0 ? undefined : texts.join(", ");
}

function writeGroup(group: NonNullable<ShownVm["status"]>["group"]): string | undefined {
  const members = group?.members.map(({ name, primary }) => `${name} on ${primary ?? "<none>"}`);
  return group && `${group.name} on ${group.node ?? "<none>"} (${members?.join(", ") ?? ""})`;
}

export function listFigureFields({ status }: ShownVm): readonly DescribedField[] {
  const checkpoint = status?.checkpoint;
  if (checkpoint === undefined) {
    return [];
  }
  const { epoch, perSecond, pause, addedLatency, dirtyPagesP50 } = checkpoint;
  const lagMs = status?.standby?.lagMs;
  return [
    ["Checkpoints", `${round(perSecond)} per second${epoch === undefined ? "" : `, the newest is ${epoch}`}`],
    ["Standby", lagMs === undefined ? undefined : `${round(lagMs)} ms behind`],
    ["Pause", `${round(pause.p50Ms)} ms p50, ${round(pause.p99Ms)} ms p99`],
    ["Added latency", `${round(addedLatency.p50Ms)} ms p50, ${round(addedLatency.p99Ms)} ms p99`],
    ["Changed pages", `${round(dirtyPagesP50)} per checkpoint (p50)`],
  ];
}

export function listFailoverFields({ status }: ShownVm, nowMs: number): readonly DescribedField[] {
  const last = status?.lastFailover;
  if (last === undefined) {
    return [];
  }
  return [
    ["When", `${last.at} (${writeAgeOf(last.at, nowMs)} ago)`],
    ["Cause", last.cause],
    ["Paused for", last.durationMs === undefined ? "not measured" : `${last.durationMs} ms`],
    ["Resumed from", `checkpoint ${last.epoch}`],
  ];
}

/** Lists the agent's report for one side. */
export function listReportFields(side: ShownSide, nowMs: number, paint: Paint): readonly DescribedField[] {
  const links = side.links.map(({ name, alive, rttMs }) => {
    const trip = rttMs === undefined ? "" : ` ${round(rttMs)} ms`;
    return alive ? `${name}${trip}` : `${name} ${paint.bad("down")}`;
  });
  const takeover = side.lastTakeover;
  const lasted = takeover?.durationMs === undefined ? "" : ` in ${writeAge(takeover.durationMs)}`;
  return [
    ["Role", `${side.role} (${side.state}), term ${side.term}, checkpoint ${side.epoch}`],
    ["Problem", side.trouble],
    ["Migration", writeSideMigration(side)],
    ["Waits for", side.wantedShape && `a QEMU started as ${side.wantedShape}`],
    ["In sync", `${round(side.syncPercent)}%${side.lagMs === undefined ? "" : `, ${round(side.lagMs)} ms behind`}`],
    ["Output", side.outputMode],
    ...listTrackingFields(side),
    ["Links", links.join(", ")],
    ["Traffic", writeTraffic(side)],
    ["Sends", side.courier && `recovery points (${side.courier.state})`],
    [
      "Failovers",
      `${side.takeoversCount}${takeover === undefined ? "" : `, the last ${writeAgeOf(takeover.at, nowMs)} ago${lasted}`}`,
    ],
    ["Reported", `${writeAgeOf(side.reportedAt, nowMs)} ago`],
  ];
}

const listTrackingFields = ({ tracker, tracking }: ShownSide): readonly DescribedField[] => [
  ["Tracking", tracking?.method ?? tracker],
  ["Skipped", tracking?.passedOver?.length === 0 ? undefined : tracking?.passedOver?.join("; ")],
];

function writeSideMigration({ liveProtection: report }: ShownSide): string | undefined {
  return report && [report.phase, report.reason, report.message].filter((part) => part !== undefined).join(": ");
}

function writeTraffic({ traffic }: ShownSide): string | undefined {
  const share = traffic?.heldToMiBPerSecond;
  const limit = share === undefined ? "" : `, limited to ${round(share)} MiB/s, its share of the links (see doctor)`;
  return traffic && `${round(traffic.mibPerSecond)} MiB/s of checkpoints and copies${limit}`;
}
