/** The tables of `slow`: of all services, and of the probes of one. */
import { probeKindOf, type ProbeSpec } from "../../api/monitoring.ts";
import type { ProbeStatus } from "../../api/monitoring-status.ts";
import type { Palette } from "../../lib/colors.ts";
import { round } from "../../lib/round.ts";
import type { Column } from "../../lib/table.ts";
import { type MapRow, formatMapNodeName, formatMapNote } from "./service-map.ts";
import type { Tone } from "./protection-summary.ts";
import {
  describeService,
  findOngoingSlowdown,
  findWorstProbe,
  hasStaleProbes,
  type ServiceSummary,
  type ServiceView,
} from "./service-summary.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { formatCauses } from "./slowdown-text.ts";

const NONE = "<none>";

export const TONE_PAINTS: Readonly<Record<Tone, keyof Palette>> = {
  down: "bad",
  unknown: "doubtful",
  needsAttention: "bad",
  pending: "doubtful",
  off: "faint",
  good: "good",
};

export const formatProbeLatency = (ms: number | undefined): string => (ms === undefined ? NONE : `${round(ms)} ms`);

const stateColumn: Column<{ readonly summary: ServiceSummary }> = {
  header: "STATE",
  cell: ({ summary }) => summary.word,
  color: ({ summary }) => TONE_PAINTS[summary.tone],
};

export function listServiceColumns(withNamespace: boolean): readonly Column<ServiceView>[] {
  const formatCause = ({ vm }: ServiceView): string => {
    const slowdown = findOngoingSlowdown(vm);
    return slowdown === undefined ? NONE : formatCauses(slowdown);
  };
  return [
    ...(withNamespace ? [{ header: "NAMESPACE", cell: ({ vm }: ServiceView) => vm.metadata.namespace ?? "" }] : []),
    { header: "NAME", cell: ({ vm }) => vm.metadata.name },
    stateColumn,
    { header: "PROBE", cell: ({ vm }) => findWorstProbe(vm)?.name ?? NONE },
    { header: "LATENCY", cell: ({ vm }) => formatProbeLatency(findWorstProbe(vm)?.latencyMs) },
    { header: "USUAL", cell: ({ vm }) => formatProbeLatency(findWorstProbe(vm)?.healthyMs) },
    { header: "CAUSE", cell: formatCause },
  ];
}

export type ProbeView = {
  readonly spec: ProbeSpec;
  readonly found: ProbeStatus | undefined;
  readonly summary: ServiceSummary;
};

/** Every probe of the spec, also one that the operator has not seen yet. */
export function listProbeViews(vm: ProtectedVmView, nowMs: number): readonly ProbeView[] {
  return (vm.spec?.monitoring?.probes ?? []).map((spec) => {
    const found = vm.status?.monitoring?.probes.find(({ name }) => name === spec.name);
    const state = hasStaleProbes(vm, nowMs) ? "Stale" : (found?.state ?? "Unknown");
    return { spec, found, summary: describeService(state, found?.trouble) };
  });
}

/** Lists the probes' problems that `summaryText` does not already mention, their warnings and their certificates. */
export const listProbeProblems = (probes: readonly ProbeView[], summaryText: string): readonly string[] =>
  probes.flatMap(({ spec, summary, found }) =>
    [...(summaryText.includes(summary.sentence) ? [] : [summary.sentence]), ...listProbeNotes(found)].map(
      (text) => `Probe ${spec.name}: ${text}`,
    ),
  );

function listProbeNotes({ warning, certificateExpiresAt }: Partial<ProbeStatus> = {}): readonly string[] {
  if (warning !== undefined) {
    return [`warning: ${warning}`];
  }
  return certificateExpiresAt === undefined ? [] : [`the certificate is valid until ${certificateExpiresAt}`];
}

export const probeColumns: readonly Column<ProbeView>[] = [
  { header: "PROBE", cell: ({ spec }) => spec.name },
  { header: "ASKS", cell: ({ spec }) => `${probeKindOf(spec)}/${spec.port}` },
  stateColumn,
  { header: "LATENCY", cell: ({ found }) => formatProbeLatency(found?.latencyMs) },
  { header: "USUAL", cell: ({ found }) => formatProbeLatency(found?.healthyMs) },
  {
    header: "OBJECTIVE",
    cell: ({ spec: { objective } }) =>
      objective === undefined ? NONE : `${objective.percent}% in ${objective.latencyMs} ms`,
  },
  {
    header: "MET",
    cell: ({ found }) => (found?.withinPercent === undefined ? NONE : `${round(found.withinPercent)}%`),
  },
  { header: "ROUND-TRIPS", cell: ({ found }) => found?.roundTripsCount?.toString() ?? NONE },
];

/** Columns for the edges of the service map. */
export const dependencyColumns: readonly Column<MapRow>[] = [
  { header: "MACHINE", cell: ({ node, from }) => `${node.namespace}/${from?.node.name ?? ""}` },
  { header: "DEPENDS-ON", cell: ({ node }) => formatMapNodeName(node) },
  { header: "STATE", cell: ({ node }) => node.summary.word, color: ({ node }) => TONE_PAINTS[node.summary.tone] },
  { header: "LATENCY", cell: ({ from }) => formatProbeLatency(from?.latencyMs) },
  { header: "NOTE", cell: (row) => (row.repeats === "above" ? "" : formatMapNote(row)) || NONE },
];

/** Machine-readable findings, without the daily usage. */
export function encodeService({ vm: { metadata, status }, summary }: ServiceView): unknown {
  const { at, probes = [], slowdown, dependencies } = status?.monitoring ?? {};
  const { state, sentence: says } = summary;
  return { namespace: metadata.namespace, protectedVm: metadata.name, state, says, at, probes, slowdown, dependencies };
}
