/** Output of `recovery points` and `recovery report`, as tables and in machine-readable form. */
import { type ListedPoint } from "../../api/recovery-schemas.ts";
import {
  findWithinPercent,
  type ObjectiveSummary,
  summarizeObjective,
} from "../../recovery/core/plan/objective-record.ts";
import { type CsvRow } from "../../lib/csv.ts";
import { writeAge, writeAgeOf } from "../../lib/age.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { type Column } from "../../lib/table.ts";
import { describeKind } from "../../replication/core/journal/recovery-order.ts";
import { writeRecoveryPoint } from "./recovery-text.ts";
import { writeSize } from "../../lib/size.ts";
import { isDamageNotice } from "../../recovery/core/wire/damage-notice.ts";

type Test = ListedPoint["test"];

function writeTest(test: Test, nowMs: number): string {
  const failure = isDamageNotice(test) ? "DAMAGED, found" : "FAILED";
  return test === undefined ? "<none>" : `${test.passed ? "passed" : failure} ${writeAgeOf(test.at, nowMs)} ago`;
}

export const listPointColumns = (nowMs: number): readonly Column<ListedPoint>[] => [
  { head: "POINT", cell: ({ number }) => String(number) },
  { head: "TIME", cell: ({ at }) => at },
  { head: "AGE", cell: ({ at }) => writeAgeOf(at, nowMs) },
  { head: "KIND", cell: ({ kind, memory }) => describeKind(kind, memory) },
  { head: "GROUP", cell: ({ group }) => group ?? "<none>" },
  { head: "SENT", cell: ({ bytes }) => writeSize(bytes) },
  { head: "LOCKED UNTIL", cell: ({ lockedUntil }) => lockedUntil ?? "<none>" },
  {
    head: "TEST",
    cell: ({ test }) => writeTest(test, nowMs),
    paint: ({ test }) => (test === undefined ? undefined : test.passed ? "good" : "bad"),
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

export type LatenessRow = {
  readonly vm: ShownVm;
  /** Undefined while the guest never had a point. */
  readonly summary: ObjectiveSummary | undefined;
  /** Time of the latest application-consistent point. */
  readonly frozenPoint: string | undefined;
  /** The latest test of any point that the vault has reported. */
  readonly test: Test;
};

/** If `sinceMs` is not given, the summary covers the whole known history. */
export const summarizeVms = (
  vms: readonly ShownVm[],
  { nowMs, sinceMs = Infinity }: { readonly nowMs: number; readonly sinceMs?: number | undefined },
): readonly LatenessRow[] =>
  vms.map((vm) => {
    const recovery = vm.status?.disasterRecovery;
    const { points = [], lastTest } = recovery ?? {};
    const tests = [lastTest, ...points.map(({ test }) => test)].flatMap((test) => test ?? []);
    return {
      vm,
      frozenPoint: points.find(({ kind }) => kind === "Application")?.at,
      summary: recovery && summarizeObjective(recovery, { fromMs: nowMs - sinceMs, nowMs }),
      test: tests.toSorted((one, other) => Date.parse(other.at) - Date.parse(one.at))[0],
    };
  });

const percentOf = ({ summary }: LatenessRow): number | undefined => summary && findWithinPercent([summary]);

export function listReportColumns({
  withNamespace,
  nowMs,
}: {
  readonly withNamespace: boolean;
  readonly nowMs: number;
}): readonly Column<LatenessRow>[] {
  const known = (head: string, cell: (summary: ObjectiveSummary) => string): Column<LatenessRow> => ({
    head,
    cell: ({ summary }) => (summary === undefined ? "<none>" : cell(summary)),
  });
  return [
    ...(withNamespace ? [{ head: "NAMESPACE", cell: ({ vm }: LatenessRow) => vm.metadata.namespace ?? "" }] : []),
    { head: "NAME", cell: ({ vm }) => vm.metadata.name },
    { head: "POLICY", cell: ({ vm }) => vm.spec?.disasterRecovery?.policyRef.name ?? "<none>" },
    { head: "OBJECTIVE", cell: ({ vm }) => writeObjective(vm) },
    { head: "NEWEST POINT", cell: ({ vm }) => writeRecoveryPoint(vm, nowMs) },
    {
      head: "NEWEST FROZEN",
      cell: ({ frozenPoint }) => (frozenPoint === undefined ? "<none>" : writeAgeOf(frozenPoint, nowMs)),
    },
    known("KNOWN FOR", ({ sinceMs }) => writeAge(nowMs - sinceMs)),
    { head: "WITHIN", cell: (row) => (percentOf(row) === undefined ? "<none>" : `${percentOf(row) ?? ""}%`) },
    known("MISSED", ({ missedCount, missedMs }) =>
      missedCount === 0 ? "never" : `${missedCount === 1 ? "once" : `${missedCount} times`}, ${writeAge(missedMs)}`,
    ),
    known("WORST AGE", ({ worstAgeSeconds }) =>
      worstAgeSeconds === undefined ? "<none>" : writeAge(1_000 * worstAgeSeconds),
    ),
    known("NOT KNOWN", ({ unknownMs }) => writeAge(unknownMs)),
    { head: "LAST TEST", cell: ({ test }) => writeTest(test, nowMs) },
  ];
}

function writeObjective({ status }: ShownVm): string {
  const seconds = status?.disasterRecovery?.objectiveSeconds;
  return seconds === undefined ? "<none>" : writeAge(1_000 * seconds);
}

export function encodeLatenessRow(row: LatenessRow): CsvRow {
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
function encodeSummary(summary: ObjectiveSummary | undefined): CsvRow {
  const measure = (read: (known: ObjectiveSummary) => string | number | undefined): string | number | undefined =>
    summary && read(summary);
  return {
    knownSince: measure(({ sinceMs }) => new Date(sinceMs).toISOString()),
    withinPercent: measure((known) => findWithinPercent([known])),
    missedCount: measure(({ missedCount }) => missedCount),
    missedSeconds: measure(({ missedMs }) => Math.round(missedMs / 1_000)),
    worstAgeSeconds: measure(({ worstAgeSeconds }) => worstAgeSeconds),
    notKnownSeconds: measure(({ unknownMs }) => Math.round(unknownMs / 1_000)),
  };
}
