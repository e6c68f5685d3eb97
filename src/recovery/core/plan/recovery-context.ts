/** Input and result types of the recovery planner (plan-recovery.ts), and the helpers that its stages share. */
import type { StalledReason } from "../../../api/conditions.ts";
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import type { ClusterObject, ObjectName } from "../../../cluster/core/objects/cluster-objects.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { ObservedRecovery } from "../../../cluster/core/guest/recovery-types.ts";
import type { GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import type { Outcome } from "../../../cluster/core/operation.ts";

export type RecoverFromSpec = NonNullable<ProtectedVmSpec["recoverFrom"]>;

export type RecoveryStall = { readonly reason: StalledReason; readonly message: string };

export type RecoveryContext = {
  readonly observed: Observed;
  readonly identity: GuestIdentity;
  readonly request: RecoverFromSpec;
  readonly observedRecovery: ObservedRecovery;
};

export type RecoveryPlan = Required<Pick<Outcome, "actions" | "events" | "findings">>;

/** How long a vault response is cached. It is then requested again if it led to no progress. */
export const VAULT_RESPONSE_TTL_MS = 25_000;

export const RECOVERY_REQUEUE_MS = 100;

export const describeNameConflict = ({
  kind,
  metadata: { namespace = "", name },
}: Pick<ClusterObject, "kind" | "metadata">): RecoveryStall => ({
  reason: "RecoveryFailed",
  message: `there is a ${kind} ${namespace}/${name} already, which may have newer data: protect it with virtualMachineRef, or recover the VM with a ProtectedVM of another name`,
});

export const isolationPolicyOf = ({ namespace, guest }: GuestIdentity): ObjectName => ({
  namespace,
  name: `recovery-test-${guest}`,
});
