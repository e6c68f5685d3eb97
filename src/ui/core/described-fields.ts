/** The fields of `describe`, which the console shows as a VM's details. */
import { decideDetectionMs } from "../../api/fault-tolerance.ts";
import { findHostDetection } from "../../replication/core/host-probe.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { formatAge, formatAgeOf } from "../../lib/age.ts";
import type { Palette } from "../../lib/colors.ts";
import { round } from "../../lib/round.ts";
import { isStatusBehind, type SideStatusView, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatCpuSummary } from "../../cluster/core/objects/cpu-summary.ts";
import { findVmState } from "./vm-state.ts";
import { formatVmHardware } from "./hardware-summary.ts";
import { formatFailoverPause } from "../../api/last-failover.ts";

/** A field without a value is left out. */
export type DescribedField = readonly [name: string, value: string | undefined];

export function listOverviewFields(vm: ProtectedVmView, nowMs: number): readonly DescribedField[] {
  const { metadata, spec, status = {} } = vm;
  const since = metadata.deletionTimestamp;
  return [
    ["Name", metadata.name],
    ["Namespace", metadata.namespace],
    ["Mode", spec?.mode],
    ["Guest", status.guest],
    ["Source", formatSource(vm)],
    ["Created", `${metadata.creationTimestamp ?? "<unknown>"} (${formatAgeOf(metadata.creationTimestamp, nowMs)} ago)`],
    ["Being deleted", since === undefined ? undefined : `since ${formatAgeOf(since, nowMs)}`],
    ["Note", isStatusBehind(vm) ? "the status below is about an earlier version of the spec" : undefined],
    ["Term", status.term?.toString()],
    ["Primary", formatSide(status.primary)],
    ["Standby", formatSide(status.standby) ?? "<none>"],
    ["State", findVmState(vm)],
    ["Connections", status.connections],
    ...listHardwareFields(status),
  ];
}

const listHardwareFields = ({ hardware, cpu }: NonNullable<ProtectedVmView["status"]>): readonly DescribedField[] => [
  ["Hardware", hardware && formatVmHardware(hardware)],
  ["CPU", cpu && formatCpuSummary(cpu)],
  ["Resize", hardware?.message === undefined ? undefined : `${hardware.phase}: ${hardware.message}`],
];

function formatSource(vm: ProtectedVmView): string {
  const name = virtualMachineNameOf(vm);
  const point = vm.spec?.recoverFrom;
  const from = point === undefined ? "" : ` (from a recovery point of ${point.guest})`;
  if (name !== undefined) {
    return `VirtualMachine ${name}${from}`;
  }
  return point === undefined
    ? "its own template (the VM exists only under protection)"
    : `a test of a recovery point of ${point.guest}`;
}

type Side = NonNullable<NonNullable<ProtectedVmView["status"]>["primary"]>;

const formatSide = (side: Side | undefined): string | undefined =>
  side && `${side.node} (VirtualMachineInstance ${side.vmi.namespace}/${side.vmi.name})`;

export function listPlacementFields({ spec = {}, status = {} }: ProtectedVmView): readonly DescribedField[] {
  const { placement, failover } = spec;
  return [
    ["Nodes", placement?.nodes?.join(", ")],
    ["Node selector", formatLabels(placement?.nodeSelector)],
    ["Preferred node", placement?.preferredNode],
    ...listGroupingFields({ spec, status }),
    ["Reprotect", failover?.reprotect],
    ["Detection", formatDetection(spec)],
    ["Host detection", findHostDetection(status.conditions?.find(({ type }) => type === "LinksHealthy")?.message)],
    ...listCheckpointFields(spec),
  ];
}

const listCheckpointFields = ({ checkpoint }: NonNullable<ProtectedVmView["spec"]>): readonly DescribedField[] => [
  ["Latency bound", checkpoint && `${checkpoint.maxAddedLatencyMs} ms`],
  ["Durable commits", checkpoint?.durableCommits?.toString()],
];

const formatDetection = ({ mode, failover }: NonNullable<ProtectedVmView["spec"]>): string | undefined =>
  mode && failover && `${decideDetectionMs({ mode, failover })} ms of silence`;

