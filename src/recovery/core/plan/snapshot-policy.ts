/** The DRPolicy of a snapshot request. A VM that has none gets the one of `snapshots.enabled` with its first snapshot. */
import { allowsNamespace } from "../../../api/dr-policy.ts";
import { SNAPSHOT_REQUEST_ANNOTATION, type SnapshotRequest } from "../../../api/snapshot-request.ts";
import type { SnapshotOperation } from "../../../api/snapshot-schemas.ts";
import { choosePolicyName, SNAPSHOT_POLICY } from "../../../api/snapshot-vault.ts";
import { findFailbackSpec } from "../../../cluster/core/guest/courier-view.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";

export const describeMissingPolicy = (policy: string): string =>
  policy === SNAPSHOT_POLICY
    ? "snapshots are not enabled: set the chart value snapshots.enabled=true, or name a DRPolicy in spec.disasterRecovery.policyRef"
    : `there is no DRPolicy ${policy}: create it, or name another in spec.disasterRecovery.policyRef`;

/** One patch removes the request and sets the policy, so a policy that a user removes later is not set again. */
export function planRequestRemoval({ protectedVm }: Observed, operation: SnapshotOperation | undefined): Action {
  const isFirst =
    protectedVm.spec.disasterRecovery === undefined && operation?.action === "Take" && operation.phase === "Pending";
  const spec = isFirst ? { disasterRecovery: { policyRef: { name: SNAPSHOT_POLICY } } } : undefined;
  return { tag: "clearRequest", annotation: SNAPSHOT_REQUEST_ANNOTATION, ...(spec && { spec }) };
}

/** Returns why the request cannot reach a vault. A snapshot waits for a policy that is about to take effect. */
export function findVaultBlocker(
  observed: Observed<"drPolicy" | "protectedVm">,
  view: PairView | undefined,
  action: SnapshotRequest["action"],
): string | undefined {
  if (view === undefined || view.isNew) {
    return "the VM has not run under protection yet: try again when it is Ready";
  }
  if (findFailbackSpec(view.pair) !== undefined) {
    return "the VM sends no recovery points since its failback began: use snapshots at the site that it returns to";
  }
  const isSending = view.pair.spec.recovery !== undefined;
  if (action === "Take" && mayGetPolicy(observed)) {
    return findPolicyProblem(observed, isSending);
  }
  return isSending ? undefined : "the VM sends no recovery points: take a snapshot first, or set spec.disasterRecovery";
}

const mayGetPolicy = ({ protectedVm: { metadata, spec } }: Observed<"protectedVm">): boolean =>
  spec.disasterRecovery !== undefined || metadata.annotations?.[SNAPSHOT_REQUEST_ANNOTATION] !== undefined;

/** Agents keep sending while a user's DRPolicy is broken. The one for snapshots breaks only together with its vault. */
function findPolicyProblem(observed: Observed<"drPolicy" | "protectedVm">, isSending: boolean): string | undefined {
  const { protectedVm, drPolicy } = observed;
  const policy = choosePolicyName(protectedVm.spec);
  if (isSending && policy !== SNAPSHOT_POLICY) {
    return undefined;
  }
  if (drPolicy === undefined) {
    return describeMissingPolicy(policy);
  }
  if (!isSending && !allowsNamespace(drPolicy, protectedVm.metadata.namespace)) {
    return `DRPolicy ${policy} does not allow this namespace: have an administrator add it to spec.allowedNamespaces`;
  }
  return findStall(observed);
}

const findStall = ({ drPolicy }: Observed<"drPolicy">): string | undefined =>
  drPolicy?.status?.conditions?.find(({ type, status }) => type === "Stalled" && status === "True")?.message;
