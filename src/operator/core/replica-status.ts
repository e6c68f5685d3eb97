/** The content of each replica's volumes, for the status of a ProtectedVM. */
import type { ProtectedVmStatus } from "../../api/protected-vm.ts";
import type { ReplicaContent } from "../../api/replica-content.ts";
import { isCold, type PairSide, type PairView } from "../../cluster/core/guest/pair-view.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

/** Empty until an agent reports the content of its replica. */
export function encodeReplicas(view: PairView): Pick<ProtectedVmStatus, "replicas"> {
  const replicas = view.sides.map((side) => ({
    node: side.node,
    ...omitUndefined({ content: contentOf(view, side) }),
  }));
  return replicas.some(({ content }) => content !== undefined) ? { replicas } : {};
}

/** The time of a current replica advances with every report, and would cause a status write for each. */
function contentOf({ primary, isInSync }: PairView, side: PairSide): ReplicaContent | undefined {
  const content = side.report?.content;
  const isCurrent = side === primary ? !isCold(side) : isInSync;
  if (content === undefined || !isCurrent) {
    return content;
  }
  const { state, message, generation, volumes } = content;
  return { state, ...omitUndefined({ message, generation }), volumes };
}
