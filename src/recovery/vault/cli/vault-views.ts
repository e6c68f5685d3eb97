/** Output formatting for the vault's subcommands. Pure. */
import { writeAge } from "../../../lib/age.ts";
import { writeCell } from "../../../lib/csv.ts";
import { type Paint } from "../../../lib/colors.ts";
import { writeLocalTime } from "../../../lib/past-time.ts";
import { writeSize } from "../../../lib/size.ts";
import { type Column, oneLine, writeTable } from "../../../lib/table.ts";
import { describeKind } from "../../../replication/core/journal/recovery-order.ts";
import type { ControlResults, ListedRun, VaultGuestStatus, ReportRow, VerifiedGuest } from "./control-messages.ts";
import type { CopyManifest } from "../s3/copy-manifest.ts";
import type { TestEvent } from "../guests/guest-history.ts";

const describeTest = ({ at, result }: TestEvent, nowMs: number): string =>
  `${result.toLowerCase()} ${writeAge(nowMs - Date.parse(at))} ago`;

function describeRun({ run, start }: VaultGuestStatus): string {
  if (start === null) {
    return "at its source";
  }
  if (run !== null) {
    return run.isRunning ? "here" : `not running: ${run.problem ?? "it is being started"}`;
  }
  return start.run === null ? `elsewhere, started by ${start.by}` : "stopped here";
}

const seconds = (value: number): string => writeAge(value * 1_000);

const SKEW_TOLD_MS = 5_000;

const writeSkew = (aheadMs: number): string =>
  Math.abs(aheadMs) < SKEW_TOLD_MS
    ? ""
    : `, its clock is ${writeAge(Math.abs(aheadMs))} ${aheadMs > 0 ? "ahead" : "behind"}`;

const DAYS_TOLD_MAX = 365;

function writeTimeLeft(freeBytes: number, growthBytesPerDay: number): string {
  const days = Math.floor(freeBytes / growthBytesPerDay);
  return growthBytesPerDay > 0 && days <= DAYS_TOLD_MAX
    ? `, which is enough for ${days} days at the current growth rate`
    : "";
}

export function writeStatus(
  { guests, freeBytes, growthBytesPerDay, problems }: ControlResults["status"],
  nowMs: number,
  paint: Paint,
): readonly string[] {
  const columns: readonly Column<VaultGuestStatus>[] = [
    { head: "SITE", cell: ({ site }) => site },
    { head: "GUEST", cell: ({ guest, label = guest }) => label },
    {
      head: "NEWEST POINT",
      cell: ({ ageSeconds, pointsCount }) => (pointsCount === 0 ? "none yet" : `${seconds(ageSeconds)} ago`),
      paint: ({ freshness }) => (freshness === "Late" ? "bad" : freshness === "Fresh" ? "good" : undefined),
    },
    { head: "OBJECTIVE", cell: ({ objectiveSeconds }) => seconds(objectiveSeconds) },
    { head: "POINTS", cell: ({ pointsCount }) => String(pointsCount) },
    { head: "SIZE", cell: ({ usedBytes }) => writeSize(usedBytes) },
    {
      head: "SOURCE",
      cell: ({ isConnected, heardAt, sourceAheadMs, refusal }) => {
        const state = isConnected ? "connected" : `silent for ${writeAge(nowMs - Date.parse(heardAt))}`;
        return `${refusal === undefined ? state : "refused"}${writeSkew(sourceAheadMs)}`;
      },
    },
    {
      head: "LAST TEST",
      cell: ({ lastTest }) => (lastTest === null ? "never" : describeTest(lastTest, nowMs)),
      paint: ({ lastTest }) => (lastTest === null ? undefined : lastTest.result === "Passed" ? "good" : "bad"),
    },
    { head: "RUNS", cell: describeRun },
    ...(guests.some(({ copy }) => copy !== null) ? [copyColumn(nowMs)] : []),
  ];
  return [
    ...(guests.length === 0 ? ["no source site has sent a VM yet"] : writeTable(columns, guests, { paint })),
    ...["", `${writeSize(freeBytes)} free on the vault's disk${writeTimeLeft(freeBytes, growthBytesPerDay)}`],
    ...problems.map(oneLine),
    ...listCopyProblems(guests),
  ];
}

const copyColumn = (nowMs: number): Column<VaultGuestStatus> => ({
  head: "COPIED",
  cell: ({ copy }) => {
    const waiting = copy === null || copy.waitingBytes === 0 ? "" : `, ${writeSize(copy.waitingBytes)} pending`;
    return `${copy?.newest ? `${writeAge(nowMs - Date.parse(copy.newest.at))} ago` : "none yet"}${waiting}`;
  },
  paint: ({ copy }) => (copy === null ? undefined : copy.isLate || copy.problem !== null ? "bad" : "good"),
});

