/** The hint to move a VM back after its live protection, which leaves the standby in the VirtualMachine's own VMI. */
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { findSwitchBackNode, formatVirtctlWarning } from "../../core/live-progress.ts";
import type { Invocation } from "../shell/command.ts";
import { formatRelatedCommand } from "../shell/command-text.ts";
import type { Session } from "../shell/session.ts";

export function formatSwitchBackHint(vm: ProtectedVmView, node: string, invocation: Invocation): readonly string[] {
  const { name, namespace = "default" } = vm.metadata;
  return [
    `${formatVirtctlWarning(vm, node)}; to run the VM there again, after another short pause:`,
    `  ${formatRelatedCommand(invocation, ["switchover", name, "-n", namespace, "--to", node])}`,
  ];
}

/** Goes to standard error, so that the table stays as it is for scripts. */
export function logSwitchBackHints({ invocation, terminal }: Session, vms: readonly ProtectedVmView[]): void {
  const [first = [], ...others] = vms.flatMap((vm) => {
    const node = findSwitchBackNode(vm);
    return node === undefined ? [] : [formatSwitchBackHint(vm, node, invocation)];
  });
  const more = others.length === 0 ? [] : [`The same applies to ${others.length} more of these VMs.`];
  for (const line of [...first, ...more]) {
    terminal.log(line);
  }
}
