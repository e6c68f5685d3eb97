/**
 * Release reconciler: follows `spec.imageTag` of the KubeVirt resource as virt-operator does, and reports the release in its status.
 *
 * Running VMIs are left alone, as without `workloadUpdateMethods`.
 */
import type { KubeVirt } from "../../../../src/cluster/core/objects/object-views.ts";
import { present } from "../../../../src/lib/assert.ts";
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import type { Caches } from "./controller.ts";
import { type LauncherImage, launcherNameOf } from "./launcher-image.ts";
import { planMergePatch } from "./merge-patch.ts";
import { outdatedLabel } from "./vmi-status.ts";

export type KubevirtObject = KubeObject & {
  readonly spec?: KubeVirt["spec"] & { readonly imageTag?: string };
  readonly status?: object;
};

/** The launcher that new pods get. */
export type Release = { readonly tag: string; readonly imageName: string; readonly launcher: LauncherImage };

export class ReleaseReconciler {
  readonly #cluster: Cluster;
  readonly #caches: Caches;
  readonly #releases: readonly Release[];
  #current: Release;

  constructor(cluster: Cluster, caches: Caches, launchers: readonly LauncherImage[]) {
    this.#cluster = cluster;
    this.#caches = caches;
    this.#releases = launchers.flatMap((launcher) =>
      launcher.tags.map((tag) => ({ tag, imageName: launcherNameOf(tag), launcher })),
    );
    this.#current = present(this.#releases[0], "a launcher");
  }

  get current(): Release {
    return this.#current;
  }

  async reconcile(): Promise<void> {
    const [kubevirt] = this.#caches.kubevirts.list();
    if (kubevirt === undefined) {
      return;
    }
    const tag = kubevirt.spec?.imageTag ?? this.#releases[0]?.tag;
    const release = this.#releases.find((each) => each.tag === tag);
    if (release === undefined) {
      throw new Error(`spec.imageTag must be one of ${this.#releases.map((each) => each.tag).join(", ")}`);
    }
    this.#current = release;
    const outdated = this.#caches.vmis.list().filter(({ metadata }) => metadata.labels?.[outdatedLabel] !== undefined);
    const status = {
      ...kubevirt.status,
      phase: "Deployed",
      operatorVersion: tag,
      targetKubeVirtVersion: tag,
      observedKubeVirtVersion: tag,
      outdatedVirtualMachineInstanceWorkloads: outdated.length,
    };
    const patch = planMergePatch({ status: kubevirt.status }, { status });
    if (patch !== undefined) {
      const { namespace, name } = kubevirt.metadata;
      const ref = { kind: kindOf("kubevirt.io/v1", "KubeVirt"), namespace, name };
      await this.#cluster.patch(ref, patch, { subresource: "status" });
    }
  }
}
