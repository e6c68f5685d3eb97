/** The texts of `slow` and `advise`. */
import { type Slowdown } from "../../../api/monitoring-status.ts";
import { type Advice } from "../../../monitoring/core/slowdown/advice.ts";
import { listAdviceFields } from "../../core/advice-text.ts";
import {
  listMapRows,
  mapKeyOfVm,
  type MapRow,
  nameMapNode,
  sayMapNote,
  type ServiceMap,
} from "../../core/service-map.ts";
import { FIRST_PROBE, isProbed, type ShownService } from "../../core/service-summary.ts";
import {
  listProbeTroubles,
  listShownProbes,
  probeColumns,
  TONE_PAINTS,
  writeLatency,
} from "../../core/service-tables.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import {
  listShownShares,
  listSlowdownFields,
  sayPastSlowdown,
  sayShared,
  type ShownShare,
} from "../../core/slowdown-text.ts";
import { writeAgeOf } from "../../../lib/age.ts";
import { type Paint } from "../../../lib/colors.ts";
import { type Column, oneLine, writeTable } from "../../../lib/table.ts";
import { indentLines, writeFields } from "./field-lines.ts";

export type ReportStyle = { readonly paint: Paint; readonly nowMs: number; readonly withNamespace: boolean };

/** Puts an empty line before each part that has lines. */
const separate = (...parts: readonly (readonly string[])[]): readonly string[] =>
  parts.flatMap((lines) => (lines.length === 0 ? [] : ["", ...lines]));

const nameOf = (
  { namespace = "", name }: { readonly namespace?: string | undefined; readonly name: string },
  style: ReportStyle,
): string => (style.withNamespace ? `${namespace}/${name}` : name);

/** Prefixes the sentence with the guest's name, unless it already starts with it. */
function writeAbout({ metadata }: ShownVm, sentence: string, style: ReportStyle): string {
  const rest = sentence.startsWith(`${metadata.name} `) ? sentence.slice(metadata.name.length) : `: ${sentence}`;
  return style.paint.strong(nameOf(metadata, style)) + oneLine(rest);
}

/** Formats the notes below the service table: a sentence for each service that is not healthy, and the map. */
export function writeServiceNotes(
  services: readonly ShownService[],
  map: ServiceMap,
  style: ReportStyle,
): readonly string[] {
  const sentences = services
    .filter(({ summary }) => summary.state !== "Met")
    .map(({ vm, summary }) => writeAbout(vm, summary.sentence, style));
  return separate(sentences, writeMap("Service map:", listMapRows(map), style));
}

/** Formats the full report for one guest. */
export function writeServiceReport(
  { vm, summary }: ShownService,
  map: ServiceMap,
  style: ReportStyle,
): readonly string[] {
  const { paint, nowMs } = style;
  const dependencies = writeMap("Depends on:", listMapRows(map, mapKeyOfVm(vm)), style);
  if (!isProbed(vm)) {
    return [...writeFirstProbe(vm), ...separate(dependencies)];
  }
  const probes = listShownProbes(vm, nowMs);
  const { at, slowdown } = vm.status?.monitoring ?? {};
  return [
    `${paint[TONE_PAINTS[summary.tone]](`${summary.word}:`)} ${oneLine(summary.sentence)}`,
    ...separate(
      [
        ...writeTable(probeColumns, probes, { paint }),
        ...listProbeTroubles(probes, summary.sentence).map(oneLine),
        ...(at === undefined ? [] : [paint.faint(`Measured ${writeAgeOf(at, nowMs)} ago.`)]),
      ],
      slowdown === undefined ? [] : writeSlowdown(slowdown, { vm, summary }, style),
      dependencies,
    ),
  ];
}

export const writeFirstProbe = ({ metadata: { name, namespace = "default" } }: ShownVm): readonly string[] => [
  `${name} has no probes. ${FIRST_PROBE.says}`,
  "",
  ...indentLines(FIRST_PROBE.lines),
  "",
  `kubectl edit pvm ${name} -n ${namespace}`,
];

/** A remedy is offered only for a slowdown that is known to be ongoing. */
function writeSlowdown(
  slowdown: Slowdown,
  { summary }: ShownService,
  { paint, nowMs }: ReportStyle,
): readonly string[] {
  const { says, until, remedy } = slowdown;
  const details = [
    `${oneLine(sayShared(slowdown))}:`,
    ...indentLines(writeTable(shareColumns, listShownShares(slowdown), { paint, headless: true })),
    ...writeFields("", listSlowdownFields(slowdown)),
  ];
  if (until !== undefined) {
    return [`${sayPastSlowdown(slowdown, nowMs)}:`, ...indentLines([oneLine(says), ...details])];
  }
  const toDo =
    remedy === undefined || summary.state === "Stale"
      ? []
      : [`${paint.strong("What to do:")} ${oneLine(remedy.says)}`, ...writeCommand(remedy.command)];
  return [...(summary.sentence === says ? [] : [oneLine(says)]), ...details, ...separate(toDo)];
}

const writeCommand = (command: string | undefined): readonly string[] =>
  command === undefined ? [] : [`  ${oneLine(command)}`];

const BAR_WIDTH = 30;

const shareColumns: readonly Column<ShownShare>[] = [
  { head: "", cell: ({ says }) => says },
  { head: "", cell: ({ ms }) => writeLatency(ms).padStart(8) },
  {
    head: "",
    cell: ({ part, role }) => (role === "unexplained" ? "░" : "█").repeat(Math.ceil(part * BAR_WIDTH)),
    paint: ({ role }) => (role === "cause" ? "bad" : undefined),
  },
  { head: "", cell: ({ subject }) => subject },
];

function writeMap(title: string, rows: readonly MapRow[], style: ReportStyle): readonly string[] {
  const writeBranch = ({ node, lasts }: MapRow): string => {
    const trunks = lasts.slice(0, -1).map((isLast) => (isLast ? "   " : "│  "));
    const twig = lasts.at(-1) === true ? "└─ " : "├─ ";
    return lasts.length === 0 ? nameOf(node, style) : `${trunks.join("")}${twig}${nameMapNode(node)}`;
  };
  const columns: readonly Column<MapRow>[] = [
    { head: "", cell: writeBranch },
    { head: "", cell: ({ node, from }) => writeLatency((from ?? node).latencyMs) },
    { head: "", cell: ({ node }) => node.summary.word, paint: ({ node }) => TONE_PAINTS[node.summary.tone] },
    { head: "", cell: sayMapNote },
  ];
  return rows.length === 0
    ? []
    : [title, ...indentLines(writeTable(columns, rows, { paint: style.paint, headless: true }))];
}

export function writeAdvice(vm: ShownVm, advice: Advice, style: ReportStyle): readonly string[] {
  const fields = [
    ...listAdviceFields(advice),
    ["Command", advice.tag === "step" ? advice.step.command : undefined] as const,
  ];
  return [writeAbout(vm, advice.says, style), ...writeFields("  ", fields)];
}
