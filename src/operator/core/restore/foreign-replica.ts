/**
 * Guard against a GuestPair with a replica outside its VM's namespace. Releases up to 0.5.0 could have second replicas in a shared
 * one, and a backup or an upgrade by rendered manifests can leave such a GuestPair behind. The operator does not see that replica's
 * volumes, which may be the VM's only current copy. So it leaves everything as it is, also when the ProtectedVM is deleted.
 */
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { Outcome, VmFacts } from "../../../cluster/core/operation.ts";
import type { GuestPair } from "../../../api/guest-pair.ts";

export const findForeignSide = ({
  pair,
  protectedVm,
}: Observed<"pair" | "protectedVm">): GuestPair["spec"]["sides"][number] | undefined =>
  pair?.spec.sides.find(({ vmi }) => vmi.namespace !== protectedVm.metadata.namespace);

export function planForeignReplica({ observed }: VmFacts<"observed">): Outcome | undefined {
  const side = findForeignSide(observed);
  if (side === undefined) {
    return undefined;
  }
  const { node, vmi } = side;
  const message =
    `its replica on ${node} is in the namespace ${vmi.namespace}, so the operator changes and deletes nothing: go back to Twinrun ` +
    `0.5.0 with the chart values guests.namespace=${vmi.namespace} and guests.move=true, let the VM run until that replica has ` +
    "moved into its namespace, and upgrade again";
  return { findings: { stalled: { reason: "NotProtectable", message } } };
}
