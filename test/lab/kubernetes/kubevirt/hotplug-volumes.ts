/**
 * Brings the hotpluggable volumes of a VMI into its launcher's pod, which may run already. Only claims of mode Filesystem.
 *
 * KubeVirt starts a pod that has the claim on the VMI's node, and virt-handler mounts the disk's file from there into the launcher.
 * The lab names the node in the claim as the scheduler would, and makes a hard link: nothing has to be unmounted when the pod ends.
 */
import { chownSync, existsSync, linkSync, mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { kindOf } from "../../../../src/platform/kube/kube-object.ts";
import { selectedNode, volumePathOf } from "../storage.ts";
import { type Claim, usableBytesOf } from "./data-volumes.ts";
import { type LauncherProcess } from "./pod-processes.ts";
import { type LauncherPod } from "./vmi-status.ts";
import { type VmiTurnOptions } from "./vmi-turn.ts";
import { claimNameOf, hotplugPathOf, isHotpluggable, parseQuantity, podPaths, type Vmi } from "./vmi.ts";

type Place = { readonly pod: LauncherPod; readonly launcher: LauncherProcess };

const qemuUser = 107;

/** Rejects until every volume is on the node; the caller retries. */
export async function attachHotplugVolumes(
  { cluster, caches }: Pick<VmiTurnOptions, "cluster" | "caches">,
  { metadata: { namespace }, spec }: Vmi,
  place: Place,
): Promise<void> {
  for (const volume of (spec.volumes ?? []).filter(isHotpluggable)) {
    const name = claimNameOf(volume) ?? "";
    const claim = caches.claims.get(`${namespace}/${name}`);
    if (claim?.status?.phase !== "Bound") {
      const annotations = { [selectedNode]: place.pod.spec.nodeName };
      await cluster.patch(
        { kind: kindOf("v1", "PersistentVolumeClaim"), namespace, name },
        { metadata: { annotations } },
      );
      throw new Error(`the claim ${name} of the hotplug volume ${volume.name} is not bound yet`);
    }
    linkDisk(volume.name, claim, place);
  }
}

function linkDisk(volume: string, { metadata, spec }: Claim, { pod, launcher }: Place): void {
  // A link cannot cross mounts, so both paths are those of the node.
  const node = `/proc/${launcher.shimPid}/root`;
  const share = `${node}/var/lib/kubelet/pods/${pod.metadata.uid}/volumes/kubernetes.io~empty-dir/public`;
  const inPod = join(share, relative(podPaths.share, hotplugPathOf(volume)));
  const image = `${node}${volumePathOf(metadata.uid)}/disk.img`;
  if (!existsSync(image)) {
    writeFileSync(image, "");
    const isOfCdi = metadata.labels?.["app.kubernetes.io/managed-by"] === "cdi-controller";
    truncateSync(image, (isOfCdi ? usableBytesOf : parseQuantity)(spec.resources.requests.storage));
    chownSync(image, qemuUser, qemuUser);
  }
  if (!existsSync(inPod)) {
    mkdirSync(dirname(inPod), { recursive: true });
    linkSync(image, inPod);
  }
}
