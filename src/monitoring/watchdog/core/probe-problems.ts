/** Problem rule for probe warnings. Each probe is its own subject, so that a lasting warning hides no other incident. */
import type { ReportedProbeWarning, WatchdogReport } from "../../api/watchdog-report.ts";
import type { ProblemEvaluation, WatchProblem } from "./problem.ts";
import { findAudience } from "./service-problems.ts";

const PREFIX = "probe/";
/** A service may redirect to a maintenance page while it restarts. */
const WARNING_WAIT_MS = 5 * 60_000;

/** `operator` is undefined while the operator is silent. */
export function evaluateProbeWarnings(
  operator: WatchdogReport | undefined,
  nowMs: number,
): Pick<ProblemEvaluation, "problems" | "isStateUnknown"> {
  const { listed = [], isCutOff = false } = operator?.probeWarnings ?? {};
  return {
    problems: listed.map((warning) => buildProblem(warning, findAudience(operator, warning.guest), nowMs)),
    isStateUnknown: (subject) => subject.startsWith(PREFIX) && (operator === undefined || isCutOff),
  };
}

function buildProblem(warning: ReportedProbeWarning, audience: WatchProblem["labels"], nowMs: number): WatchProblem {
  const { namespace, name, guest, probe, message } = warning;
  return {
    subject: `${PREFIX}${namespace}/${name}/${probe}`,
    code: "ProbeWarning",
    severity: "warning",
    labels: { ...audience, namespace, name, guest },
    sinceMs: nowMs,
    waitMs: WARNING_WAIT_MS,
    notice: {
      users: `Clients of ${name} may fail even while its probe succeeds.`,
      failed: `Probe ${probe} of ${namespace}/${name} has a warning`,
      done: "nothing: Twinrun does not change a VM's services",
      remedy: message,
      details: [],
    },
  };
}
