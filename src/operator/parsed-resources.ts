/** Parses a cached ProtectedVM, and the custom resources that it refers to. */
import { parseIfValid } from "../api/checked-input.ts";
import { parseDrPolicy } from "../api/dr-policy.ts";
import { reduceForDeletion } from "../api/invalid-objects.ts";
import { parseProtectedVm, type ProtectedVm } from "../api/protected-vm.ts";
import { choosePolicyName } from "../api/snapshot-vault.ts";
import { parseSplitSitePair } from "../api/split-site-pair.ts";
import type { Observed } from "../cluster/core/guest/plan-types.ts";
import type { ObjectCaches, StoredVm } from "../cluster/informers/object-caches.ts";
import { keyOf } from "../platform/kube/kube-object.ts";

export const parseStoredVm = (stored: StoredVm, isReduced = false): ProtectedVm =>
  parseProtectedVm(isReduced ? reduceForDeletion(stored) : stored, `ProtectedVM ${keyOf(stored.metadata)}`);

/** An invalid one counts as missing, with which a VM keeps its last settings and is still reconciled. */
export const findReferenced = (
  { splitSitePairs, drPolicies }: ObjectCaches,
  { spec }: ProtectedVm,
): Observed<"splitSitePair" | "drPolicy"> => ({
  splitSitePair: parseIfValid(parseSplitSitePair, splitSitePairs.get(spec.placement.splitSitePairRef?.name ?? "")),
  drPolicy: parseIfValid(parseDrPolicy, drPolicies.get(choosePolicyName(spec))),
});
