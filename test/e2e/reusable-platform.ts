/** A platform with the chart's default installation and the busybox guest, which can be reset for the next test file. */
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import type { KubernetesLab } from "../lab/kubernetes/lab.ts";
import { kubectl } from "./kubectl.ts";
import { type Platform, startPlatform, systemNamespace, tenantNamespace } from "./platform.ts";
import type { SharedOptions } from "./shared-cluster.ts";
import { waitUntil } from "./wait-until.ts";
import { DISCARD_DISKS_ANNOTATION } from "../../src/api/requests.ts";
import { isTerminating } from "../../src/cluster/core/objects/cluster-objects.ts";

const nodeKind = kindOf("v1", "Node");

type Entries = Readonly<Record<string, string>>;
type Volume = KubeObject & { readonly spec: { readonly claimRef?: { readonly namespace: string } } };

/** The merge patch that turns `now` into `initial`. */
const buildRevert = (initial: Entries = {}, now: Entries = {}): Readonly<Record<string, string | null>> => ({
  ...Object.fromEntries(Object.keys(now).map((key) => [key, null])),
  ...initial,
});

export class ReusablePlatform {
  readonly lab: KubernetesLab;
  readonly #platform: Platform;
  readonly #initialNodes: readonly KubeObject[];

  private constructor(platform: Platform, initialNodes: readonly KubeObject[]) {
    this.lab = platform.lab;
    this.#platform = platform;
    this.#initialNodes = initialNodes;
  }

  static async start({ log }: SharedOptions): Promise<ReusablePlatform> {
    const platform = await startPlatform({ kinds: ["busybox"], log });
    try {
      return new ReusablePlatform(platform, (await platform.cluster.list(nodeKind)).items);
    } catch (cause) {
      await platform.stop();
      throw cause;
    }
  }

  /** Afterwards all nodes run and have their initial labels, there is no VM, volume or client, and Twinrun's pods are ready. */
  async reset(log: SharedOptions["log"]): Promise<void> {
    log("resetting the shared cluster");
    await this.lab.heal();
    await this.#deleteVms();
    await this.lab.removeFaultyVolumes();
    await this.#restoreNodes();
    await this.#platform.waitForPods(log);
  }

  stop(): Promise<void> {
    return this.#platform.stop();
  }

  async #deleteVms(): Promise<void> {
    const deleteAll = (kinds: string): Promise<string> =>
      kubectl(this.#platform, "delete", kinds, "--all", "--namespace", tenantNamespace, "--timeout=3m");
    const { cluster } = this.#platform;
    const kind = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
    const consent = { metadata: { annotations: { [DISCARD_DISKS_ANNOTATION]: "true" } } };
    for (const { metadata } of (await cluster.list(kind)).items.filter((vm) => !isTerminating(vm))) {
      await cluster.patch({ kind, namespace: metadata.namespace, name: metadata.name }, consent);
    }
    // First, because the operator releases an adopted VM and would recreate the rest.
    await deleteAll("protectedvms");
    await deleteAll("virtualmachines,datavolumes,pods,persistentvolumeclaims");
    await waitUntil("nothing of a VM is left", () => this.#isEmpty());
    await kubectl(this.#platform, "delete", "--raw", `/api/v1/namespaces/${tenantNamespace}/events`);
  }

  async #isEmpty(): Promise<boolean> {
    const { cluster } = this.#platform;
    const lists = await Promise.all([
      cluster.list(kindOf("twinrun.dev/v1alpha1", "GuestPair")),
      cluster.list(kindOf("kubevirt.io/v1", "VirtualMachineInstance")),
      cluster.list(kindOf("v1", "Pod"), { namespace: tenantNamespace }),
    ]);
    const volumes = await cluster.list<Volume>(kindOf("v1", "PersistentVolume"));
    return (
      lists.every(({ items }) => items.length === 0) &&
      volumes.items.every(({ spec }) => spec.claimRef?.namespace === systemNamespace)
    );
  }

  async #restoreNodes(): Promise<void> {
    const { cluster } = this.#platform;
    for (const { metadata: initial } of this.#initialNodes) {
      const ref = { kind: nodeKind, name: initial.name };
      const now = (await cluster.read(ref))?.metadata;
      const metadata = {
        labels: buildRevert(initial.labels, now?.labels),
        annotations: buildRevert(initial.annotations, now?.annotations),
      };
      await cluster.patch(ref, { metadata, spec: { unschedulable: null } });
    }
  }
}
