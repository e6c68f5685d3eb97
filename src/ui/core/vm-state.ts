/** The state of a protected VM in one word, the same in the CLI and the console. */
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

export type VmState = "Protected" | "Unprotected" | "Down" | "Stopped" | "Unknown" | "Test";

export function findVmState(vm: ProtectedVmView): VmState {
  if (vm.spec?.recoverFrom?.use === "Test") {
    return "Test";
  }
  const { status = "Unknown" } = findVmCondition(vm, "Ready") ?? {};
  if (status === "Unknown") {
    return "Unknown";
  }
  return status === "True" ? "Protected" : findUnreadyState(vm);
}

function findUnreadyState(vm: ProtectedVmView): VmState {
  const reason = findVmCondition(vm, "Running")?.reason;
  if (reason === "Down" || reason === "Stopped") {
    return reason;
  }
  return reason === "NotReported" ? "Unknown" : "Unprotected";
}

/** Explains why the VM is Down, Stopped or Unknown. */
export function explainVmState(vm: ProtectedVmView): string {
  const [running, ready] = [findVmCondition(vm, "Running"), findVmCondition(vm, "Ready")];
  const isOnlyProtectionUnknown = running?.status === "True" && ready?.status === "Unknown";
  return (isOnlyProtectionUnknown ? ready : (running ?? ready))?.message ?? "the operator has not written a status yet";
}

/** A caveat for any summary of these VMs; undefined if the state of all is known. */
export function warnOfUnknown(vms: readonly ProtectedVmView[]): string | undefined {
  const count = vms.filter((vm) => findVmState(vm) === "Unknown").length;
  return count === 0 ? undefined : `The state of ${count} of ${vms.length} VMs is unknown.`;
}
