/** What the verb `incidents` says: for programs as an object, and for people as a table with what to do below it. */
import { writeAge } from "../../../lib/age.ts";
import { type Column, writeTable } from "../../../lib/table.ts";
import { type Paint } from "../../../lib/colors.ts";
import { type Incident, type WatchState } from "./watch-state.ts";
import { encodeTime } from "../../../lib/encode-time.ts";

export type ShownIncident = {
  readonly incident: string;
  readonly code: string;
  readonly severity: string;
  readonly startedAt: string;
  readonly endedAt?: string | undefined;
  readonly users: string;
  readonly failed: string;
  readonly done: string;
  readonly remedy: string;
};

export type IncidentReport = {
  /** When the watchdog wrote this down; it does so every minute. */
  readonly writtenAt: string;
  readonly open: readonly ShownIncident[];
  readonly over: readonly ShownIncident[];
  /** Who is expected, and when they were heard last; null for never. */
  readonly sources: readonly { readonly source: string; readonly heardAt: string | null }[];
};

const OVER_SHOWN_MS = 24 * 3_600_000;
/** A report is stale after this time, which is more than twice the interval at which a running watchdog writes it. */
const STALE_MS = 150_000;

export function buildIncidentReport(state: WatchState, writtenAtMs: number): IncidentReport {
  return {
    writtenAt: encodeTime(writtenAtMs),
    open: state.incidents.filter(({ openedAtMs }) => openedAtMs !== undefined).map(showIncident),
    over: state.past.filter(({ endedAtMs = 0 }) => writtenAtMs - endedAtMs < OVER_SHOWN_MS).map(showIncident),
    sources: state.sources.map(({ name, news, heardAtMs }) => ({
      source: name,
      heardAt: news === undefined ? null : encodeTime(heardAtMs),
    })),
  };
}

function showIncident({ subject, code, severity, startedAtMs, endedAtMs, notice }: Incident): ShownIncident {
  const { users, failed, done, remedy } = notice;
  return {
    incident: subject,
    code,
    severity,
    startedAt: encodeTime(startedAtMs),
    ...(endedAtMs === undefined ? {} : { endedAt: encodeTime(endedAtMs) }),
    users,
    failed,
    done,
    remedy,
  };
}

/** A report that is too old, as a sentence: then the watchdog does not run, and nobody is told of anything. */
export function findStaleness({ writtenAt }: IncidentReport, nowMs: number): string | undefined {
  const ageMs = nowMs - Date.parse(writtenAt);
  return ageMs < STALE_MS
    ? undefined
    : `the watchdog has not written anything for ${writeAge(ageMs)}: see whether it runs`;
}

export function writeIncidents({ open, over }: IncidentReport, paint: Paint, nowMs: number): readonly string[] {
  const columns: readonly Column<ShownIncident>[] = [
    { head: "INCIDENT", cell: ({ incident }) => incident },
    { head: "SEVERITY", cell: ({ severity }) => severity, paint: paintOf },
    { head: "SINCE", cell: ({ startedAt }) => writeAge(nowMs - Date.parse(startedAt)) },
    { head: "OVER", cell: ({ endedAt }) => (endedAt === undefined ? "" : writeAge(nowMs - Date.parse(endedAt))) },
    { head: "WHAT", cell: ({ users, failed, endedAt }) => (endedAt === undefined ? `${users} ${failed}` : failed) },
  ];
  const rows = [...open, ...over];
  if (rows.length === 0) {
    return ["No incident is open, and none was over within a day."];
  }
  const remedies = open.flatMap(({ incident, done, remedy }) => [
    "",
    incident,
    `  done: ${done}`,
    `  to do: ${remedy}`,
  ]);
  return [...writeTable(columns, rows, { paint }), ...remedies];
}

const paintOf = ({ severity, endedAt }: ShownIncident): "bad" | "doubtful" | undefined =>
  endedAt === undefined ? (severity === "critical" ? "bad" : "doubtful") : undefined;
