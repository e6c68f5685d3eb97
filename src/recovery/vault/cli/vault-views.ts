/** Output formatting for the vault's subcommands. Pure. */
import { formatAge } from "../../../lib/age.ts";
import { formatCsvCell } from "../../../lib/csv.ts";
import type { Palette } from "../../../lib/colors.ts";
import { formatLocalTime } from "../../../lib/past-time.ts";
import { formatSize } from "../../../lib/size.ts";
import { type Column, oneLine, formatTable } from "../../../lib/table.ts";
import { formatPointKind } from "../../../replication/core/journal/recovery-spec.ts";
import type { ControlResults, ListedRun, VaultGuestStatus, ReportRow, VerifiedGuest } from "./control-messages.ts";
import type { CopyManifest } from "../s3/copy-manifest.ts";
import type { TestEvent } from "../guests/guest-history.ts";

const formatLastTest = ({ at, result }: TestEvent, nowMs: number): string =>
  `${result.toLowerCase()} ${formatAge(nowMs - Date.parse(at))} ago`;

function formatRunState({ run, start, isUnconfirmed }: VaultGuestStatus): string {
  if (start === null) {
    return "at its source";
  }
  if (isUnconfirmed === true) {
    return "unconfirmed";
  }
  if (run !== null) {
    return run.isRunning ? "here" : `not running: ${run.problem ?? "it is being started"}`;
  }
  return start.run === null ? `elsewhere, started by ${start.by}` : "stopped here";
}

const seconds = (value: number): string => formatAge(value * 1_000);

const REPORTED_SKEW_MS_MIN = 5_000;

const formatSkew = (aheadMs: number): string =>
  Math.abs(aheadMs) < REPORTED_SKEW_MS_MIN
    ? ""
    : `, its clock is ${formatAge(Math.abs(aheadMs))} ${aheadMs > 0 ? "ahead" : "behind"}`;

const FORECAST_DAYS_MAX = 365;

function formatTimeLeft(freeBytes: number, growthBytesPerDay: number): string {
  const days = Math.floor(freeBytes / growthBytesPerDay);
  return growthBytesPerDay > 0 && days <= FORECAST_DAYS_MAX
    ? `, which is enough for ${days} days at the current growth rate`
    : "";
}

export function formatVaultStatus(
  { guests, freeBytes, growthBytesPerDay, problems, advice }: Omit<ControlResults["status"], "memory">,
  nowMs: number,
  palette: Palette,
): readonly string[] {
  const columns: readonly Column<VaultGuestStatus>[] = [
    { header: "SITE", cell: ({ site }) => site },
    { header: "GUEST", cell: ({ guest, label = guest }) => label },
    {
      header: "NEWEST POINT",
      cell: ({ ageSeconds, pointsCount }) => (pointsCount === 0 ? "none yet" : `${seconds(ageSeconds)} ago`),
      color: ({ freshness }) => (freshness === "Late" ? "bad" : freshness === "Fresh" ? "good" : undefined),
    },
    { header: "OBJECTIVE", cell: ({ objectiveSeconds }) => seconds(objectiveSeconds) },
    { header: "POINTS", cell: ({ pointsCount }) => String(pointsCount) },
    { header: "SIZE", cell: ({ usedBytes }) => formatSize(usedBytes) },
    {
      header: "SOURCE",
      cell: ({ isConnected, heardAt: lastSeenAt, sourceAheadMs, refusal }) => {
        const state = isConnected ? "connected" : `silent for ${formatAge(nowMs - Date.parse(lastSeenAt))}`;
        return `${refusal === undefined ? state : "refused"}${formatSkew(sourceAheadMs)}`;
      },
    },
    {
      header: "LAST TEST",
      cell: ({ lastTest }) => (lastTest === null ? "never" : formatLastTest(lastTest, nowMs)),
      color: ({ lastTest }) => (lastTest === null ? undefined : lastTest.result === "Passed" ? "good" : "bad"),
    },
    { header: "RUNS", cell: formatRunState },
    ...(guests.some(({ copy }) => copy !== null) ? [copyColumn(nowMs)] : []),
  ];
  return [
    ...(guests.length === 0 ? ["no source site has sent a VM yet"] : formatTable(columns, guests, { palette })),
    ...["", `${formatSize(freeBytes)} free on the vault's disk${formatTimeLeft(freeBytes, growthBytesPerDay)}`],
    ...problems.map(oneLine),
    ...advice.map(oneLine),
    ...listCopyProblems(guests),
  ];
}

