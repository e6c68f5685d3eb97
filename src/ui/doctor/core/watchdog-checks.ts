/** Doctor's check of the watchdog, if installed: whether it runs, and which sources cannot reach it. */
import { findStaleness, type IncidentReport } from "../../../monitoring/watchdog/core/incident-report.ts";
import type { ClusterFacts } from "./facts.ts";
import { failure, type Finding, note, ok, warning } from "./findings.ts";

/** Agents and the operator report to the watchdog every ten seconds, so a minute of silence indicates a problem. */
const LATE_MS = 60_000;
const CHECK = "Watchdog";

export function checkWatchdog({ watchdog, systemNamespace, nowMs }: ClusterFacts): readonly Finding[] {
  const remedy = `kubectl get pods -n ${systemNamespace} -l app.kubernetes.io/component=watchdog`;
  if (watchdog === undefined) {
    return [];
  }
  if (watchdog.tag === "unknown") {
    return [note(CHECK, `it cannot be queried (${watchdog.why}): that requires the verbs get and create on pods/exec`)];
  }
  const stale = watchdog.tag === "known" ? findStaleness(watchdog.value, nowMs) : "the watchdog's pod does not run";
  if (watchdog.tag === "absent" || stale !== undefined) {
    return [failure(CHECK, `${stale ?? ""}; no notifications are sent`, remedy)];
  }
  const late = listLate(watchdog.value);
  const open = watchdog.value.open.length;
  return late.length === 0
    ? [ok(CHECK, `all sources are reporting; open incidents: ${open}`)]
    : [
        warning(
          CHECK,
          `${late.join(", ")} ${late.length === 1 ? "does" : "do"} not reach it`,
          "check that they are running, and that they can reach port 7700 of Service twinrun-watchdog",
        ),
      ];
}

const listLate = ({ sources, writtenAt }: IncidentReport): readonly string[] =>
  sources
    .filter(({ heardAt }) => heardAt === null || Date.parse(writtenAt) - Date.parse(heardAt) > LATE_MS)
    .map(({ source }) => source.replace(/^node\//, ""));
