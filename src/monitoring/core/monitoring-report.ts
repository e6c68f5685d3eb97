/** The part of a ProtectedVM's status that its probes fill: status.monitoring and the condition ObjectiveMet. */
import type { ProtectedVmReason } from "../../api/conditions.ts";
import { type ProtectedVmStatus, hasProbes } from "../../api/protected-vm.ts";
import type { Observed } from "../../cluster/core/guest/plan-types.ts";
import type { Verdict } from "../../cluster/core/guest/verdicts.ts";
import { evaluateSlo } from "./slowdown/objective.ts";

export type MonitoringReport = {
  readonly verdicts: { readonly ObjectiveMet?: Verdict<ProtectedVmReason["ObjectiveMet"]> };
  readonly status: Pick<ProtectedVmStatus, "monitoring">;
};

/** Both parts are empty for a guest without probes. A new leader repeats the status until it has findings of its own. */
export function reportMonitoring(observed: Observed<"protectedVm" | "previous" | "monitoring">): MonitoringReport {
  if (!hasProbes(observed.protectedVm)) {
    return { verdicts: {}, status: {} };
  }
  const monitoring = observed.monitoring ?? observed.previous?.monitoring;
  if (monitoring === "off") {
    const message = "probing is disabled in this installation: set the chart value probing.enabled to true";
    return { verdicts: { ObjectiveMet: { status: "Unknown", reason: "NotMeasured", message } }, status: {} };
  }
  return {
    verdicts: { ObjectiveMet: evaluateSlo(monitoring) },
    status: monitoring === undefined ? {} : { monitoring },
  };
}
