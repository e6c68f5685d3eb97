/** An owner whose engine refuses to boot the VM, because its volumes are Empty or Inconsistent. */
import type { ReplicaContent } from "../../../api/replica-content.ts";
import { hasExaminedVolumes, isCold, type PairSide, type PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { adviseOverride } from "../../../cluster/core/sides/replica-choice.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";
import { isStartingOnPeer } from "./cold-start-plan.ts";

/** Names the replica to select instead, if there is one. */
export function findUnusableOwner(
  context: GuestContext,
  view: PairView,
): { readonly reason: "VolumeLost"; readonly message: string } | undefined {
  const { primary: owner } = view;
  const content = owner && readRefusedContent(view, owner);
  if (owner === undefined || content === undefined || isStartingOnPeer(context, view)) {
    return undefined;
  }
  const cause = `its replica on ${owner.node} is ${content.state}${content.message === undefined ? "" : ` (${content.message})`}`;
  const repair =
    content.state === "Empty"
      ? `. If the volume can be put back, do that and delete the VMI ${owner.vmiName.name}`
      : "";
  return {
    reason: "VolumeLost",
    message: `the VM does not boot, because ${cause}: ${adviseOverride(context, view, owner)}${repair}`,
  };
}

/** An unknown copy has not been refused yet. */
const readRefusedContent = (view: PairView, owner: PairSide): ReplicaContent | undefined =>
  isCold(owner) && hasExaminedVolumes(owner) && evaluateSideCopy(view, owner) === "unusable"
    ? owner.report?.content
    : undefined;
