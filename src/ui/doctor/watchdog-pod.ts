/** Runs a watchdog command in its pod, which has its state file and configuration. */
import type { IncidentReport } from "../../monitoring/watchdog/core/incident-report.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { DoctorContext } from "./doctor-context.ts";

const POD_SELECTOR = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=watchdog";
const PROGRAM = ["node", "src/main/watchdog.ts"];
const CONFIG = "--config=/etc/twinrun/watchdog/watchdog.yaml";

type WatchdogContext = Pick<DoctorContext, "cluster" | "call" | "systemNamespace">;

export const readIncidents = async (context: WatchdogContext): Promise<IncidentReport> =>
  JSON.parse(await execWatchdogCommand(context, ["incidents", "--output=json"])) as IncidentReport;

/** Resolves with the command's output. */
export async function execWatchdogCommand(context: WatchdogContext, args: readonly string[]): Promise<string> {
  const { cluster, systemNamespace: namespace, call } = context;
  const pods = await listObjects<PodView>(context, kinds.pod, { namespace, labelSelector: POD_SELECTOR });
  const pod = pods.find(({ status }) => status?.phase === "Running");
  if (pod === undefined) {
    const message =
      pods.length === 0
        ? `there is no watchdog in namespace ${namespace}: install one with the chart's value watchdog.enabled, or query an external one on its host (twinrun watchdog incidents)`
        : `the watchdog's pod does not run: kubectl describe pod -n ${namespace} -l app.kubernetes.io/component=watchdog`;
    throw new CliFailure("Failed", message);
  }
  const command = [...PROGRAM, ...args, CONFIG];
  const where = { namespace, pod: pod.metadata.name, container: "watchdog", command };
  const stream = await cluster.openPodStream(where, call);
  const parts: Buffer[] = [];
  stream.onOutput((part) => {
    parts.push(Buffer.from(part));
  });
  await stream.ended;
  return Buffer.concat(parts).toString("utf8");
}
