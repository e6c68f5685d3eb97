/** The text of `describe` for a ProtectedVM, in the style of kubectl describe. */
import {
  listFailoverFields,
  listFigureFields,
  listHeadFields,
  listPlacementFields,
  listReportFields,
} from "../../core/described-fields.ts";
import { writeAgeOf } from "../../../lib/age.ts";
import { sortEvents, type KubeCondition, type KubeEvent } from "../../../cluster/core/objects/object-views.ts";
import { listEventColumns } from "./event-table.ts";
import { indentLines, writeFields } from "./field-lines.ts";
import { type Known } from "../../../lib/known.ts";
import { listFaultColumns, listShownFaults } from "../../core/fault-table.ts";
import { listLiveFields } from "../../core/live-progress.ts";
import { type Paint } from "../../../lib/colors.ts";
import { type ShownPair, type ShownSide, type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { listRecoveryFields } from "../../core/recovery-text.ts";
import { listReturnFields } from "../../core/return-request.ts";
import { isProbed, summarizeService } from "../../core/service-summary.ts";
import { listShownProbes, probeColumns } from "../../core/service-tables.ts";
import { round } from "../../../lib/round.ts";
import { type Column, oneLine, writeTable } from "../../../lib/table.ts";
import { listVerificationFields } from "../../core/verification-text.ts";

export type Described = {
  readonly vm: ShownVm;
  readonly pair: Known<ShownPair>;
  readonly events: Known<readonly KubeEvent[]>;
  readonly nowMs: number;
};

export function writeDescription(described: Described, paint: Paint): readonly string[] {
  const { vm } = described;
  return [
    ...writeFields("", listHeadFields(vm, described.nowMs)),
    ...writeSection("Placement", writeFields("  ", listPlacementFields(vm))),
    ...writeSection("Live protection", writeFields("  ", listLiveFields(vm, described.nowMs))),
    ...writeSection("Metrics", writeFields("  ", listFigureFields(vm))),
    ...writeSection("Services", writeServices(vm, described.nowMs, paint)),
    ...writeSection("Links", writeLinks(vm)),
    ...writeSection("Disks", writeDisks(vm)),
    ...writeSection(
      "Verification",
      writeFields("  ", listVerificationFields(vm.status?.verification, described.nowMs)),
    ),
    ...writeSection("Recovery points", writeFields("  ", listRecoveryFields(vm, described.nowMs))),
    ...writeSection("Failback", writeFields("  ", listReturnFields(vm))),
    ...writeSection("Last failover", writeFields("  ", listFailoverFields(vm, described.nowMs))),
    ...writeSection("History", writeHistory(vm, described.nowMs)),
    ...writeSection("Faults", writeFaults(vm, described.nowMs, paint)),
    ...writeSection("Conditions", writeConditions(vm.status?.conditions ?? [], described.nowMs, paint)),
    ...writeSides(described, paint),
    ...writeEvents(described, paint),
  ];
}

/** A section without lines is left out. */
const writeSection = (title: string, lines: readonly string[]): readonly string[] =>
  lines.length === 0 ? [] : [`${title}:`, ...lines];

function writeServices(vm: ShownVm, nowMs: number, paint: Paint): readonly string[] {
  if (!isProbed(vm)) {
    return [];
  }
  const { word, sentence } = summarizeService(vm, nowMs);
  return indentLines([
    `${word}: ${oneLine(sentence)}`,
    ...writeTable(probeColumns, listShownProbes(vm, nowMs), { paint }),
  ]);
}

type ShownLink = NonNullable<NonNullable<ShownVm["status"]>["links"]>[number];

function writeLinks({ status }: ShownVm): readonly string[] {
  const columns: readonly Column<ShownLink>[] = [
    { head: "NAME", cell: ({ name }) => name },
    { head: "STATE", cell: ({ alive }) => (alive ? "up" : "down") },
    { head: "ROUND TRIP", cell: ({ rttMs }) => (rttMs === undefined ? "" : `${round(rttMs)} ms`) },
    { head: "CARRIES", cell: ({ carriesData }) => (carriesData === true ? "checkpoints" : "heartbeats") },
  ];
  return status?.links === undefined || status.links.length === 0 ? [] : indentLines(writeTable(columns, status.links));
}

type ShownTurn = NonNullable<NonNullable<ShownVm["status"]>["history"]>[number];

function writeHistory({ status }: ShownVm, nowMs: number): readonly string[] {
  const columns: readonly Column<ShownTurn>[] = [
    { head: "SINCE", cell: ({ at }) => writeAgeOf(at, nowMs) },
    { head: "PRIMARY", cell: ({ primary }) => primary ?? "<none>" },
    { head: "STANDBY", cell: ({ standby }) => standby ?? "<none>" },
    { head: "READY", cell: ({ ready }) => (ready ? "True" : "False") },
    { head: "WHAT HAPPENED", cell: ({ says, by }) => (by === undefined ? says : `${says} (requested by ${by})`) },
  ];
  return status?.history === undefined || status.history.length === 0
    ? []
    : indentLines(writeTable(columns, status.history));
}

function writeDisks({ status }: ShownVm): readonly string[] {
  const columns: readonly Column<{ readonly name: string; readonly syncPercent: number }>[] = [
    { head: "NAME", cell: ({ name }) => name },
    { head: "STANDBY HAS", cell: ({ syncPercent }) => `${round(syncPercent)}%` },
  ];
  const disks = status?.disks === undefined || status.disks.length === 0 ? [] : writeTable(columns, status.disks);
  return indentLines([...disks, ...writeResync(status?.resync)]);
}

function writeResync(resync: NonNullable<ShownVm["status"]>["resync"]): readonly string[] {
  if (resync === undefined) {
    return [];
  }
  const { percent, leftBytes, secondsLeft } = resync;
  const estimate = secondsLeft === undefined ? "" : `, about ${secondsLeft} s`;
  return [`copying: the standby has ${round(percent)}%, ${Math.ceil(leftBytes / 2 ** 20)} MiB are left${estimate}`];
}

function writeFaults(vm: ShownVm, nowMs: number, paint: Paint): readonly string[] {
  const shown = listShownFaults([vm]);
  const columns = listFaultColumns({ withNamespace: false, withName: false, isWide: false, nowMs });
  return shown.length === 0 ? [] : indentLines(writeTable(columns, shown, { paint }));
}

/** Condition types with negative polarity. */
const GOOD_WHEN_FALSE = new Set(["Reconciling", "Stalled"]);

function writeConditions(conditions: readonly KubeCondition[], nowMs: number, paint: Paint): readonly string[] {
  const columns: readonly Column<KubeCondition>[] = [
    { head: "TYPE", cell: ({ type }) => type },
    {
      head: "STATUS",
      cell: ({ status }) => status,
      paint: ({ type, status }) =>
        status === (GOOD_WHEN_FALSE.has(type) ? "False" : "True") ? "good" : type === "Stalled" ? "bad" : "doubtful",
    },
    { head: "SINCE", cell: ({ lastTransitionTime }) => writeAgeOf(lastTransitionTime, nowMs) },
    { head: "REASON", cell: ({ reason }) => reason ?? "" },
    { head: "MESSAGE", cell: ({ message }) => message ?? "" },
  ];
  return conditions.length === 0
    ? ["  none: the operator has not seen it yet"]
    : indentLines(writeTable(columns, conditions, { paint }));
}

function writeSides({ pair, nowMs }: Described, paint: Paint): readonly string[] {
  if (pair.tag !== "known") {
    return pair.tag === "unknown" ? ["Agents' reports:", `  not shown: ${oneLine(pair.why)}`] : [];
  }
  const sides = pair.value.status?.sides ?? [];
  return [
    "Agents' reports:",
    ...(sides.length === 0 ? ["  none yet"] : sides.flatMap((side) => writeReport(side, nowMs, paint))),
  ];
}

const writeReport = (side: ShownSide, nowMs: number, paint: Paint): readonly string[] => [
  `  ${side.node}:`,
  ...writeFields("    ", listReportFields(side, nowMs, paint)),
];

function writeEvents({ events, nowMs }: Described, paint: Paint): readonly string[] {
  if (events.tag !== "known") {
    return ["Events:", `  not shown: ${events.tag === "unknown" ? oneLine(events.why) : "there are none"}`];
  }
  const columns = listEventColumns({ withNamespace: false, withObject: true, nowMs });
  const rows = sortEvents(events.value);
  return rows.length === 0 ? ["Events:  <none>"] : ["Events:", ...indentLines(writeTable(columns, rows, { paint }))];
}
