/** VirtualMachine reconciler: creates DataVolumes, and creates or deletes the VMI according to the run strategy. */
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../../src/platform/kube/kube-object.ts";
import type { Caches } from "./controller.ts";
import { planMergePatch } from "./merge-patch.ts";
import { planHotplug, planInstance, planVm, planVmStatus, type Vm } from "./vm-plan.ts";
import type { Vmi } from "./vmi.ts";
import { hasKubeCode } from "../../../../src/platform/kube/kube-failure.ts";
import { readPresets, storeRevisions } from "./preset-store.ts";
import { instantiateTemplate, PresetError } from "./presets.ts";

export class VmReconciler {
  readonly #cluster: Cluster;
  readonly #caches: Caches;

  constructor(cluster: Cluster, caches: Caches) {
    this.#cluster = cluster;
    this.#caches = caches;
  }

  async reconcile(): Promise<void> {
    for (const vm of this.#caches.vms.list()) {
      if (vm.metadata.deletionTimestamp === undefined) {
        await this.#reconcileOne(vm).catch((cause: unknown) => this.#reportPresetError(vm, cause));
      }
    }
  }

  async #reportPresetError({ metadata: { namespace, name } }: Vm, cause: unknown): Promise<void> {
    if (!(cause instanceof PresetError)) {
      throw cause;
    }
    const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachine"), namespace, name };
    const conditions = [{ type: "Failure", status: "True", message: cause.message }];
    await this.#cluster.patch(ref, { status: { conditions } }, { subresource: "status" });
  }

  async #reconcileOne(vm: Vm): Promise<void> {
    const { namespace, name, uid } = vm.metadata;
    const found = this.#caches.vmis.get(`${namespace}/${name}`);
    const vmi = found?.metadata.ownerReferences?.some((owner) => owner.uid === uid) === true ? found : undefined;
    const revisions = await storeRevisions(this.#cluster, vm);
    await this.#createVolumes(vm);
    const { action, requests } = planVm(vm, vmi);
    const patch = planMergePatch(
      { status: vm.status },
      { status: { ...planVmStatus(vm, vmi, requests), ...revisions } },
    );
    if (patch !== undefined) {
      const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachine"), namespace, name };
      await this.#cluster.patch(ref, patch, { subresource: "status" });
    }
    await this.#act(action, vm, vmi);
    await this.#plugVolumes(vm, vmi);
  }

  async #plugVolumes(vm: Vm, vmi: Vmi | undefined): Promise<void> {
    const spec = vmi === undefined ? undefined : planHotplug(vm, vmi);
    if (spec !== undefined) {
      const { namespace, name } = vm.metadata;
      const ref = { kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance"), namespace, name };
      await this.#cluster.patch(ref, { metadata: { resourceVersion: vmi?.metadata.resourceVersion }, spec });
    }
  }

  async #act(action: ReturnType<typeof planVm>["action"], vm: Vm, vmi: Vmi | undefined): Promise<void> {
    if (action === "createVmi") {
      const template = instantiateTemplate(vm.spec.template, await readPresets(this.#cluster, vm));
      await this.#cluster.create(planInstance({ ...vm, spec: { ...vm.spec, template } } as Vm) as KubeObject);
    } else if (action === "removeVmi" && vmi !== undefined && vmi.metadata.deletionTimestamp === undefined) {
      const { namespace, name, uid } = vmi.metadata;
      await this.#cluster
        .remove({ kind: kindOf("kubevirt.io/v1", "VirtualMachineInstance"), namespace, name }, { uid })
        .catch((error: unknown) => {
          // KubeVirt retries a deletion that a policy has denied, and serves other VMs meanwhile.
          if (!hasKubeCode(error, "Forbidden", "Refused")) {
            throw error;
          }
        });
    }
  }

  async #createVolumes({ apiVersion, kind, metadata, spec }: Vm): Promise<void> {
    for (const template of spec.dataVolumeTemplates ?? []) {
      const key = `${metadata.namespace}/${template.metadata.name ?? ""}`;
      if (this.#caches.dataVolumes.get(key) === undefined) {
        const { name, uid } = metadata;
        const ownerReferences = [{ apiVersion, kind, name, uid, controller: true, blockOwnerDeletion: true }];
        await this.#cluster.create({
          apiVersion: "cdi.kubevirt.io/v1beta1",
          kind: "DataVolume",
          metadata: { ...template.metadata, namespace: metadata.namespace, ownerReferences },
          spec: template.spec,
        } as unknown as KubeObject);
      }
    }
  }
}
