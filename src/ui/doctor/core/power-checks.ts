/** Doctor's checks of an adopted VirtualMachine's run strategy, and of a stopped VM that is about to be protected. */
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import type { VirtualMachineView } from "../../../cluster/core/objects/object-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { readRunStrategy, restartsAutomatically } from "../../../cluster/core/guest/run-strategy.ts";
import { readText } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import { isStoppedVm } from "../../core/stopped-vm.ts";
import type { GuestFacts } from "./facts.ts";
import { failure, type Finding, note, ok, warning } from "./findings.ts";

export function checkPower(guest: GuestFacts, virtualMachine: VirtualMachineView): readonly Finding[] {
  return [...checkStart(guest, virtualMachine), checkRunStrategy(guest.vm, virtualMachine)];
}

/** A migrated VM may have a running original with the same addresses. Only a draft has no uid. */
function checkStart({ vm, vmis }: GuestFacts, virtualMachine: VirtualMachineView): readonly Finding[] {
  const isRunning = valueOr(vmis, []).some(({ status }) => status?.phase === "Running");
  if (vm.metadata.uid !== undefined || isRunning || !isStoppedVm(virtualMachine)) {
    return [];
  }
  const start = `kubectl twinrun start ${vm.metadata.name} -n ${vm.metadata.namespace ?? ""}`;
  return vm.spec?.runState === "Stopped"
    ? [note("Start", `the VM stays stopped, and gets its standby when it starts: ${start}`)]
    : [
        warning(
          "Start",
          "the VM is stopped, and protecting it starts it",
          'to leave it stopped: protect --keep-stopped, "Leave it stopped" in the console, or spec.runState: Stopped',
        ),
      ];
}

/** Any run strategy is accepted before protection, because Twinrun sets Manual. */
function checkRunStrategy(vm: ProtectedVmView, { spec }: VirtualMachineView): Finding {
  const strategy = readRunStrategy(spec);
  if (strategy === "Manual") {
    return ok("RunStrategy", "Manual");
  }
  if (readText(spec, "template", "metadata", "labels", GUEST_LABEL) !== undefined) {
    return ok("RunStrategy", `${strategy}; Twinrun sets Manual whenever a replica has to be replaced`);
  }
  if (findVmCondition(vm, "Ready")?.status === "True") {
    const target = `-n ${vm.metadata.namespace ?? ""} ${virtualMachineNameOf(vm) ?? ""}`;
    return failure(
      "RunStrategy",
      `the VM's runStrategy is ${strategy}: KubeVirt would start a second copy of a VM that failed`,
      `kubectl patch vm ${target} --type=merge -p '{"spec":{"runStrategy":"Manual"}}'; check what reverts it`,
    );
  }
  if (strategy === "Halted") {
    return note("RunStrategy", "Halted becomes Manual when the VM starts, and stays so after the protection ends");
  }
  const restarts = restartsAutomatically(spec) ? "; Twinrun restarts the VM in KubeVirt's place" : "";
  return note(
    "RunStrategy",
    `${strategy} becomes Manual while the VM is protected, and is restored afterwards${restarts}`,
  );
}