const copyColumn = (nowMs: number): Column<VaultGuestStatus> => ({
  header: "COPIED",
  cell: ({ copy }) => {
    const waiting = copy === null || copy.waitingBytes === 0 ? "" : `, ${formatSize(copy.waitingBytes)} pending`;
    return `${copy?.newest ? `${formatAge(nowMs - Date.parse(copy.newest.at))} ago` : "none yet"}${waiting}`;
  },
  color: ({ copy }) => (copy === null ? undefined : copy.isLate || copy.problem !== null ? "bad" : "good"),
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

const snapshotColumn: Column<PointRow> = { header: "SNAPSHOT", cell: ({ point }) => point.snapshot ?? "-" };

const copiedColumn: Column<PointRow> = {
  header: "COPIED",
  cell: ({ point: { copiedAt } }) => (copiedAt === null ? "-" : formatLocalTime(copiedAt)),
};

export function formatVaultPoints(
  guests: ControlResults["points"],
  nowMs: number,
  palette: Palette,
): readonly string[] {
  const rows = guests.flatMap(({ guest, label = guest, points }) =>
    points.map((point) => ({ guest: label, point, time: formatLocalTime(point.at, points) })),
  );
  const columns: readonly Column<PointRow>[] = [
    { header: "GUEST", cell: ({ guest }) => guest },
    { header: "POINT", cell: ({ point }) => String(point.number) },
    { header: "AT", cell: ({ time }) => time },
    { header: "AGE", cell: ({ point }) => formatAge(nowMs - Date.parse(point.at)) },
    { header: "KIND", cell: ({ point }) => formatPointKind(point.kind, point.hasMemory) },
    { header: "GROUP", cell: ({ point }) => point.group?.name ?? "-" },
    { header: "RECEIVED", cell: ({ point }) => formatSize(point.bytes) },
    {
      header: "LOCKED UNTIL",
      cell: ({ point }) => (point.lockedUntil === undefined ? "-" : formatLocalTime(point.lockedUntil)),
    },
    ...(rows.some(({ point }) => point.copiedAt !== null) ? [copiedColumn] : []),
    {
      header: "TEST",
      cell: ({ point: { test, damage } }) => {
        const tested = test === undefined ? "-" : `${test.passed ? "passed" : "not passed"}: ${test.message}`;
        return damage === undefined ? tested : `damaged: ${damage.problem}`;
      },
      color: ({ point: { test } }) => (test === undefined ? undefined : test.passed ? "good" : "bad"),
    },
    ...(rows.some(({ point }) => point.snapshot !== undefined) ? [snapshotColumn] : []),
  ];
  return rows.length === 0 ? ["there is no recovery point yet"] : formatTable(columns, rows, { palette });
}

export function formatRunTable(runs: readonly ListedRun[]): readonly string[] {
  const columns: readonly Column<ListedRun>[] = [
    { header: "SITE", cell: ({ site }) => site },
    { header: "GUEST", cell: ({ guest }) => guest },
    { header: "RUN", cell: ({ name }) => name },
    { header: "STATE", cell: ({ isCurrent }) => (isCurrent ? "current" : "earlier") },
    { header: "POINT", cell: ({ point }) => String(point) },
    { header: "LAST WRITE", cell: ({ writtenAt }) => formatLocalTime(writtenAt) },
    { header: "SIZE", cell: ({ usedBytes }) => formatSize(usedBytes) },
  ];
  return runs.length === 0 ? ["there are no runs"] : formatTable(columns, runs);
}

export function formatStartPlan({
  guest,
  point,
  pointAt,
  run,
  leftRun,
}: ControlResults["startPlan"]): readonly string[] {
  const base = `point ${point} of ${formatLocalTime(pointAt)}`;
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
  { header: "SITE", cell: ({ site }) => site },
  { header: "GUEST", cell: ({ guest }) => guest.name },
  { header: "POINT", cell: ({ number }) => String(number) },
  { header: "AT", cell: ({ at }) => formatLocalTime(at, listed) },
  { header: "AGE", cell: ({ at }) => formatAge(nowMs - Date.parse(at)) },
  { header: "LOCKED UNTIL", cell: ({ lockedUntil }) => formatLocalTime(lockedUntil) },
];

/** Formats a table with the newest copied point of each guest. */
export function formatCopiedGuests(rows: readonly CopyRow[], nowMs: number): readonly string[] {
  const columns = [
    ...copyColumns(nowMs),
    { header: "POINTS", cell: ({ pointsCount = 0 }: CopyRow) => String(pointsCount) },
  ];
  return rows.length === 0 ? ["the store has no copies of recovery points"] : formatTable(columns, rows);
}

export const formatCopiedPoints = (points: readonly CopyManifest[], nowMs: number): readonly string[] =>
  formatTable(
    [
      ...copyColumns(nowMs, points),
      { header: "KIND", cell: ({ kind }) => kind },
      {
        header: "DISKS",
        cell: ({ disks }) => disks.map(({ id, bytes }) => `${id} (${formatSize(bytes)})`).join(", "),
      },
    ],
    points,
  );

export function formatVerifiedPoints({ guest, readBytes, badPoints }: VerifiedGuest): string {
  const bad = badPoints.map(({ number, problem, copy }) => {
    const available =
      copy?.number === number ? "a copy of it" : `point ${copy?.number ?? 0}, which is the one before it`;
    const message =
      copy === null
        ? ""
        : `; the S3 store has ${available}: twinrun vault restore ${guest} --point ${copy.number} --to DIRECTORY`;
    return `\n  point ${number}: ${oneLine(problem + message)}`;
  });
  return `${oneLine(guest)}: ${formatSize(readBytes)} read, ${bad.length === 0 ? "all points are intact" : `damaged:${bad.join("")}`}`;
}

export const formatBootTest = ({
  result,
  message,
  durationSeconds,
  evidence,
  pointAt,
}: TestEvent): readonly string[] => [
  `${result.toLowerCase()} after ${durationSeconds} s, from the point of ${formatLocalTime(pointAt)}: ${oneLine(message)}`,
  `the console's last lines and a screenshot are in ${oneLine(evidence)}`,
];

export function formatVaultReportTable(rows: readonly ReportRow[], palette: Palette): readonly string[] {
  const count = (tests: readonly TestEvent[], result: TestEvent["result"]): number =>
    tests.filter((test) => test.result === result).length;
  const columns: readonly Column<ReportRow>[] = [
    { header: "SITE", cell: ({ site }) => site },
    { header: "GUEST", cell: ({ guest }) => guest },
    { header: "SINCE", cell: ({ from }) => from },
    { header: "OBJECTIVE", cell: ({ objectiveSeconds }) => seconds(objectiveSeconds) },
    { header: "WORST AGE", cell: ({ worstAgeSeconds }) => seconds(worstAgeSeconds) },
    { header: "OUTSIDE", cell: ({ outsideSeconds }) => seconds(outsideSeconds) },
    {
      header: "WITHIN",
      cell: ({ withinObjectivePercent: percent }) => (percent === null ? "unknown" : `${percent}%`),
    },
    { header: "NEWEST FROZEN", cell: ({ frozenPointAt: at }) => (at === null ? "-" : formatLocalTime(at)) },
    { header: "WATCHED", cell: ({ watchedPercent }) => `${watchedPercent}%` },
    {
      header: "TESTS",
      cell: ({ tests }) => `${tests.length} (${count(tests, "Passed")} passed, ${count(tests, "Failed")} failed)`,
    },
    { header: "STARTS", cell: ({ startsCount }) => String(startsCount) },
    { header: "MOVES", cell: ({ moves }) => String(moves.length) },
  ];
  return rows.length === 0 ? ["no source site has sent a VM yet"] : formatTable(columns, rows, { palette });
}

const emptyCells = (columnsCount: number): readonly string[] => Array.from({ length: columnsCount }, () => "");

/** RFC 4180: a line for each guest, and one for each of its tests and planned moves. */
export function formatVaultReportCsv(rows: readonly ReportRow[]): string {
  const headers = [
    ...["record", "site", "guest", "since", "objective_seconds", "worst_age_seconds", "outside_seconds"],
    ...["within_objective_percent", "watched_percent", "starts"],
    ...["test_at", "test_point_at", "test_result", "test_duration_seconds", "test_message", "test_evidence"],
    "frozen_point_at",
    ...["move_at", "move_to", "move_by", "move_reason", "move_duration_seconds", "move_bytes"],
  ];
  const lines = rows.flatMap((row): readonly (readonly (string | number)[])[] => {
    const name = [row.site, row.guest, row.from, row.objectiveSeconds];
    const stats = [row.worstAgeSeconds, row.outsideSeconds, row.withinObjectivePercent ?? "", row.watchedPercent];
    return [
      ["guest", ...name, ...stats, row.startsCount, ...emptyCells(6), row.frozenPointAt ?? "", ...emptyCells(6)],
      ...row.tests.map((test) => [
        ...["test", ...name, ...emptyCells(5)],
        ...[test.at, test.pointAt, test.result, test.durationSeconds, test.message, test.evidence],
        ...emptyCells(7),
      ]),
      ...row.moves.map(({ tag, at, by, reason, durationSeconds, bytes }) => [
        ...["move", ...name, ...emptyCells(12)],
        ...[at, tag === "moved" ? "vault" : row.site, by, reason, durationSeconds, bytes],
      ]),
    ];
  });
  return [headers, ...lines].map((cells) => `${cells.map((cell) => formatCsvCell(cell)).join(",")}\r\n`).join("");
}
