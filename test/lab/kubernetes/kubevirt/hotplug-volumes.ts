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
import type { LauncherProcess } from "./pod-processes.ts";
import type { LauncherPod } from "./vmi-status.ts";
import type { VmiReconcilerOptions } from "./vmi-reconciler.ts";
import { claimNameOf, hotplugPathOf, isHotpluggable, parseQuantity, podPaths, type Vmi } from "./vmi.ts";

type LauncherTarget = { readonly pod: LauncherPod; readonly launcher: LauncherProcess };

const qemuUser = 107;

/** Rejects until every volume is on the node; the caller retries. */
export async function attachHotplugVolumes(
  { cluster, caches }: Pick<VmiReconcilerOptions, "cluster" | "caches">,
  { metadata: { namespace }, spec }: Vmi,
  target: LauncherTarget,
): Promise<void> {
  for (const volume of (spec.volumes ?? []).filter(isHotpluggable)) {
    const name = claimNameOf(volume) ?? "";
    const claim = caches.claims.get(`${namespace}/${name}`);
    if (claim?.status?.phase !== "Bound") {
      const annotations = { [selectedNode]: target.pod.spec.nodeName };
      await cluster.patch(
        { kind: kindOf("v1", "PersistentVolumeClaim"), namespace, name },
        { metadata: { annotations } },
      );
      throw new Error(`the claim ${name} of the hotplug volume ${volume.name} is not bound yet`);
    }
    linkDisk(volume.name, claim, target);
  }
}

function linkDisk(volume: string, { metadata, spec }: Claim, { pod, launcher }: LauncherTarget): void {
  // A link cannot cross mounts, so both paths are those of the node.
  const node = `/proc/${launcher.shimPid}/root`;
  const share = `${node}/var/lib/kubelet/pods/${pod.metadata.uid}/volumes/kubernetes.io~empty-dir/public`;
  const inPod = join(share, relative(podPaths.share, hotplugPathOf(volume)));
  const image = `${node}${volumePathOf(metadata.uid)}/disk.img`;
  if (!existsSync(image)) {
    writeFileSync(image, "");
    const isManagedByCdi = metadata.labels?.["app.kubernetes.io/managed-by"] === "cdi-controller";
    truncateSync(image, (isManagedByCdi ? usableBytesOf : parseQuantity)(spec.resources.requests.storage));
    chownSync(image, qemuUser, qemuUser);
  }
  if (!existsSync(inPod)) {
    mkdirSync(dirname(inPod), { recursive: true });
    linkSync(image, inPod);
  }
}
