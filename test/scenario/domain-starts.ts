/**
 * The start of a VMI's QEMU in its pod. If QEMU exits before libvirt has started it, the pod does not end: the VMI stays
 * Scheduled, and KubeVirt retries in the same pod with a delay that doubles, until virt-launcher gives up.
 */
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import type { SimulatedCluster } from "./cluster.ts";

type Attempt = { readonly firstAtSeconds: number; readonly endsAtSeconds: number; readonly delaySeconds: number };

/** virt-launcher waits 240 to 360 s for a QEMU. */
const TIMEOUT_SECONDS = 300;

export class SimulatedDomainStarts {
  /** The time from the scheduling of a VMI until its QEMU has started. */
  durationSeconds = 0;
  /** Whether the QEMU of this VMI exits while libvirt starts it. */
  isInterrupted: (vmi: ClusterObject, node: string) => boolean = () => false;
  readonly #cluster: SimulatedCluster;
  /** By the VMI's uid. */
  readonly #attempts = new Map<string, Attempt>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** Runs one second of a start. Returns true once QEMU has started. */
  step(vmi: ClusterObject, node: string): boolean {
    const { seconds } = this.#cluster;
    const { uid = "", namespace = "", name } = vmi.metadata;
    const first = { firstAtSeconds: seconds, endsAtSeconds: seconds + this.durationSeconds, delaySeconds: 1 };
    const attempt = this.#attempts.get(uid) ?? first;
    this.#attempts.set(uid, attempt);
    const isDue = seconds >= attempt.endsAtSeconds;
    const lacksLink = this.#cluster.hostNetworks.lacksNetworks(vmi, node);
    if (isDue && !lacksLink && !this.isInterrupted(vmi, node)) {
      return true;
    }
    const phase = seconds - attempt.firstAtSeconds < TIMEOUT_SECONDS ? "Scheduled" : "Failed";
    this.#cluster.setStatus("VirtualMachineInstance", vmi.metadata, { phase, nodeName: node });
    if (isDue) {
      const { delaySeconds } = attempt;
      this.#attempts.set(uid, { ...attempt, endsAtSeconds: seconds + delaySeconds, delaySeconds: delaySeconds * 2 });
      const message = lacksLink ? "pod link is missing" : "QEMU unexpectedly closed the monitor";
      const conditions = [{ type: "Synchronized", status: "False", message }];
      this.#cluster.setStatus("VirtualMachineInstance", vmi.metadata, { conditions });
      this.#cluster.log("kubevirt", `retries the start of ${namespace}/${name} in ${delaySeconds} s`);
    }
    return false;
  }
}
