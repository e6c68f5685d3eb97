/** An owner whose engine refuses to boot the VM, because its volumes are Empty or Inconsistent. */
import type { PairView } from "../guest/pair-view.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { adviseOverride, hasExaminedVolumes } from "./replica-choice.ts";

/** Names the replica to select instead, if there is one. */
export function findUnusableOwner(
  context: GuestContext,
  view: PairView,
): { readonly reason: "VolumeLost"; readonly message: string } | undefined {
  const { primary: owner } = view;
  const content = owner?.report?.state === "booting" && hasExaminedVolumes(owner) ? owner.report.content : undefined;
  if (owner === undefined || content === undefined || content.state === "Consistent") {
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
