/** Runs a watchdog command in its pod, which has its state file and configuration. */
import type { IncidentReport } from "../../monitoring/watchdog/core/incident-report.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { execInPod, listComponentPods, type PodContext } from "./pod-command.ts";

const PROGRAM = ["node", "src/main/watchdog.ts"];
const CONFIG = "--config=/etc/twinrun/watchdog/watchdog.yaml";

export const readIncidents = async (context: PodContext): Promise<IncidentReport> =>
  JSON.parse(await execWatchdogCommand(context, ["incidents", "--output=json"])) as IncidentReport;

/** Resolves with the command's output. */
export async function execWatchdogCommand(context: PodContext, args: readonly string[]): Promise<string> {
  const { systemNamespace: namespace } = context;
  const pods = await listComponentPods(context, "watchdog");
  const pod = pods.find(({ status }) => status?.phase === "Running");
  if (pod === undefined) {
    const message =
      pods.length === 0
        ? `there is no watchdog in namespace ${namespace}: install one with the chart's value watchdog.enabled, or query an external one on its host (twinrun watchdog incidents)`
        : `the watchdog's pod does not run: kubectl describe pod -n ${namespace} -l app.kubernetes.io/component=watchdog`;
    throw new CliFailure("Failed", message);
  }
  return execInPod(context, pod, "watchdog", [...PROGRAM, ...args, CONFIG]);
}
