/** Output of `recovery points` and `recovery report`, as tables and in machine-readable form. */
import type { ListedPoint } from "../../api/recovery-schemas.ts";
import { computeCompliancePercent, type RpoSummary, summarizeRpo } from "../../recovery/core/plan/rpo-history.ts";
import type { CsvRow } from "../../lib/csv.ts";
import { formatAge, formatAgeOf } from "../../lib/age.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { Column } from "../../lib/table.ts";
import { formatPointKind } from "../../replication/core/journal/recovery-spec.ts";
import { formatRecoveryPoint } from "./recovery-text.ts";
import { formatSize } from "../../lib/size.ts";
import { isDamageMarker } from "../../recovery/core/wire/damage-marker.ts";

type Test = ListedPoint["test"];

function formatTest(test: Test, nowMs: number): string {
  const failure = isDamageMarker(test) ? "DAMAGED, found" : "FAILED";
  return test === undefined ? "<none>" : `${test.passed ? "passed" : failure} ${formatAgeOf(test.at, nowMs)} ago`;
}

export const listPointColumns = (nowMs: number): readonly Column<ListedPoint>[] => [
  { header: "POINT", cell: ({ number }) => String(number) },
  { header: "TIME", cell: ({ at }) => at },
  { header: "AGE", cell: ({ at }) => formatAgeOf(at, nowMs) },
  { header: "KIND", cell: ({ kind, memory }) => formatPointKind(kind, memory) },
  { header: "GROUP", cell: ({ group }) => group ?? "<none>" },
  { header: "SENT", cell: ({ bytes }) => formatSize(bytes) },
  { header: "LOCKED UNTIL", cell: ({ lockedUntil }) => lockedUntil ?? "<none>" },
  {
    header: "TEST",
    cell: ({ test }) => formatTest(test, nowMs),
    color: ({ test }) => (test === undefined ? undefined : test.passed ? "good" : "bad"),
  },
];

/** Flat, so that it also works as a CSV row. */
export const encodePoint = ({ number, at, kind, group, bytes, memory, lockedUntil, test }: ListedPoint): CsvRow => ({
  number,
  at,
  kind,
  bytes,
  lockedUntil,
  testedAt: test?.at,
  testPassed: test?.passed,
  testMessage: test?.message,
  group,
  memory,
});

export type RpoReportRow = {
  readonly vm: ProtectedVmView;
  /** Undefined while the guest never had a point. */
  readonly summary: RpoSummary | undefined;
  /** Time of the latest application-consistent point. */
  readonly frozenPoint: string | undefined;
  /** The latest test of any point that the vault has reported. */
  readonly test: Test;
};

/** If `sinceMs` is not given, the summary covers the whole known history. */
export const summarizeVms = (
  vms: readonly ProtectedVmView[],
  { nowMs, sinceMs = Infinity }: { readonly nowMs: number; readonly sinceMs?: number | undefined },
): readonly RpoReportRow[] =>
  vms.map((vm) => {
    const recovery = vm.status?.disasterRecovery;
    const { points = [], lastTest } = recovery ?? {};
    const tests = [lastTest, ...points.map(({ test }) => test)].flatMap((test) => test ?? []);
    return {
      vm,
      frozenPoint: points.find(({ kind }) => kind === "Application")?.at,
      summary: recovery && summarizeRpo(recovery, { fromMs: nowMs - sinceMs, nowMs }),
      test: tests.toSorted((one, other) => Date.parse(other.at) - Date.parse(one.at))[0],
    };
  });

const percentOf = ({ summary }: RpoReportRow): number | undefined => summary && computeCompliancePercent([summary]);

export function listReportColumns({
  withNamespace,
  nowMs,
}: {
  readonly withNamespace: boolean;
  readonly nowMs: number;
}): readonly Column<RpoReportRow>[] {
  const known = (header: string, cell: (summary: RpoSummary) => string): Column<RpoReportRow> => ({
    header,
    cell: ({ summary }) => (summary === undefined ? "<none>" : cell(summary)),
  });
  return [
    ...(withNamespace ? [{ header: "NAMESPACE", cell: ({ vm }: RpoReportRow) => vm.metadata.namespace ?? "" }] : []),
    { header: "NAME", cell: ({ vm }) => vm.metadata.name },
    { header: "POLICY", cell: ({ vm }) => vm.spec?.disasterRecovery?.policyRef.name ?? "<none>" },
    { header: "OBJECTIVE", cell: ({ vm }) => formatRpo(vm) },
    { header: "NEWEST POINT", cell: ({ vm }) => formatRecoveryPoint(vm, nowMs) },
    {
      header: "NEWEST FROZEN",
      cell: ({ frozenPoint }) => (frozenPoint === undefined ? "<none>" : formatAgeOf(frozenPoint, nowMs)),
    },
    known("KNOWN FOR", ({ sinceMs }) => formatAge(nowMs - sinceMs)),
    { header: "WITHIN", cell: (row) => (percentOf(row) === undefined ? "<none>" : `${percentOf(row) ?? ""}%`) },
    known("MISSED", ({ missedCount, missedMs }) =>
      missedCount === 0 ? "never" : `${missedCount === 1 ? "once" : `${missedCount} times`}, ${formatAge(missedMs)}`,
    ),
    known("WORST AGE", ({ worstAgeSeconds }) =>
      worstAgeSeconds === undefined ? "<none>" : formatAge(1_000 * worstAgeSeconds),
    ),
    known("NOT KNOWN", ({ unknownMs }) => formatAge(unknownMs)),
    { header: "LAST TEST", cell: ({ test }) => formatTest(test, nowMs) },
  ];
}

function formatRpo({ status }: ProtectedVmView): string {
  const seconds = status?.disasterRecovery?.objectiveSeconds;
  return seconds === undefined ? "<none>" : formatAge(1_000 * seconds);
}

export function encodeRpoReportRow(row: RpoReportRow): CsvRow {
  const { vm, frozenPoint, summary, test } = row;
  const { newestPoint, objectiveSeconds } = vm.status?.disasterRecovery ?? {};
  return {
    namespace: vm.metadata.namespace,
    protectedVm: vm.metadata.name,
    policy: vm.spec?.disasterRecovery?.policyRef.name,
    objectiveSeconds,
    newestPoint,
    ...encodeSummary(summary),
    testedAt: test?.at,
    testPassed: test?.passed,
    newestFrozenPoint: frozenPoint,
  };
}

/** With all fields, also if nothing is known: the first row names the columns. */
function encodeSummary(summary: RpoSummary | undefined): CsvRow {
  const measure = (read: (known: RpoSummary) => string | number | undefined): string | number | undefined =>
    summary && read(summary);
  return {
    knownSince: measure(({ sinceMs }) => new Date(sinceMs).toISOString()),
    withinPercent: measure((known) => computeCompliancePercent([known])),
    missedCount: measure(({ missedCount }) => missedCount),
    missedSeconds: measure(({ missedMs }) => Math.round(missedMs / 1_000)),
    worstAgeSeconds: measure(({ worstAgeSeconds }) => worstAgeSeconds),
    notKnownSeconds: measure(({ unknownMs }) => Math.round(unknownMs / 1_000)),
  };
}
