/** The loss of a server together with its disks. */
import { rmSync } from "node:fs";
import type { Platform } from "./platform.ts";

/**
 * Keeps only what an installer provides: the images and the kubelet's credentials. A member of Kubernetes' own etcd stays too,
 * because k3s would replace it, and the lab does not.
 */
export async function destroyServer({ lab }: Platform, node: string): Promise<void> {
  await lab.powerOff(node);
  for (const path of ["lab-volumes", "twinrun", "twinrun-pair", "kubelet"]) {
    rmSync(lab.node(node).diskPath(`/var/lib/${path}`), { recursive: true, force: true });
  }
}
