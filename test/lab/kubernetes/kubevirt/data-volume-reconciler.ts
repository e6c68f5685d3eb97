/** DataVolume reconciler: creates the claim and updates the phase. */
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import type { Caches } from "./controller.ts";
import { decideVolumePhase, planAdoption, planClaim, type DataVolume } from "./data-volumes.ts";

export class DataVolumeReconciler {
  readonly #cluster: Cluster;
  readonly #caches: Caches;

  constructor(cluster: Cluster, caches: Caches) {
    this.#cluster = cluster;
    this.#caches = caches;
  }

  async reconcile(): Promise<void> {
    for (const dataVolume of this.#caches.dataVolumes.list()) {
      if (dataVolume.metadata.deletionTimestamp === undefined) {
        await this.#reconcileOne(dataVolume);
      }
    }
  }

  async #reconcileOne(dataVolume: DataVolume): Promise<void> {
    const { namespace, name } = dataVolume.metadata;
    const claim = this.#caches.claims.get(`${namespace}/${name}`);
    const phase = decideVolumePhase(dataVolume, claim);
    if (phase !== dataVolume.status?.phase) {
      const status = { phase, claimName: name, progress: phase === "Succeeded" ? "100.0%" : "N/A" };
      const ref = { kind: kindOf("cdi.kubevirt.io/v1beta1", "DataVolume"), namespace, name };
      await this.#cluster.patch(ref, { status }, { subresource: "status" });
    }
    const ownerReferences = claim && planAdoption(dataVolume, claim);
    if (ownerReferences !== undefined) {
      const ref = { kind: kindOf("v1", "PersistentVolumeClaim"), namespace, name };
      await this.#cluster.patch(ref, { metadata: { ownerReferences } });
    }
    if (claim === undefined) {
      const from = dataVolume.spec.source?.pvc;
      const original = from && this.#caches.claims.get(`${from.namespace}/${from.name}`);
      const planned = planClaim(dataVolume, original);
      if (planned !== undefined) {
        await this.#cluster.create(planned as KubeObject);
      }
    }
  }
}
