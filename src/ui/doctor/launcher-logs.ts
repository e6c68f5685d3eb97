/** The end of the logs of a VM's launcher pods, where libvirt, QEMU and the hook report why they failed. */
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import { type ShownPod } from "../../cluster/core/objects/pod-views.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { valueOr } from "../../lib/known.ts";
import { oneLine } from "../../lib/table.ts";
import { ask, kinds, listObjects } from "../../platform/kube/cluster-reading.ts";
import { type Inquiry } from "./inquiry.ts";
import { redactText } from "./redaction.ts";

const LIMITS = { tailLines: 25, limitBytes: 32_768 };

/** Lines to print, with a heading for each container. Logs that the user may not read are left out. */
export async function readLauncherLogs(
  inquiry: Inquiry,
  { metadata, status = {} }: ShownVm,
): Promise<readonly string[]> {
  const { guest = "", primary, standby } = status;
  const labelSelector = `kubevirt.io=virt-launcher,${GUEST_LABEL}=${guest}`;
  const namespaces = new Set([metadata, primary?.vmi, standby?.vmi].flatMap((each) => each?.namespace ?? []));
  const lists = await Promise.all(
    [...namespaces].map((namespace) => ask(listObjects<ShownPod>(inquiry, kinds.pod, { namespace, labelSelector }))),
  );
  const pods = lists.flatMap((list) => valueOr(list, []));
  return (await Promise.all(pods.map((pod) => readPodLogs(inquiry, pod)))).flat();
}

async function readPodLogs({ cluster, call }: Inquiry, { metadata, spec = {} }: ShownPod): Promise<readonly string[]> {
  const { namespace = "", name } = metadata;
  const { initContainers = [], containers = [] } = spec;
  const lines: string[] = [];
  for (const { name: container } of [...initContainers, ...containers]) {
    const log = await ask(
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
