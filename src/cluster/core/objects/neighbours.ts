/**
 * Other ProtectedVMs in a guest's namespace, typed loosely to tolerate version skew. Used for failover groups
 * (guest-group.ts), anti-affinity (anti-affinity.ts) and start order (start-order.ts).
 */
import type { ObjectMeta } from "../../../api/object-meta.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import type { Labels } from "./placement-rule.ts";
import type { PairLike } from "./pair-summary.ts";

export type NeighbourVm = {
  readonly metadata: ObjectMeta;
  readonly spec?:
    | {
        readonly placement?: { readonly apartFrom?: Labels | undefined } | undefined;
        readonly failover?: { readonly group?: string | undefined } | undefined;
        readonly recoverFrom?: { readonly use?: string | undefined } | undefined;
        readonly start?: { readonly order?: number | undefined } | undefined;
      }
    | undefined;
  readonly status?: Partial<ProtectedVmStatus> | undefined;
};

export type Neighbour = {
  readonly protectedVm: NeighbourVm;
  /** Undefined while the guest has no nodes yet. */
  readonly pair: PairLike | undefined;
};

/** Orders guests oldest first. In a conflict, the older guest wins. */
export function compareAge({ metadata: left }: NeighbourVm, { metadata: right }: NeighbourVm): number {
  const [first, second] = [left, right].map(({ creationTimestamp = "", uid = "" }) => `${creationTimestamp} ${uid}`);
  return (first ?? "").localeCompare(second ?? "");
}

export const listNodesOf = (pair: PairLike | undefined): readonly string[] =>
  pair?.spec?.sides?.map(({ node }) => node) ?? [];
