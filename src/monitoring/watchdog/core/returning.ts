/**
 * What fell silent together comes back one by one: nodes report at different moments, and boot for different times. Without these
 * rules the first one back would make each of the others an incident of its own.
 */
import { TELL_EVERY_MS } from "../../api/watchdog-report.ts";
import { isHeard, type WatchSource } from "./watched-nodes.ts";

type Covering = {
  readonly subject: string;
  readonly code: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly openedAtMs?: number | undefined;
};

/** After a return, whoever else is back has reported within this time, even if its last report first had to time out. */
export const REPORTS_AFTER_RETURN_MS = 2 * TELL_EVERY_MS;

/** Whether hearing `name` ends a silence. Without a name it is the service outside, which counts only while nobody else is heard. */
export function endsSilence(sources: readonly WatchSource[], name: string | undefined, nowMs: number): boolean {
  return name === undefined
    ? !sources.some((source) => isHeard(source, nowMs))
    : sources.some((source) => source.name === name && source.news !== undefined && !isHeard(source, nowMs));
}

/** Whether people were told of `outage`, and `part` is only what is left of it and not told yet. */
export function isLeftOf(outage: Covering, part: Covering): boolean {
  const isInSite =
    outage.code === "SiteSilent" && part.subject.startsWith("node/") && part.labels["site"] === outage.labels["site"];
  const isTold = outage.openedAtMs !== undefined && part.openedAtMs === undefined;
  return isTold && (outage.code === "EverythingSilent" || isInSite);
}
