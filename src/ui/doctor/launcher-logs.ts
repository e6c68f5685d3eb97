/** The end of the logs of a VM's launcher pods, where libvirt, QEMU and the hook report why they failed. */
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { valueOr } from "../../lib/known.ts";
import { oneLine } from "../../lib/table.ts";
import { tryLookup, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { DoctorContext } from "./doctor-context.ts";
import { redactText } from "./redaction.ts";

const LIMITS = { tailLines: 25, limitBytes: 32_768 };

/** Lines to print, with a heading for each container. Logs that the user may not read are left out. */
export async function readLauncherLogs(
  context: DoctorContext,
  { metadata, status = {} }: ProtectedVmView,
): Promise<readonly string[]> {
  const { guest = "" } = status;
  const labelSelector = `kubevirt.io=virt-launcher,${GUEST_LABEL}=${guest}`;
  const scope = { namespace: metadata.namespace ?? "", labelSelector };
  const pods = valueOr(await tryLookup(listObjects<PodView>(context, kinds.pod, scope)), []);
  return (await Promise.all(pods.map((pod) => readPodLogs(context, pod)))).flat();
}

async function readPodLogs(
  { cluster, call }: DoctorContext,
  { metadata, spec = {} }: PodView,
): Promise<readonly string[]> {
  const { namespace = "", name } = metadata;
  const { initContainers = [], containers = [] } = spec;
  const lines: string[] = [];
  for (const { name: container } of [...initContainers, ...containers]) {
    const log = await tryLookup(
      cluster.readText({ kind: kinds.pod, namespace, name }, "log", { ...LIMITS, container }, call),
    );
    const text = redactText(valueOr(log, "")).trim();
    if (text !== "") {
      lines.push(
        `log of ${namespace}/${name}, container ${container}:`,
        ...text.split("\n").map((line) => `  ${oneLine(line)}`),
      );
    }
  }
  return lines;
}
