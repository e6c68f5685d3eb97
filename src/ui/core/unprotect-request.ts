/** The options of an unprotect, which are annotations of the ProtectedVM, and their outcome. Shared by the CLI and the console. */
import { stopCauses } from "../../api/power.ts";
import { formatReleasedRestart } from "../../api/remedies.ts";
import { CONVERT_ANNOTATION, RESTART_ON_RELEASE_ANNOTATION } from "../../api/unprotect-options.ts";
import { vmiAnnotations } from "../../api/vmi-contract.ts";
import { type ClusterObject, isTerminating } from "../../cluster/core/objects/cluster-objects.ts";
import { findVmCondition, isAdopted, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { restartsAutomatically } from "../../cluster/core/guest/run-strategy.ts";
import { type Json, mergeJson, readObjects, readText } from "../../lib/json-merge.ts";
import type { WaitStep } from "./requests.ts";

export type UnprotectOptions = { readonly converts?: boolean; readonly restarts?: boolean };

const isSet = ({ metadata }: ProtectedVmView, annotation: string): boolean =>
  metadata.annotations?.[annotation] === "true";

/** The template of a recovered VM only changes its VirtualMachine. */
export const isFromInlineTemplate = ({ spec }: ProtectedVmView): boolean =>
  spec?.virtualMachineTemplate !== undefined && spec.recoverFrom === undefined;

export const willConvert = (vm: ProtectedVmView): boolean => isFromInlineTemplate(vm) && isSet(vm, CONVERT_ANNOTATION);

export const willRestart = (vm: ProtectedVmView): boolean => isAdopted(vm) && isSet(vm, RESTART_ON_RELEASE_ANNOTATION);

/** False if the VM is off and stays off. The operator completes a restart, or the boot after a failure, before a release. */
export function mayBeRunning(vm: ProtectedVmView): boolean {
  const power = vm.status?.power;
  if (power === undefined) {
    return findVmCondition(vm, "Ready")?.reason !== "NotRunning" || findVmCondition(vm, "Running")?.reason === "Down";
  }
  return vm.spec?.runState !== "Stopped" && !Object.values(stopCauses).some((cause) => power.message.includes(cause));
}

/** Returns the patch to send before the deletion, if any. */
export function encodeUnprotectOptions(
  vm: ProtectedVmView,
  { converts, restarts }: UnprotectOptions,
): Json | undefined {
  const [annotation, isRequested] = isAdopted(vm)
    ? [RESTART_ON_RELEASE_ANNOTATION, restarts]
    : [CONVERT_ANNOTATION, converts];
  return isRequested === true
    ? { metadata: { uid: vm.metadata.uid, annotations: { [annotation]: "true" } } }
    : undefined;
}

/** The ProtectedVM as it will be deleted. */
export const applyUnprotectOptions = (vm: ProtectedVmView, options: UnprotectOptions): ProtectedVmView =>
  mergeJson(vm, encodeUnprotectOptions(vm, options) ?? {}) as ProtectedVmView;

/** The deletion must wait for this step, because only this confirmation proves that the operator will keep the disks. */
export function decideConversionAccepted(current: ProtectedVmView | undefined): WaitStep {
  if (current === undefined) {
    return { tag: "refused", message: "the ProtectedVM was deleted in the meantime" };
  }
  const name = current.status?.convertsTo;
  return name === undefined
    ? { tag: "waiting", message: "waiting for the operator to confirm that it keeps the VM" }
    : { tag: "done", message: name };
}

/** Follows a VirtualMachine that the operator has restarted or created. Read it before its VMI. */
export function decideReleasedVm(virtualMachine: ClusterObject, vmi: ClusterObject | undefined): WaitStep {
  const { metadata } = virtualMachine;
  const subject = `VirtualMachine ${metadata.name}`;
  const waiting: WaitStep = { tag: "waiting", message: `waiting for ${subject} to start` };
  if (readObjects(virtualMachine, "status", "stateChangeRequests").length > 0) {
    return waiting;
  }
  const state = readVmiState(vmi);
  if (state === "off" && !restartsAutomatically(virtualMachine.spec)) {
    return { tag: "done", message: `${subject} is stopped` };
  }
  if (state === "replica") {
    return { tag: "refused", message: `${subject} was not restarted; run: ${formatReleasedRestart(metadata)}` };
  }
  return state === "running" ? { tag: "done", message: `${subject} is running` } : waiting;
}

function readVmiState(vmi: ClusterObject | undefined): "off" | "changing" | "replica" | "running" {
  const phase = readText(vmi, "status", "phase") ?? "";
  if (vmi === undefined || ["Succeeded", "Failed"].includes(phase)) {
    return "off";
  }
  if (phase !== "Running" || isTerminating(vmi)) {
    return "changing";
  }
  return vmi.metadata.annotations?.[vmiAnnotations.guest] === undefined ? "running" : "replica";
}
