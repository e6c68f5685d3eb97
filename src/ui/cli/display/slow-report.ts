/** The texts of `slow` and `advise`. */
import type { Slowdown } from "../../../api/monitoring-status.ts";
import type { Advice } from "../../../monitoring/core/slowdown/advice.ts";
import { listAdviceFields } from "../../core/advice-text.ts";
import {
  listMapRows,
  mapKeyOfVm,
  type MapRow,
  formatMapNodeName,
  formatMapNote,
  type ServiceMap,
} from "../../core/service-map.ts";
import { FIRST_PROBE, isProbed, type ServiceView } from "../../core/service-summary.ts";
import {
  listProbeProblems,
  listProbeViews,
  probeColumns,
  TONE_PAINTS,
  formatProbeLatency,
} from "../../core/service-tables.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import {
  listShareViews,
  listSlowdownFields,
  formatPastSlowdown,
  formatBreakdownTitle,
  type ShareView,
} from "../../core/slowdown-text.ts";
import { listProbeWarnings } from "../../../monitoring/core/slowdown/objective.ts";
import { formatAgeOf } from "../../../lib/age.ts";
import type { Palette } from "../../../lib/colors.ts";
import { type Column, oneLine, formatTable } from "../../../lib/table.ts";
import { indentLines, formatFieldLines } from "./field-lines.ts";

export type ReportStyle = { readonly paint: Palette; readonly nowMs: number; readonly withNamespace: boolean };

/** Puts an empty line before each part that has lines. */
const separate = (...parts: readonly (readonly string[])[]): readonly string[] =>
  parts.flatMap((lines) => (lines.length === 0 ? [] : ["", ...lines]));

const nameOf = (
  { namespace = "", name }: { readonly namespace?: string | undefined; readonly name: string },
  style: ReportStyle,
): string => (style.withNamespace ? `${namespace}/${name}` : name);

/** Prefixes the sentence with the guest's name, unless it already starts with it. */
function prefixWithVmName({ metadata }: ProtectedVmView, sentence: string, style: ReportStyle): string {
  const rest = sentence.startsWith(`${metadata.name} `) ? sentence.slice(metadata.name.length) : `: ${sentence}`;
  return style.paint.strong(nameOf(metadata, style)) + oneLine(rest);
}

/** Formats the notes below the service table: a sentence for each service that is not healthy, warnings, and the map. */
export function formatServiceNotes(
  services: readonly ServiceView[],
  map: ServiceMap,
  style: ReportStyle,
): readonly string[] {
  const sentences = services
    .filter(({ summary }) => summary.state !== "Met")
    .map(({ vm, summary }) => prefixWithVmName(vm, summary.sentence, style));
  const warnings = services.flatMap(({ vm }) =>
    listProbeWarnings(vm.spec?.monitoring, vm.status?.monitoring).map(({ probe, message }) =>
      prefixWithVmName(vm, `Probe ${probe}: warning: ${message}`, style),
    ),
  );
  return separate(sentences, warnings, formatMap("Service map:", listMapRows(map), style));
}

/** Formats the full report for one guest. */
export function formatServiceReport(
  { vm, summary }: ServiceView,
  map: ServiceMap,
  style: ReportStyle,
): readonly string[] {
  const { paint: palette, nowMs } = style;
  const dependencies = formatMap("Depends on:", listMapRows(map, mapKeyOfVm(vm)), style);
  if (!isProbed(vm)) {
    return [...formatFirstProbe(vm), ...separate(dependencies)];
  }
  const probes = listProbeViews(vm, nowMs);
  const { at, slowdown } = vm.status?.monitoring ?? {};
  return [
    `${palette[TONE_PAINTS[summary.tone]](`${summary.word}:`)} ${oneLine(summary.sentence)}`,
    ...separate(
      [
        ...formatTable(probeColumns, probes, { palette }),
        ...listProbeProblems(probes, summary.sentence).map(oneLine),
        ...(at === undefined ? [] : [palette.faint(`Measured ${formatAgeOf(at, nowMs)} ago.`)]),
      ],
      slowdown === undefined ? [] : formatSlowdown(slowdown, { vm, summary }, style),
      dependencies,
    ),
  ];
}

export const formatFirstProbe = ({ metadata: { name, namespace = "default" } }: ProtectedVmView): readonly string[] => [
  `${name} has no probes. ${FIRST_PROBE.message}`,
  "",
  ...indentLines(FIRST_PROBE.lines),
  "",
  `kubectl edit pvm ${name} -n ${namespace}`,
];

/** A remedy is offered only for a slowdown that is known to be ongoing. */
function formatSlowdown(
  slowdown: Slowdown,
  { summary }: ServiceView,
  { paint: palette, nowMs }: ReportStyle,
): readonly string[] {
  const { says: message, until, remedy } = slowdown;
  const details = [
    `${oneLine(formatBreakdownTitle(slowdown))}:`,
    ...indentLines(formatTable(shareColumns, listShareViews(slowdown), { palette, noHeaders: true })),
    ...formatFieldLines("", listSlowdownFields(slowdown)),
  ];
  if (until !== undefined) {
    return [`${formatPastSlowdown(slowdown, nowMs)}:`, ...indentLines([oneLine(message), ...details])];
  }
  const remedyLines =
    remedy === undefined || summary.state === "Stale"
      ? []
      : [`${palette.strong("What to do:")} ${oneLine(remedy.says)}`, ...formatCommand(remedy.command)];
  return [...(summary.sentence === message ? [] : [oneLine(message)]), ...details, ...separate(remedyLines)];
}

const formatCommand = (command: string | undefined): readonly string[] =>
  command === undefined ? [] : [`  ${oneLine(command)}`];

const BAR_WIDTH = 30;

const shareColumns: readonly Column<ShareView>[] = [
  { header: "", cell: ({ label: message }) => message },
  { header: "", cell: ({ ms }) => formatProbeLatency(ms).padStart(8) },
  {
    header: "",
    cell: ({ fraction, role }) => (role === "unexplained" ? "░" : "█").repeat(Math.ceil(fraction * BAR_WIDTH)),
    color: ({ role }) => (role === "cause" ? "bad" : undefined),
  },
  { header: "", cell: ({ subject }) => subject },
];

function formatMap(title: string, rows: readonly MapRow[], style: ReportStyle): readonly string[] {
  const formatBranch = ({ node, isLastByLevel }: MapRow): string => {
    const indents = isLastByLevel.slice(0, -1).map((isLast) => (isLast ? "   " : "│  "));
    const connector = isLastByLevel.at(-1) === true ? "└─ " : "├─ ";
    return isLastByLevel.length === 0
      ? nameOf(node, style)
      : `${indents.join("")}${connector}${formatMapNodeName(node)}`;
  };
  const columns: readonly Column<MapRow>[] = [
    { header: "", cell: formatBranch },
    { header: "", cell: ({ node, from }) => formatProbeLatency((from ?? node).latencyMs) },
    { header: "", cell: ({ node }) => node.summary.word, color: ({ node }) => TONE_PAINTS[node.summary.tone] },
    { header: "", cell: formatMapNote },
  ];
  return rows.length === 0
    ? []
    : [title, ...indentLines(formatTable(columns, rows, { palette: style.paint, noHeaders: true }))];
}

export function formatAdvice(vm: ProtectedVmView, advice: Advice, style: ReportStyle): readonly string[] {
  const fields = [
    ...listAdviceFields(advice),
    ["Command", advice.tag === "step" ? advice.step.command : undefined] as const,
  ];
  return [prefixWithVmName(vm, advice.says, style), ...formatFieldLines("  ", fields)];
}
