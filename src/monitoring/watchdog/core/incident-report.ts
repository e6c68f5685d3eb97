/** Output of the `incidents` command: an object for scripts, and a table followed by remedies for people. */
import { formatAge } from "../../../lib/age.ts";
import { type Column, formatTable } from "../../../lib/table.ts";
import type { Palette } from "../../../lib/colors.ts";
import type { Incident, WatchState } from "./watch-state.ts";
import { encodeTime } from "../../../lib/encode-time.ts";

export type IncidentView = {
  readonly incident: string;
  readonly code: string;
  readonly severity: string;
  readonly startedAt: string;
  readonly endedAt?: string | undefined;
  readonly users: string; // The impact on VMs.
  readonly failed: string;
  readonly done: string; // The action that Twinrun took.
  readonly remedy: string;
};

export type IncidentReport = {
  /** Time at which the watchdog last saved its state, which it does every minute. */
  readonly writtenAt: string;
  readonly open: readonly IncidentView[];
  readonly over: readonly IncidentView[]; // Recently resolved.
  /** The expected sources, with the time of their last report; null for never. */
  readonly sources: readonly { readonly source: string; readonly heardAt: string | null }[];
};

const RESOLVED_VISIBLE_MS = 24 * 3_600_000;
/** A report is stale after this time, which is more than twice the interval at which a running watchdog writes it. */
const STALE_MS = 150_000;

export function buildIncidentReport(state: WatchState, writtenAtMs: number): IncidentReport {
  return {
    writtenAt: encodeTime(writtenAtMs),
    open: state.incidents.filter(({ openedAtMs }) => openedAtMs !== undefined).map(toIncidentView),
    over: state.past.filter(({ endedAtMs = 0 }) => writtenAtMs - endedAtMs < RESOLVED_VISIBLE_MS).map(toIncidentView),
    sources: state.sources.map(({ name, news: report, heardAtMs }) => ({
      source: name,
      heardAt: report === undefined ? null : encodeTime(heardAtMs),
    })),
  };
}

function toIncidentView({
  subject,
  code,
  severity,
  startedAtMs,
  endedAtMs,
  notice: notification,
}: Incident): IncidentView {
  const { users, failed, done, remedy } = notification;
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
    : `the watchdog has not written anything for ${formatAge(ageMs)}: check that it is running`;
}

export function formatIncidents({ open, over }: IncidentReport, palette: Palette, nowMs: number): readonly string[] {
  const columns: readonly Column<IncidentView>[] = [
    { header: "INCIDENT", cell: ({ incident }) => incident },
    { header: "SEVERITY", cell: ({ severity }) => severity, color: paintOf },
    { header: "SINCE", cell: ({ startedAt }) => formatAge(nowMs - Date.parse(startedAt)) },
    { header: "OVER", cell: ({ endedAt }) => (endedAt === undefined ? "" : formatAge(nowMs - Date.parse(endedAt))) },
    { header: "WHAT", cell: ({ users, failed, endedAt }) => (endedAt === undefined ? `${users} ${failed}` : failed) },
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
  return [...formatTable(columns, rows, { palette }), ...remedies];
}

const paintOf = ({ severity, endedAt }: IncidentView): "bad" | "doubtful" | undefined =>
  endedAt === undefined ? (severity === "critical" ? "bad" : "doubtful") : undefined;
