/** Executes the steps of ui/core/change-steps.ts. Each can be retried after a partial failure. */
import { findChangeTask, type ChangeTask } from "../api/change-task.ts";
import { type ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import { readOriginalSpec } from "../../cluster/core/guest/original-spec.ts";
import { encodeChangeTask, encodeProtectionAgain } from "../core/change-steps.ts";
import { type HardwareChange, planHardwareChange } from "../core/hardware-change.ts";
import { type Json, mergeJson, readObject } from "../../lib/json-merge.ts";
import { type Known, valueOr } from "../../lib/known.ts";
import { asProtectedVm, makeObject } from "./new-objects.ts";
import { call, ServerRefusal } from "./api-client.ts";
import { allowsNetworkLoss, listAttachmentKeys, listNetworkObstacles } from "../../api/network-obstacles.ts";
import { sayRefusal } from "../../cluster/core/objects/template-obstacles.ts";

/** A VirtualMachine, and the cluster that it is in. */
export type MachineInCluster = { readonly cluster: string; readonly machine: ClusterObject };

const placeOf = ({ cluster, machine }: MachineInCluster) => ({ cluster, namespace: machine.metadata.namespace ?? "" });

const patchMachine = (where: MachineInCluster, patch: Json, isDry = false): Promise<ClusterObject> =>
  call({ verb: "patch", ...placeOf(where), kind: "VirtualMachine", name: where.machine.metadata.name, patch, isDry });

async function enlargeClaims(where: MachineInCluster, { enlarged }: HardwareChange, isDry: boolean): Promise<void> {
  for (const { claim, size } of enlarged) {
    const patch = { spec: { resources: { requests: { storage: size } } } };
    await call({ verb: "patch", ...placeOf(where), kind: "PersistentVolumeClaim", name: claim, patch, isDry });
  }
}

/** Writes the task to the VirtualMachine, or removes it if `task` is undefined. */
export const keepChangeTask = (where: MachineInCluster, task: ChangeTask | undefined): Promise<unknown> =>
  patchMachine(where, encodeChangeTask(task));

/** Throws if a network in the spec of a VirtualMachine cannot fail over with it. */
export async function assertNetworksFollow(
  place: { readonly cluster: string; readonly namespace: string },
  machineSpec: Json,
): Promise<void> {
  const spec = readObject(machineSpec, "template", "spec");
  const attachments = new Map<string, ClusterObject | undefined>();
  for (const key of listAttachmentKeys(spec, place.namespace)) {
    const [namespace = "", name] = key.split("/");
    const listed = await call<Known<readonly ClusterObject[]>>({
      verb: "list",
      cluster: place.cluster,
      namespace,
      kind: "NetworkAttachmentDefinition",
    });
    attachments.set(
      key,
      valueOr(listed, []).find(({ metadata }) => metadata.name === name),
    );
  }
  const refusal = sayRefusal(listNetworkObstacles(spec, place.namespace, (key) => attachments.get(key)));
  if (refusal !== undefined) {
    throw new Error(`The changed VM could not be protected: ${refusal}.`);
  }
}

/** Checks first for volumes that cannot grow and unsupported networks, so that protection is not removed needlessly. */
export async function endForChange(where: MachineInCluster, task: ChangeTask, change: HardwareChange): Promise<void> {
  const { name, uid } = task.protection;
  if (!allowsNetworkLoss({ metadata: task.protection })) {
    await assertNetworksFollow(placeOf(where), mergeJson(readOriginalSpec(where.machine), change.patch));
  }
  await enlargeClaims(where, change, true);
  await keepChangeTask(where, task);
  await call({ verb: "remove", ...placeOf(where), kind: "ProtectedVM", name, uid });
}

const ATTEMPTS_MAX = 5;

/**
 * The patch replaces entire lists, so it carries the resource version that it was computed from. KubeVirt also updates
 * the VM right after its protection is removed, so the patch is recomputed after a conflict.
 */
export async function applyChange(where: MachineInCluster, task: ChangeTask, change: HardwareChange): Promise<void> {
  const { metadata } = encodeChangeTask({ ...task, isChanged: true });
  let { machine } = where;
  let spec = change.patch;
  await enlargeClaims(where, change, false);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    try {
      await patchMachine(where, { metadata: { ...metadata, resourceVersion: machine.metadata.resourceVersion }, spec });
      return;
    } catch (error) {
      if (!(error instanceof ServerRefusal) || error.code !== "Conflict") {
        throw error;
      }
    }
    // An empty dry-run patch returns the current VM, which the page's watch may not have yet.
    machine = await patchMachine(where, {}, true);
    spec = await planAgain(where, machine, task);
  }
  throw new Error(`Something else keeps changing ${machine.metadata.name}. Try again in a moment.`);
}

/** Recomputes the patch for the current VM. Throws unless it is still the change that the user confirmed. */
async function planAgain(where: MachineInCluster, now: ClusterObject, task: ChangeTask): Promise<Json> {
  const { name } = now.metadata;
  const listed = await call<Known<readonly Json[]>>({ verb: "list", ...placeOf(where), kind: "PersistentVolumeClaim" });
  const claims = listed.tag === "known" ? listed.value : [];
  const plan = (machine: ClusterObject): HardwareChange =>
    planHardwareChange({ name, spec: readOriginalSpec(machine), claims }, task.fields);
  const describe = (machine: ClusterObject): string => JSON.stringify([findChangeTask(machine), plan(machine).says]);
  if (describe(now) !== describe(where.machine)) {
    throw new Error(`Someone else has changed ${name} in the meantime. Review the change and try again.`);
  }
  return plan(now).patch;
}

export async function protectAgain(where: MachineInCluster, task: ChangeTask): Promise<void> {
  await makeObject(where.cluster, asProtectedVm(encodeProtectionAgain(task, where.machine)), false);
  await keepChangeTask(where, undefined);
}
