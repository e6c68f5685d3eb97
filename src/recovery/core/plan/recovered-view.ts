/**
 * A ProtectedVM that is recovered, as the rest of the plan sees it: one that adopts the VirtualMachine which the recovery makes.
 */
import { machineNameOf } from "../../../api/recover-from.ts";
import { type ProtectedVm } from "../../../api/protected-vm.ts";

/** Its virtualMachineTemplate only changes the machine while that is made; see RecoveryFacts. */
export function viewRecovered(given: ProtectedVm): ProtectedVm {
  if (given.spec.recoverFrom === undefined) {
    return given;
  }
  const name = machineNameOf(given);
  const spec = { ...given.spec, virtualMachineTemplate: undefined };
  return { ...given, spec: { ...spec, ...(name === undefined ? {} : { virtualMachineRef: { name } }) } };
}