const listCopyProblems = (guests: readonly VaultGuestStatus[]): readonly string[] =>
  guests.flatMap(({ guest, copy }) =>
    copy === null || copy.problem === null ? [] : [oneLine(`points of ${guest} are not copied: ${copy.problem}`)],
  );

type PointRow = {
  readonly guest: string;
  readonly time: string;
  readonly point: ControlResults["points"][number]["points"][number];
};

const copiedColumn: Column<PointRow> = {
  head: "COPIED",
  cell: ({ point: { copiedAt } }) => (copiedAt === null ? "-" : writeLocalTime(copiedAt)),
};

export function writePoints(guests: ControlResults["points"], nowMs: number, paint: Paint): readonly string[] {
  const rows = guests.flatMap(({ guest, label = guest, points }) =>
    points.map((point) => ({ guest: label, point, time: writeLocalTime(point.at, points) })),
  );
  const columns: readonly Column<PointRow>[] = [
    { head: "GUEST", cell: ({ guest }) => guest },
    { head: "POINT", cell: ({ point }) => String(point.number) },
    { head: "AT", cell: ({ time }) => time },
    { head: "AGE", cell: ({ point }) => writeAge(nowMs - Date.parse(point.at)) },
    { head: "KIND", cell: ({ point }) => describeKind(point.kind, point.hasMemory) },
    { head: "GROUP", cell: ({ point }) => point.group?.name ?? "-" },
    { head: "RECEIVED", cell: ({ point }) => writeSize(point.bytes) },
    {
      head: "LOCKED UNTIL",
      cell: ({ point }) => (point.lockedUntil === undefined ? "-" : writeLocalTime(point.lockedUntil)),
    },
    ...(rows.some(({ point }) => point.copiedAt !== null) ? [copiedColumn] : []),
    {
      head: "TEST",
      cell: ({ point: { test, damage } }) => {
        const tested = test === undefined ? "-" : `${test.passed ? "passed" : "not passed"}: ${test.message}`;
        return damage === undefined ? tested : `damaged: ${damage.problem}`;
      },
      paint: ({ point: { test } }) => (test === undefined ? undefined : test.passed ? "good" : "bad"),
    },
  ];
  return rows.length === 0 ? ["there is no recovery point yet"] : writeTable(columns, rows, { paint });
}

export function writeRunTable(runs: readonly ListedRun[]): readonly string[] {
  const columns: readonly Column<ListedRun>[] = [
    { head: "SITE", cell: ({ site }) => site },
    { head: "GUEST", cell: ({ guest }) => guest },
    { head: "RUN", cell: ({ name }) => name },
    { head: "STATE", cell: ({ isCurrent }) => (isCurrent ? "current" : "earlier") },
    { head: "POINT", cell: ({ point }) => String(point) },
    { head: "LAST WRITE", cell: ({ writtenAt }) => writeLocalTime(writtenAt) },
    { head: "SIZE", cell: ({ usedBytes }) => writeSize(usedBytes) },
  ];
  return runs.length === 0 ? ["there are no runs"] : writeTable(columns, runs);
}

export function writeStartPlan({
  guest,
  point,
  pointAt,
  run,
  leftRun,
}: ControlResults["startPlan"]): readonly string[] {
  const base = `point ${point} of ${writeLocalTime(pointAt)}`;
  const start =
    run === undefined ? `${guest} starts from ${base}.` : `${guest} continues run ${run}, which began at ${base}.`;
  return leftRun === undefined
    ? [start]
    : [
        start,
        `It will not have the data that it wrote here in run ${leftRun}. That run stays available to start and export with --run.`,
      ];
}

type CopyRow = CopyManifest & { readonly pointsCount?: number };

const copyColumns = (nowMs: number, listed: readonly CopyRow[] = []): readonly Column<CopyRow>[] => [
  { head: "SITE", cell: ({ site }) => site },
  { head: "GUEST", cell: ({ guest }) => guest.name },
  { head: "POINT", cell: ({ number }) => String(number) },
  { head: "AT", cell: ({ at }) => writeLocalTime(at, listed) },
  { head: "AGE", cell: ({ at }) => writeAge(nowMs - Date.parse(at)) },
  { head: "LOCKED UNTIL", cell: ({ lockedUntil }) => writeLocalTime(lockedUntil) },
];

/** Formats a table with the newest copied point of each guest. */
export function writeCopiedGuests(rows: readonly CopyRow[], nowMs: number): readonly string[] {
  const columns = [
    ...copyColumns(nowMs),
    { head: "POINTS", cell: ({ pointsCount = 0 }: CopyRow) => String(pointsCount) },
  ];
  return rows.length === 0 ? ["the store has no copies of recovery points"] : writeTable(columns, rows);
}

