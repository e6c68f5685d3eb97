/** The shutdown of a node whose kubelet has no graceful node shutdown: systemd stops the network while the pods still run. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Cluster } from "./cluster.ts";
import type { KubernetesLab } from "./kubernetes/lab.ts";
import type { PairHost } from "./placement.ts";

/** Several times the lab's detection timeout, so that the host acts on the silence of its peer. */
const OFFLINE_MS = 8_000;

/** `cluster.powerOn` completes the reboot. */
export async function shutDownNetworkFirst(cluster: Cluster, host: PairHost): Promise<void> {
  cluster.lab.setInterfaces(host, "down");
  await sleep(OFFLINE_MS);
  await cluster.powerOff(host);
}

/** The same for a node of a cluster. `lab.powerOn` completes the reboot. */
export async function shutDownNode(lab: KubernetesLab, node: string): Promise<void> {
  if (lab.isPoweredOn(node)) {
    lab.network.stopInterfaces(node);
    await sleep(OFFLINE_MS);
    await lab.powerOff(node);
  }
}
