/** Output of the `incidents` command: an object for scripts, and a table followed by remedies for people. */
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
  /** Time at which the watchdog last saved its state, which it does every minute. */
  readonly writtenAt: string;
  readonly open: readonly ShownIncident[];
  readonly over: readonly ShownIncident[];
  /** The expected sources, with the time of their last report; null for never. */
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

/** Returns a warning if the report is stale, which means that the watchdog is down and sends no notifications. */
export function findStaleness({ writtenAt }: IncidentReport, nowMs: number): string | undefined {
  const ageMs = nowMs - Date.parse(writtenAt);
  return ageMs < STALE_MS
    ? undefined
    : `the watchdog has not written anything for ${writeAge(ageMs)}: check that it is running`;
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
    return ["No incident is open, and none was resolved in the last day."];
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
