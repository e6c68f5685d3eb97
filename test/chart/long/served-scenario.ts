/**
 * An operator scenario (test/scenario) whose ProtectedVMs and VirtualMachines are stored in a real API server, where a deployment
 * tool can write and watch them. The server validates and admits every write to them, and tracks its field manager.
 */
import { OPERATOR_FIELD_MANAGER } from "../../../src/api/custom-resource.ts";
import type { Action, Observed } from "../../../src/cluster/core/guest/plan-types.ts";
import type { ClusterObject } from "../../../src/cluster/core/objects/cluster-objects.ts";
import { present } from "../../../src/lib/assert.ts";
import { isSameJson, type Json, mergeJson } from "../../../src/lib/json-merge.ts";
import { StalePlanFailure } from "../../../src/operator/protected-vm-reconciler.ts";
import type { Cluster } from "../../../src/platform/kube/cluster.ts";
import { hasKubeCode } from "../../../src/platform/kube/kube-failure.ts";
import { kindOf } from "../../../src/platform/kube/kube-object.ts";
import { planMergePatch } from "../../lab/kubernetes/kubevirt/merge-patch.ts";
import { nameOf } from "../../scenario/cluster.ts";
import { PresetScenario } from "../../scenario/preset-scenario.ts";

const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const machines = kindOf("kubevirt.io/v1", "VirtualMachine");
const asOperator = { fieldManager: OPERATOR_FIELD_MANAGER };

export class ServedScenario extends PresetScenario {
  readonly #server: Cluster;
  readonly #name: { readonly namespace: string; readonly name: string };
  /** The template from which KubeVirt has created each VMI, by its uid. */
  readonly #startedFrom = new Map<string | undefined, unknown>();

  /** `server` has the operator's identity. Only the objects called `name` take part. */
  constructor(server: Cluster, name: string) {
    super();
    this.#server = server;
    this.#name = { namespace: "shop", name };
    const { cluster } = this;
    const [perform, writeStatus] = [cluster.perform.bind(cluster), cluster.writeStatus.bind(cluster)];
    cluster.perform = (action, observed) => this.#perform(action, observed, perform);
    cluster.writeStatus = async (vm, status) => {
      const intent = { apiVersion: vm.apiVersion, kind: vm.kind, metadata: this.#name, status };
      await server.applyStatus(intent, OPERATOR_FIELD_MANAGER);
      await writeStatus(vm, status);
    };
  }

  async pass(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 1) {
      this.#store(await this.#server.read({ kind: protectedVms, ...this.#name }));
      const machine = await this.#server.read<ClusterObject>({ kind: machines, ...this.#name });
      this.#store(machine);
      await this.play("wait 1");
      if (machine !== undefined) {
        await this.#reportMachine(machine);
      }
    }
  }

  /** The status and the clock are those of the scenario. */
  #store(object: ClusterObject | undefined): void {
    if (object !== undefined) {
      const { apiVersion, kind, metadata, spec } = object;
      const stored = this.cluster.put({ apiVersion, kind, metadata: nameOf(object), spec });
      stored.metadata = { ...metadata, creationTimestamp: stored.metadata.creationTimestamp };
    }
  }

  async #perform(
    action: Action,
    observed: Observed,
    simulate: (action: Action, observed: Observed) => Promise<void>,
  ): Promise<void> {
    if (action.tag === "patchObject" && action.kind === "VirtualMachine") {
      await this.#server.patch({ kind: machines, ...this.#name }, action.patch, asOperator).catch((error: unknown) => {
        throw hasKubeCode(error, "Conflict") ? new StalePlanFailure({ code: "Outdated" }, error.message) : error;
      });
      return;
    }
    const readWritable = (): Json => {
      const { metadata, spec } = present(this.cluster.get("ProtectedVM", this.#name), "the ProtectedVM");
      return { metadata: { annotations: metadata.annotations, finalizers: metadata.finalizers }, spec };
    };
    const before = readWritable();
    await simulate(action, observed);
    const patch = planMergePatch(before, readWritable());
    if (patch !== undefined) {
      await this.#server.patch({ kind: protectedVms, ...this.#name }, patch, asOperator);
    }
  }

  /** As in KubeVirt, the status is that of the own VMI, and `observedGeneration` stays behind while that has another template. */
  async #reportMachine({ metadata, spec = {} }: ClusterObject): Promise<void> {
    const vmi = this.cluster.get("VirtualMachineInstance", this.#name);
    const uid = vmi?.metadata.uid;
    this.#startedFrom.set(uid, this.#startedFrom.get(uid) ?? spec["template"]);
    const isCurrent = vmi !== undefined && isSameJson(this.#startedFrom.get(uid), spec["template"]);
    const isReady = this.cluster.volumes.listRunning().some((each) => each.metadata.uid === uid);
    const status = mergeJson(
      { conditions: [{ type: "Ready", status: isReady ? "True" : "False" }] },
      { observedGeneration: isCurrent ? metadata.generation : undefined },
    );
    const options = { subresource: "status", fieldManager: "virt-controller" } as const;
    await this.#server.patch({ kind: machines, ...this.#name }, { status }, options);
  }
}
