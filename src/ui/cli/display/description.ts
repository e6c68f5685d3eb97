/** The text of `describe` for a ProtectedVM, in the style of kubectl describe. */
import {
  listFailoverFields,
  listMetricFields,
  listOverviewFields,
  listPlacementFields,
  listReportFields,
} from "../../core/described-fields.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import { sortEvents, type KubeCondition, type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { listEventColumns } from "./event-table.ts";
import { indentLines, formatFieldLines } from "./field-lines.ts";
import type { Known } from "../../../lib/known.ts";
import { listFaultColumns, listFaultViews } from "../../core/fault-table.ts";
import { listLiveFields } from "../../core/live-progress.ts";
import type { Palette } from "../../../lib/colors.ts";
import type { GuestPairView, SideStatusView, ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { listRecoveryFields } from "../../core/recovery-text.ts";
import { listFailbackFields } from "../../core/failback-request.ts";
import { isProbed, summarizeService } from "../../core/service-summary.ts";
import { listProbeViews, probeColumns } from "../../core/service-tables.ts";
import { round } from "../../../lib/round.ts";
import { type Column, oneLine, formatTable } from "../../../lib/table.ts";
import { listContentFields } from "../../core/content-text.ts";
import { listRetiredColumns } from "../../core/retired-table.ts";
import { listRetired } from "../../../cluster/core/objects/retired-views.ts";
import { listVerificationFields } from "../../core/verification-text.ts";

export type DescribeInput = {
  readonly vm: ProtectedVmView;
  readonly pair: Known<GuestPairView>;
  readonly events: Known<readonly KubeEvent[]>;
  readonly nowMs: number;
};

export function formatVmDescription(input: DescribeInput, palette: Palette): readonly string[] {
  const { vm } = input;
  return [
    ...formatFieldLines("", listOverviewFields(vm, input.nowMs)),
    ...formatSection("Placement", formatFieldLines("  ", listPlacementFields(vm))),
    ...formatSection("Live protection", formatFieldLines("  ", listLiveFields(vm, input.nowMs))),
    ...formatSection("Metrics", formatFieldLines("  ", listMetricFields(vm))),
    ...formatSection("Services", formatServices(vm, input.nowMs, palette)),
    ...formatSection("Links", formatLinks(vm)),
    ...formatSection("Disks", formatDisks(vm)),
    ...formatSection("Replica content", formatFieldLines("  ", listContentFields(vm))),
    ...formatSection("Retired volumes", formatRetired(vm, input.nowMs, palette)),
    ...formatSection(
      "Verification",
      formatFieldLines("  ", listVerificationFields(vm.status?.verification, input.nowMs)),
    ),
    ...formatSection("Recovery points", formatFieldLines("  ", listRecoveryFields(vm, input.nowMs))),
    ...formatSection("Failback", formatFieldLines("  ", listFailbackFields(vm))),
    ...formatSection("Last failover", formatFieldLines("  ", listFailoverFields(vm, input.nowMs))),
    ...formatSection("History", formatHistory(vm, input.nowMs)),
    ...formatSection("Faults", formatFaults(vm, input.nowMs, palette)),
    ...formatSection("Conditions", formatConditions(vm.status?.conditions ?? [], input.nowMs, palette)),
    ...formatSides(input, palette),
    ...formatEvents(input, palette),
  ];
}

/** A section without lines is left out. */
const formatSection = (title: string, lines: readonly string[]): readonly string[] =>
  lines.length === 0 ? [] : [`${title}:`, ...lines];

function formatServices(vm: ProtectedVmView, nowMs: number, palette: Palette): readonly string[] {
  if (!isProbed(vm)) {
    return [];
  }
  const { word, sentence } = summarizeService(vm, nowMs);
  return indentLines([
    `${word}: ${oneLine(sentence)}`,
    ...formatTable(probeColumns, listProbeViews(vm, nowMs), { palette }),
  ]);
}

type LinkView = NonNullable<NonNullable<ProtectedVmView["status"]>["links"]>[number];

function formatLinks({ status }: ProtectedVmView): readonly string[] {
  const columns: readonly Column<LinkView>[] = [
    { header: "NAME", cell: ({ name }) => name },
    { header: "STATE", cell: ({ alive }) => (alive ? "up" : "down") },
    { header: "ROUND TRIP", cell: ({ rttMs }) => (rttMs === undefined ? "" : `${round(rttMs)} ms`) },
    { header: "CARRIES", cell: ({ carriesData }) => (carriesData === true ? "checkpoints" : "heartbeats") },
  ];
  return status?.links === undefined || status.links.length === 0
    ? []
    : indentLines(formatTable(columns, status.links));
}

type HistoryEntry = NonNullable<NonNullable<ProtectedVmView["status"]>["history"]>[number];

function formatHistory({ status }: ProtectedVmView, nowMs: number): readonly string[] {
  const columns: readonly Column<HistoryEntry>[] = [
    { header: "SINCE", cell: ({ at }) => formatAgeOf(at, nowMs) },
    { header: "PRIMARY", cell: ({ primary }) => primary ?? "<none>" },
    { header: "STANDBY", cell: ({ standby }) => standby ?? "<none>" },
    { header: "READY", cell: ({ ready }) => (ready ? "True" : "False") },
    {
      header: "WHAT HAPPENED",
      cell: ({ says: message, by }) => (by === undefined ? message : `${message} (requested by ${by})`),
    },
  ];
  return status?.history === undefined || status.history.length === 0
    ? []
    : indentLines(formatTable(columns, status.history));
}

function formatDisks({ status }: ProtectedVmView): readonly string[] {
  const columns: readonly Column<{ readonly name: string; readonly syncPercent: number }>[] = [
    { header: "NAME", cell: ({ name }) => name },
    { header: "STANDBY HAS", cell: ({ syncPercent }) => `${round(syncPercent)}%` },
  ];
  const disks = status?.disks === undefined || status.disks.length === 0 ? [] : formatTable(columns, status.disks);
  return indentLines([...disks, ...formatResync(status?.resync)]);
}

function formatResync(resync: NonNullable<ProtectedVmView["status"]>["resync"]): readonly string[] {
  if (resync === undefined) {
    return [];
  }
  const { percent, leftBytes, secondsLeft } = resync;
  const estimate = secondsLeft === undefined ? "" : `, about ${secondsLeft} s`;
  return [`copying: the standby has ${round(percent)}%, ${Math.ceil(leftBytes / 2 ** 20)} MiB are left${estimate}`];
}

function formatRetired(vm: ProtectedVmView, nowMs: number, palette: Palette): readonly string[] {
  const volumes = listRetired(vm);
  return volumes.length === 0 ? [] : indentLines(formatTable(listRetiredColumns(nowMs), volumes, { palette }));
}

function formatFaults(vm: ProtectedVmView, nowMs: number, palette: Palette): readonly string[] {
  const faults = listFaultViews([vm]);
  const columns = listFaultColumns({ withNamespace: false, withName: false, isWide: false, nowMs });
  return faults.length === 0 ? [] : indentLines(formatTable(columns, faults, { palette }));
}

/** Condition types with negative polarity. */
const GOOD_WHEN_FALSE = new Set(["Reconciling", "Stalled"]);

function formatConditions(conditions: readonly KubeCondition[], nowMs: number, palette: Palette): readonly string[] {
  const columns: readonly Column<KubeCondition>[] = [
    { header: "TYPE", cell: ({ type }) => type },
    {
      header: "STATUS",
      cell: ({ status }) => status,
      color: ({ type, status }) =>
        status === (GOOD_WHEN_FALSE.has(type) ? "False" : "True") ? "good" : type === "Stalled" ? "bad" : "doubtful",
    },
    { header: "SINCE", cell: ({ lastTransitionTime }) => formatAgeOf(lastTransitionTime, nowMs) },
    { header: "REASON", cell: ({ reason }) => reason ?? "" },
    { header: "MESSAGE", cell: ({ message }) => message ?? "" },
  ];
  return conditions.length === 0
    ? ["  none: the operator has not seen it yet"]
    : indentLines(formatTable(columns, conditions, { palette }));
}

function formatSides({ pair, nowMs }: DescribeInput, palette: Palette): readonly string[] {
  if (pair.tag !== "known") {
    return pair.tag === "unknown" ? ["Agents' reports:", `  not shown: ${oneLine(pair.why)}`] : [];
  }
  const sides = pair.value.status?.sides ?? [];
  return [
    "Agents' reports:",
    ...(sides.length === 0 ? ["  none yet"] : sides.flatMap((side) => formatReport(side, nowMs, palette))),
  ];
}

const formatReport = (side: SideStatusView, nowMs: number, palette: Palette): readonly string[] => [
  `  ${side.node}:`,
  ...formatFieldLines("    ", listReportFields(side, nowMs, palette)),
];

function formatEvents({ events, nowMs }: DescribeInput, palette: Palette): readonly string[] {
  if (events.tag !== "known") {
    return ["Events:", `  not shown: ${events.tag === "unknown" ? oneLine(events.why) : "there are none"}`];
  }
  const columns = listEventColumns({ withNamespace: false, withObject: true, nowMs });
  const rows = sortEvents(events.value);
  return rows.length === 0 ? ["Events:  <none>"] : ["Events:", ...indentLines(formatTable(columns, rows, { palette }))];
}
