/**
 * Grouping rules for the recovery from an outage. Nodes return one by one, because their report and boot times differ.
 * Without these rules, the first one back would turn each of the others into a separate incident.
 */
import { WATCHDOG_REPORT_INTERVAL_MS } from "../../api/watchdog-report.ts";
import { isSourceReporting, type WatchSource } from "./watched-nodes.ts";

type IncidentScope = {
  readonly subject: string;
  readonly code: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly openedAtMs?: number | undefined;
};

/** Every other source that has returned has reported within this time, even if its last report first had to time out. */
export const REPORTS_AFTER_RETURN_MS = 2 * WATCHDOG_REPORT_INTERVAL_MS;

/**
 * Returns true if a report from `name` ends a silence. No name means the external service, which counts only if no
 * source reports.
 */
export function endsSilence(sources: readonly WatchSource[], name: string | undefined, nowMs: number): boolean {
  return name === undefined
    ? !sources.some((source) => isSourceReporting(source, nowMs))
    : sources.some((source) => source.name === name && source.news !== undefined && !isSourceReporting(source, nowMs));
}

/** Returns true if `outage` is open, and `part` is a pending incident for what remains of it. */
export function isRemainderOf(outage: IncidentScope, part: IncidentScope): boolean {
  const isInSite =
    outage.code === "SiteSilent" && part.subject.startsWith("node/") && part.labels["site"] === outage.labels["site"];
  const isAlreadyCovered = outage.openedAtMs !== undefined && part.openedAtMs === undefined;
  return isAlreadyCovered && (outage.code === "EverythingSilent" || isInSite);
}
