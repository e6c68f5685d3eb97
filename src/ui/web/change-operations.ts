/** Executes the steps of ui/core/change-steps.ts. Each can be retried after a partial failure. */
import { findChangeTask, type ChangeTask } from "../api/change-task.ts";
import type { ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import { readOriginalSpec } from "../../cluster/core/guest/original-spec.ts";
import { encodeChangeTask, encodeReprotection } from "../core/change-steps.ts";
import { type HardwareChange, planHardwareChange } from "../core/hardware-change.ts";
import { type Json, mergeJson, readObject } from "../../lib/json-merge.ts";
import { type Known, valueOr } from "../../lib/known.ts";
import { asProtectedVm, createFormObject } from "./new-objects.ts";
import { call, ServerRefusal } from "./api-client.ts";
import { allowsNetworkLoss, listAttachmentKeys, listNetworkBlockers } from "../../api/network-blockers.ts";
import { formatBlockers } from "../../cluster/core/objects/template-blockers.ts";

/** A VirtualMachine, and the cluster that it is in. */
export type ChangeTarget = { readonly cluster: string; readonly machine: ClusterObject };

const scopeOf = ({ cluster, machine }: ChangeTarget) => ({ cluster, namespace: machine.metadata.namespace ?? "" });

const patchVirtualMachine = (target: ChangeTarget, patch: Json, isDry = false): Promise<ClusterObject> =>
  call({ verb: "patch", ...scopeOf(target), kind: "VirtualMachine", name: target.machine.metadata.name, patch, isDry });

async function enlargeClaims(target: ChangeTarget, { enlarged }: HardwareChange, isDry: boolean): Promise<void> {
  for (const { claim, size } of enlarged) {
    const patch = { spec: { resources: { requests: { storage: size } } } };
    await call({ verb: "patch", ...scopeOf(target), kind: "PersistentVolumeClaim", name: claim, patch, isDry });
  }
}

/** Writes the task to the VirtualMachine, or removes it if `task` is undefined. */
export const saveChangeTask = (target: ChangeTarget, task: ChangeTask | undefined): Promise<unknown> =>
  patchVirtualMachine(target, encodeChangeTask(task));

/** Throws if a network in the spec of a VirtualMachine cannot fail over with it. */
export async function assertNetworksCanFailOver(
  scope: { readonly cluster: string; readonly namespace: string },
  vmSpec: Json,
): Promise<void> {
  const spec = readObject(vmSpec, "template", "spec");
  const attachments = new Map<string, ClusterObject | undefined>();
  for (const key of listAttachmentKeys(spec, scope.namespace)) {
    const [namespace = "", name] = key.split("/");
    const listed = await call<Known<readonly ClusterObject[]>>({
      verb: "list",
      cluster: scope.cluster,
      namespace,
      kind: "NetworkAttachmentDefinition",
    });
    attachments.set(
      key,
      valueOr(listed, []).find(({ metadata }) => metadata.name === name),
    );
  }
  const refusal = formatBlockers(listNetworkBlockers(spec, scope.namespace, (key) => attachments.get(key)));
  if (refusal !== undefined) {
    throw new Error(`The changed VM could not be protected: ${refusal}.`);
  }
}

/** Checks first for volumes that cannot grow and unsupported networks, so that protection is not removed needlessly. */
export async function unprotectForChange(
  target: ChangeTarget,
  task: ChangeTask,
  change: HardwareChange,
): Promise<void> {
  const { name, uid } = task.protection;
  if (!allowsNetworkLoss({ metadata: task.protection })) {
    await assertNetworksCanFailOver(scopeOf(target), mergeJson(readOriginalSpec(target.machine), change.patch));
  }
  await enlargeClaims(target, change, true);
  await saveChangeTask(target, task);
  await call({ verb: "remove", ...scopeOf(target), kind: "ProtectedVM", name, uid });
}

const ATTEMPTS_MAX = 5;

/**
 * The patch replaces entire lists, so it carries the resource version that it was computed from. KubeVirt also updates
 * the VM right after its protection is removed, so the patch is recomputed after a conflict.
 */
export async function applyChange(target: ChangeTarget, task: ChangeTask, change: HardwareChange): Promise<void> {
  const { metadata } = encodeChangeTask({ ...task, isChanged: true });
  let { machine } = target;
  let spec = change.patch;
  await enlargeClaims(target, change, false);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    try {
      await patchVirtualMachine(target, {
        metadata: { ...metadata, resourceVersion: machine.metadata.resourceVersion },
        spec,
      });
      return;
    } catch (error) {
      if (!(error instanceof ServerRefusal) || error.code !== "Conflict") {
        throw error;
      }
    }
    // An empty dry-run patch returns the current VM, which the page's watch may not have yet.
    machine = await patchVirtualMachine(target, {}, true);
    spec = await replan(target, machine, task);
  }
  throw new Error(`Something else keeps changing ${machine.metadata.name}. Try again in a moment.`);
}

/** Recomputes the patch for the current VM. Throws unless it is still the change that the user confirmed. */
async function replan(target: ChangeTarget, current: ClusterObject, task: ChangeTask): Promise<Json> {
  const { name } = current.metadata;
  const listed = await call<Known<readonly Json[]>>({
    verb: "list",
    ...scopeOf(target),
    kind: "PersistentVolumeClaim",
  });
  const claims = listed.tag === "known" ? listed.value : [];
  const plan = (machine: ClusterObject): HardwareChange =>
    planHardwareChange({ name, spec: readOriginalSpec(machine), claims }, task.fields);
  const describe = (machine: ClusterObject): string => JSON.stringify([findChangeTask(machine), plan(machine).summary]);
  if (describe(current) !== describe(target.machine)) {
    throw new Error(`Someone else has changed ${name} in the meantime. Review the change and try again.`);
  }
  return plan(current).patch;
}

export async function protectAgain(target: ChangeTarget, task: ChangeTask): Promise<void> {
  await createFormObject(target.cluster, asProtectedVm(encodeReprotection(task, target.machine)), false);
  await saveChangeTask(target, undefined);
}
