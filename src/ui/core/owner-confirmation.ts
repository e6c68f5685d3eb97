/** What a person is told before a node is made the owner of a guest against the quorum. */
import { listNodes, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { type Question } from "../../lib/confirmation.ts";

/** Why `node` must not own the guest; undefined where only the operator can know an obstacle. */
export function findOwnerObstacle(vm: ShownVm, node: string): string | undefined {
  const { phase, sourceNode = "its node", targetNode } = vm.status?.liveProtection ?? {};
  return node === targetNode && (phase === "Preparing" || phase === "Disks")
    ? `${node} has no whole copy of ${vm.metadata.name}: the guest has not left its ordinary instance on ${sourceNode}`
    : undefined;
}

export function askOwner(vm: ShownVm, node: string): Question {
  const { name } = vm.metadata;
  const others = listNodes(vm)
    .filter((each) => each !== node)
    .join(", ");
  return {
    explains: [
      `${node} becomes the owner of ${name}, whatever the quorum's record says, and ${sayWhatRuns(vm, node)}.`,
      `If the other side${others === "" ? "" : ` (${others})`} runs the guest or comes back with it, TWO GUESTS ARE SEEN BY CLIENTS, and what one of them wrote is lost.`,
    ],
    asks: `Is the other side of ${name} down for certain?`,
    word: name,
  };
}

function sayWhatRuns({ status }: ShownVm, node: string): string {
  const { phase, sourceNode } = status?.liveProtection ?? {};
  if (phase !== "Switch" && phase !== "Memory") {
    return "runs the guest from what it has";
  }
  return node === sourceNode
    ? "the guest goes on there in its ordinary instance, unprotected. If it has run on the other side since the switch began, what it did there is lost"
    : "goes on with the guest if all of it has arrived there. If not, it has only a copy of the disks, which may lack writes";
}