export const writeCopiedPoints = (points: readonly CopyManifest[], nowMs: number): readonly string[] =>
  writeTable(
    [
      ...copyColumns(nowMs, points),
      { head: "KIND", cell: ({ kind }) => kind },
      {
        head: "DISKS",
        cell: ({ disks }) => disks.map(({ id, bytes }) => `${id} (${writeSize(bytes)})`).join(", "),
      },
    ],
    points,
  );

export function writeVerifiedPoints({ guest, readBytes, badPoints }: VerifiedGuest): string {
  const bad = badPoints.map(({ number, problem, copy }) => {
    const what = copy?.number === number ? "a copy of it" : `point ${copy?.number ?? 0}, which is the one before it`;
    const says =
      copy === null
        ? ""
        : `; the S3 store has ${what}: twinrun vault restore ${guest} --point ${copy.number} --to DIRECTORY`;
    return `\n  point ${number}: ${oneLine(problem + says)}`;
  });
  return `${oneLine(guest)}: ${writeSize(readBytes)} read, ${bad.length === 0 ? "all points are intact" : `damaged:${bad.join("")}`}`;
}

export const writeTest = ({ result, message, durationSeconds, evidence, pointAt }: TestEvent): readonly string[] => [
  `${result.toLowerCase()} after ${durationSeconds} s, from the point of ${writeLocalTime(pointAt)}: ${oneLine(message)}`,
  `the console's last lines and a screenshot are in ${oneLine(evidence)}`,
];

export function writeReportTable(rows: readonly ReportRow[], paint: Paint): readonly string[] {
  const count = (tests: readonly TestEvent[], result: TestEvent["result"]): number =>
    tests.filter((test) => test.result === result).length;
  const columns: readonly Column<ReportRow>[] = [
    { head: "SITE", cell: ({ site }) => site },
    { head: "GUEST", cell: ({ guest }) => guest },
    { head: "SINCE", cell: ({ from }) => from },
    { head: "OBJECTIVE", cell: ({ objectiveSeconds }) => seconds(objectiveSeconds) },
    { head: "WORST AGE", cell: ({ worstAgeSeconds }) => seconds(worstAgeSeconds) },
    { head: "OUTSIDE", cell: ({ outsideSeconds }) => seconds(outsideSeconds) },
    {
      head: "WITHIN",
      cell: ({ withinObjectivePercent: percent }) => (percent === null ? "unknown" : `${percent}%`),
    },
    { head: "NEWEST FROZEN", cell: ({ frozenPointAt: at }) => (at === null ? "-" : writeLocalTime(at)) },
    { head: "WATCHED", cell: ({ watchedPercent }) => `${watchedPercent}%` },
    {
      head: "TESTS",
      cell: ({ tests }) => `${tests.length} (${count(tests, "Passed")} passed, ${count(tests, "Failed")} failed)`,
    },
    { head: "STARTS", cell: ({ startsCount }) => String(startsCount) },
    { head: "MOVES", cell: ({ moves }) => String(moves.length) },
  ];
  return rows.length === 0 ? ["no source site has sent a VM yet"] : writeTable(columns, rows, { paint });
}

const leaveOut = (columnsCount: number): readonly string[] => Array.from({ length: columnsCount }, () => "");

/** RFC 4180: a line for each guest, and one for each of its tests and planned moves. */
export function writeReportCsv(rows: readonly ReportRow[]): string {
  const heads = [
    ...["record", "site", "guest", "since", "objective_seconds", "worst_age_seconds", "outside_seconds"],
    ...["within_objective_percent", "watched_percent", "starts"],
    ...["test_at", "test_point_at", "test_result", "test_duration_seconds", "test_message", "test_evidence"],
    "frozen_point_at",
    ...["move_at", "move_to", "move_by", "move_reason", "move_duration_seconds", "move_bytes"],
  ];
  const lines = rows.flatMap((row): readonly (readonly (string | number)[])[] => {
    const name = [row.site, row.guest, row.from, row.objectiveSeconds];
    const figures = [row.worstAgeSeconds, row.outsideSeconds, row.withinObjectivePercent ?? "", row.watchedPercent];
    return [
      ["guest", ...name, ...figures, row.startsCount, ...leaveOut(6), row.frozenPointAt ?? "", ...leaveOut(6)],
      ...row.tests.map((test) => [
        ...["test", ...name, ...leaveOut(5)],
        ...[test.at, test.pointAt, test.result, test.durationSeconds, test.message, test.evidence],
        ...leaveOut(7),
      ]),
      ...row.moves.map(({ tag, at, by, reason, durationSeconds, bytes }) => [
        ...["move", ...name, ...leaveOut(12)],
        ...[at, tag === "moved" ? "vault" : row.site, by, reason, durationSeconds, bytes],
      ]),
    ];
  });
  return [heads, ...lines].map((cells) => `${cells.map((cell) => writeCell(cell)).join(",")}\r\n`).join("");
}
