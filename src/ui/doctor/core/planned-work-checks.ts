/** Doctor's check of planned work that waits for a user. */
import { formatClearFaultsCommand } from "../../../api/remedies.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { failure, type Finding } from "./findings.ts";

export function checkPlannedWork(vm: ProtectedVmView): readonly Finding[] {
  const { name, namespace = "default" } = vm.metadata;
  const last = vm.status?.switchoverFailure;
  if (last?.pausesPlannedWork === true) {
    const remedy = `find the cause, then run: ${formatClearFaultsCommand({ name, namespace })}`;
    return [failure("PlannedWork", `automatic work on all VMs is paused, because ${last.message}`, remedy)];
  }
  const { reason, message = "" } = findVmCondition(vm, "Reconciling") ?? {};
  return reason === "RenewalBlocked" ? [{ level: "warning", check: "Renewal", message }] : [];
}
