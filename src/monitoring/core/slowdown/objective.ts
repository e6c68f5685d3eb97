/** The condition ObjectiveMet of a ProtectedVM, from what its probes found. */
import type { MonitoringSpec } from "../../../api/monitoring.ts";
import type { MonitoringStatus, ProbeStatus } from "../../../api/monitoring-status.ts";

type ObjectiveVerdict = {
  readonly status: "True" | "False" | "Unknown";
  readonly reason: "Met" | "Slow" | "Failing" | "NotMeasured";
  readonly message: string;
};

const explain = ({ name, trouble: problem }: ProbeStatus, verb: string): string =>
  `probe ${name} ${verb}${problem === undefined ? "" : `: ${problem}`}`;

/** The worst probe decides. A slowdown during which every probe still meets its objective leaves the condition True. */
export function evaluateSlo(status: MonitoringStatus | undefined): ObjectiveVerdict {
  if (status === undefined || status.probes.length === 0) {
    return { status: "Unknown", reason: "NotMeasured", message: "no probe has received a response yet" };
  }
  const find = (state: ProbeStatus["state"]): ProbeStatus | undefined =>
    status.probes.find((probe) => probe.state === state);
  const [failing, slow, unknown] = [find("Failing"), find("Slow"), find("Unknown")];
  if (failing !== undefined) {
    return { status: "False", reason: "Failing", message: explain(failing, "fails") };
  }
  if (slow !== undefined) {
    const ongoing = status.slowdown?.until === undefined ? status.slowdown : undefined;
    return { status: "False", reason: "Slow", message: ongoing?.says ?? explain(slow, "is too slow") };
  }
  return unknown === undefined
    ? { status: "True", reason: "Met", message: "every probe gets its responses in time" }
    : { status: "Unknown", reason: "NotMeasured", message: explain(unknown, "is not measured") };
}

/** Warnings do not affect the SLO. The status may still have probes that the spec no longer has. */
export const listProbeWarnings = (
  spec: MonitoringSpec | undefined,
  status: MonitoringStatus | undefined,
): readonly { readonly probe: string; readonly message: string }[] =>
  (spec?.probes ?? []).flatMap(({ name: probe }) => {
    const message = status?.probes.find(({ name }) => name === probe)?.warning;
    return message === undefined ? [] : [{ probe, message }];
  });
