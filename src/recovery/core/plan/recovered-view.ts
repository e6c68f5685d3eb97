/** View of a recovered ProtectedVM for the rest of the planner: it adopts the VirtualMachine that the recovery creates. */
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ProtectedVm } from "../../../api/protected-vm.ts";

/** virtualMachineTemplate applies only while the VM is created; see ObservedRecovery. */
export function viewRecovered(given: ProtectedVm): ProtectedVm {
  if (given.spec.recoverFrom === undefined) {
    return given;
  }
  const name = virtualMachineNameOf(given);
  const spec = { ...given.spec, virtualMachineTemplate: undefined };
  return { ...given, spec: { ...spec, ...(name === undefined ? {} : { virtualMachineRef: { name } }) } };
}
