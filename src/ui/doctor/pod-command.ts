/** Runs one of Twinrun's programs in a pod of the installation. */
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { DoctorContext } from "./doctor-context.ts";

export type PodContext = Pick<DoctorContext, "cluster" | "call" | "systemNamespace">;

export const listComponentPods = (context: PodContext, component: string): Promise<readonly PodView[]> =>
  listObjects<PodView>(context, kinds.pod, {
    namespace: context.systemNamespace,
    labelSelector: `app.kubernetes.io/name=twinrun,app.kubernetes.io/component=${component}`,
  });

/** Resolves with the command's output. */
export async function execInPod(
  { cluster, systemNamespace: namespace, call }: PodContext,
  { metadata }: Pick<PodView, "metadata">,
  container: string,
  command: readonly string[],
): Promise<string> {
  const stream = await cluster.openPodStream({ namespace, pod: metadata.name, container, command }, call);
  const parts: Buffer[] = [];
  stream.onOutput((part) => {
    parts.push(Buffer.from(part));
  });
  await stream.ended;
  return Buffer.concat(parts).toString("utf8");
}

export async function findPodOn(context: PodContext, component: string, node: string): Promise<PodView> {
  const running = (await listComponentPods(context, component)).filter(({ status }) => status?.phase === "Running");
  const pod = running.find(({ spec }) => spec?.nodeName === node);
  if (pod === undefined) {
    const nodes = running.flatMap(({ spec }) => spec?.nodeName ?? []).join(", ");
    const others = nodes === "" ? `namespace ${context.systemNamespace} has none` : `there is one on ${nodes}`;
    throw new CliFailure("Failed", `no ${component} pod runs on ${node}; ${others}`);
  }
  return pod;
}
