/** The tables of `slow`: of all services, and of the probes of one. */
import { probeKindOf, type ProbeSpec } from "../../api/monitoring.ts";
import { type ProbeStatus } from "../../api/monitoring-status.ts";
import { type Paint } from "../../lib/colors.ts";
import { round } from "../../lib/round.ts";
import { type Column } from "../../lib/table.ts";
import { type MapRow, nameMapNode, sayMapNote } from "./service-map.ts";
import { type Tone } from "./protection-summary.ts";
import {
  describeService,
  findLastingSlowdown,
  findWorstProbe,
  hasStaleProbes,
  type ServiceSummary,
  type ShownService,
} from "./service-summary.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { sayCauses } from "./slowdown-text.ts";

const NONE = "<none>";

export const TONE_PAINTS: Readonly<Record<Tone, keyof Paint>> = {
  down: "bad",
  unknown: "doubtful",
  needsYou: "bad",
  mending: "doubtful",
  off: "faint",
  good: "good",
};

export const writeLatency = (ms: number | undefined): string => (ms === undefined ? NONE : `${round(ms)} ms`);

const stateColumn: Column<{ readonly summary: ServiceSummary }> = {
  head: "STATE",
  cell: ({ summary }) => summary.word,
  paint: ({ summary }) => TONE_PAINTS[summary.tone],
};

export function listServiceColumns(withNamespace: boolean): readonly Column<ShownService>[] {
  const writeCause = ({ vm }: ShownService): string => {
    const slowdown = findLastingSlowdown(vm);
    return slowdown === undefined ? NONE : sayCauses(slowdown);
  };
  return [
    ...(withNamespace ? [{ head: "NAMESPACE", cell: ({ vm }: ShownService) => vm.metadata.namespace ?? "" }] : []),
    { head: "NAME", cell: ({ vm }) => vm.metadata.name },
    stateColumn,
    { head: "PROBE", cell: ({ vm }) => findWorstProbe(vm)?.name ?? NONE },
    { head: "LATENCY", cell: ({ vm }) => writeLatency(findWorstProbe(vm)?.latencyMs) },
    { head: "USUAL", cell: ({ vm }) => writeLatency(findWorstProbe(vm)?.healthyMs) },
    { head: "CAUSE", cell: writeCause },
  ];
}

export type ShownProbe = {
  readonly spec: ProbeSpec;
  readonly found: ProbeStatus | undefined;
  readonly summary: ServiceSummary;
};

/** Every probe of the spec, also one that the operator has not seen yet. */
export function listShownProbes(vm: ShownVm, nowMs: number): readonly ShownProbe[] {
  return (vm.spec?.monitoring?.probes ?? []).map((spec) => {
    const found = vm.status?.monitoring?.probes.find(({ name }) => name === spec.name);
    const state = hasStaleProbes(vm, nowMs) ? "Stale" : (found?.state ?? "Unknown");
    return { spec, found, summary: describeService(state, found?.trouble) };
  });
}

/** Lists the probes' problems that `said` does not already mention. */
export const listProbeTroubles = (probes: readonly ShownProbe[], said: string): readonly string[] =>
  probes
    .filter(({ summary }) => !said.includes(summary.sentence))
    .map(({ spec, summary }) => `Probe ${spec.name}: ${summary.sentence}`);

export const probeColumns: readonly Column<ShownProbe>[] = [
  { head: "PROBE", cell: ({ spec }) => spec.name },
  { head: "ASKS", cell: ({ spec }) => `${probeKindOf(spec)}/${spec.port}` },
  stateColumn,
  { head: "LATENCY", cell: ({ found }) => writeLatency(found?.latencyMs) },
  { head: "USUAL", cell: ({ found }) => writeLatency(found?.healthyMs) },
  {
    head: "OBJECTIVE",
    cell: ({ spec: { objective } }) =>
      objective === undefined ? NONE : `${objective.percent}% in ${objective.latencyMs} ms`,
  },
  { head: "MET", cell: ({ found }) => (found?.withinPercent === undefined ? NONE : `${round(found.withinPercent)}%`) },
  { head: "ROUND-TRIPS", cell: ({ found }) => found?.roundTripsCount?.toString() ?? NONE },
];

/** For the rows of the service map that are edges. */
export const dependencyColumns: readonly Column<MapRow>[] = [
  { head: "MACHINE", cell: ({ node, from }) => `${node.namespace}/${from?.node.name ?? ""}` },
  { head: "DEPENDS-ON", cell: ({ node }) => nameMapNode(node) },
  { head: "STATE", cell: ({ node }) => node.summary.word, paint: ({ node }) => TONE_PAINTS[node.summary.tone] },
  { head: "LATENCY", cell: ({ from }) => writeLatency(from?.latencyMs) },
  { head: "NOTE", cell: (row) => (row.repeats === "above" ? "" : sayMapNote(row)) || NONE },
];

/** Machine-readable findings, without the daily usage. */
export function encodeService({ vm: { metadata, status }, summary }: ShownService): unknown {
  const { at, probes = [], slowdown, dependencies } = status?.monitoring ?? {};
  const { state, sentence: says } = summary;
  return { namespace: metadata.namespace, protectedVm: metadata.name, state, says, at, probes, slowdown, dependencies };
}
