/** Confirmation prompt for forcing a guest's owner against the quorum. */
import { listNodes, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";

/** Returns why `node` must not own the guest. The operator may find further blockers. */
export function findOwnerBlocker(vm: ProtectedVmView, node: string): string | undefined {
  const { phase, sourceNode = "its node", targetNode } = vm.status?.liveProtection ?? {};
  return node === targetNode && (phase === "Preparing" || phase === "Disks")
    ? `${node} has no complete copy of ${vm.metadata.name}: the VM has not left its original VMI on ${sourceNode}`
    : undefined;
}

export function buildForceOwnerConfirmation(vm: ProtectedVmView, node: string): ConfirmationPrompt {
  const { name } = vm.metadata;
  const others = listNodes(vm)
    .filter((each) => each !== node)
    .join(", ");
  return {
    explains: [
      `${node} becomes the owner of ${name}, overriding the quorum's record, and ${formatOutcome(vm, node)}.`,
      `If the other replica${others === "" ? "" : ` (${others})`} runs the VM or comes back with it, the result is SPLIT BRAIN: clients see two VMs, and the writes of one are lost.`,
    ],
    asks: `Are you sure that the other replica of ${name} is down?`,
    word: name,
  };
}

function formatOutcome({ status }: ProtectedVmView, node: string): string {
  const { phase, sourceNode } = status?.liveProtection ?? {};
  if (phase !== "Switch" && phase !== "Memory") {
    return "runs the VM from its local state";
  }
  return node === sourceNode
    ? "the VM resumes there in its original VMI, unprotected. If it has run on the target node since the switch began, those changes are lost"
    : "resumes the VM if its full state has arrived. If not, it has only a copy of the disks, which may be missing writes";
}