function listGroupingFields({
  spec = {},
  status = {},
}: Pick<ProtectedVmView, "spec" | "status">): readonly DescribedField[] {
  const { placement, failover, start = { order: 0, waitSeconds: 0 } } = spec;
  return [
    ["Apart from", formatLabels(placement?.apartFrom)],
    ["Group", formatGroup(status.group) ?? failover?.group],
    ["Starts", start.order === 0 ? undefined : `in order ${start.order}, after ${start.waitSeconds} s at most`],
  ];
}

function formatLabels(labels: Readonly<Record<string, string>> = {}): string | undefined {
  const texts = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  return texts.length === 0 ? undefined : texts.join(", ");
}

function formatGroup(group: NonNullable<ProtectedVmView["status"]>["group"]): string | undefined {
  const members = group?.members.map(({ name, primary }) => `${name} on ${primary ?? "<none>"}`);
  return group && `${group.name} on ${group.node ?? "<none>"} (${members?.join(", ") ?? ""})`;
}

export function listMetricFields({ status }: ProtectedVmView): readonly DescribedField[] {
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

export function listFailoverFields({ status }: ProtectedVmView, nowMs: number): readonly DescribedField[] {
  const last = status?.lastFailover;
  if (last === undefined) {
    return [];
  }
  return [
    ["When", `${last.at} (${formatAgeOf(last.at, nowMs)} ago)`],
    ["Cause", last.cause],
    ["Paused for", formatFailoverPause(last) ?? "not measured"],
    ["Resumed from", `checkpoint ${last.epoch}`],
  ];
}

/** Lists the agent's report for one side. */
export function listReportFields(side: SideStatusView, nowMs: number, palette: Palette): readonly DescribedField[] {
  const links = side.links.map(({ name, alive, rttMs }) => {
    const trip = rttMs === undefined ? "" : ` ${round(rttMs)} ms`;
    return alive ? `${name}${trip}` : `${name} ${palette.bad("down")}`;
  });
  const takeover = side.lastTakeover;
  const lasted =
    takeover?.durationMs === undefined ? "" : ` in ${formatAge((takeover.detectionMs ?? 0) + takeover.durationMs)}`;
  return [
    ["Role", `${side.role} (${side.state}), term ${side.term}, checkpoint ${side.epoch}`],
    ["Problem", side.trouble],
    ["Migration", formatSideMigration(side)],
    ["Waits for", side.wantedShape && `a QEMU started as ${side.wantedShape}`],
    ["In sync", `${round(side.syncPercent)}%${side.lagMs === undefined ? "" : `, ${round(side.lagMs)} ms behind`}`],
    ["Output", side.outputMode],
    ...listTrackingFields(side),
    ["Links", links.join(", ")],
    ["Traffic", formatTraffic(side)],
    ["Sends", side.courier && `recovery points (${side.courier.state})`],
    [
      "Failovers",
      `${side.takeoversCount}${takeover === undefined ? "" : `, the last ${formatAgeOf(takeover.at, nowMs)} ago${lasted}`}`,
    ],
    ["Reported", `${formatAgeOf(side.reportedAt, nowMs)} ago`],
  ];
}

const listTrackingFields = ({ tracker, tracking }: SideStatusView): readonly DescribedField[] => [
  ["Tracking", tracking?.method ?? tracker],
  ["Skipped", tracking?.passedOver?.length === 0 ? undefined : tracking?.passedOver?.join("; ")],
];

function formatSideMigration({ liveProtection: report }: SideStatusView): string | undefined {
  return report && [report.phase, report.reason, report.message].filter((part) => part !== undefined).join(": ");
}

function formatTraffic({ traffic }: SideStatusView): string | undefined {
  const share = traffic?.heldToMiBPerSecond;
  const limit = share === undefined ? "" : `, limited to ${round(share)} MiB/s, its share of the links (see doctor)`;
  return traffic && `${round(traffic.mibPerSecond)} MiB/s of checkpoints and copies${limit}`;
}
