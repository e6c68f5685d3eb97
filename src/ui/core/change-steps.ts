/**
 * Stages of a hardware change of a protected VirtualMachine:
 *
 *   begun --the ProtectedVM is deleted--> ending --it is gone--> unprotected --the spec is patched--> changed
 *   --a new ProtectedVM may restart it--> restarting --it runs--> protecting --its standby is in sync--> done
 */
import { CHANGE_TASK_ANNOTATION, type ChangeTask } from "../api/change-task.ts";
import { CHANGING_LABEL } from "../api/console-protocol.ts";
import { ALLOW_RESTART_ANNOTATION } from "../../api/requests.ts";
import { type Json, mergeJson } from "../../lib/json-merge.ts";
import { ORIGINAL_ANNOTATION } from "../../cluster/core/guest/original-spec.ts";
import type { HardwareFields } from "./hardware-change.ts";
import { pickUserAnnotations } from "./manifests.ts";
import type { NewProtectedVm } from "./new-protection.ts";
import type { ObjectHead } from "../../cluster/core/objects/object-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

export type ChangeStage = "begun" | "ending" | "unprotected" | "changed" | "restarting" | "protecting" | "done";

export function createChangeTask({ metadata, spec = {} }: ProtectedVmView, fields: HardwareFields): ChangeTask {
  const { name, uid = "", labels = {} } = metadata;
  return {
    fields,
    isChanged: false,
    protection: { name, uid, labels, annotations: pickUserAnnotations(metadata), spec },
  };
}

/** Builds the patch that stores the task on the VirtualMachine, or removes it. */
export const encodeChangeTask = (task: ChangeTask | undefined): { readonly metadata: Json } => ({
  metadata: {
    labels: { [CHANGING_LABEL]: task === undefined ? null : "true" },
    annotations: { [CHANGE_TASK_ANNOTATION]: task === undefined ? null : JSON.stringify(task) },
  },
});

/** `vm` is the ProtectedVM of the task's name, if there is one. */
export function findChangeStage(task: ChangeTask, machine: ObjectHead, vm: ProtectedVmView | undefined): ChangeStage {
  if (vm === undefined) {
    const isReleased = machine.metadata.annotations?.[ORIGINAL_ANNOTATION] === undefined;
    return task.isChanged ? "changed" : isReleased ? "unprotected" : "ending";
  }
  if (vm.metadata.uid === task.protection.uid) {
    return vm.metadata.deletionTimestamp === undefined ? "begun" : "ending";
  }
  return findLateStage(vm);
}

function findLateStage(vm: ProtectedVmView): ChangeStage {
  if (findVmCondition(vm, "Ready")?.status === "True") {
    return "done";
  }
  return vm.status?.primary === undefined ? "restarting" : "protecting";
}

/**
 * Recreates the ProtectedVM, always for this VirtualMachine regardless of the annotation's content. A recovered guest
 * is a VirtualMachine by now, and must not be restored from its recovery point again.
 */
export function encodeReprotection({ protection }: ChangeTask, { metadata }: ObjectHead): NewProtectedVm {
  const { name, labels, annotations, spec } = protection;
  return {
    metadata: {
      name,
      namespace: metadata.namespace ?? "",
      labels,
      annotations: { ...annotations, [ALLOW_RESTART_ANNOTATION]: "true" },
    },
    spec: mergeJson(spec, {
      recoverFrom: null,
      virtualMachineTemplate: null,
      virtualMachineRef: { name: metadata.name },
    }),
  };
}
