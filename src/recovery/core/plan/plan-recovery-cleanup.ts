/** Cleanup of a recovery whose request has changed or whose ProtectedVM is being deleted. */
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import { type ClusterObject, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { type Action, deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { deleteVolume } from "../../../cluster/core/sides/volumes.ts";
import { planFillerRemoval } from "./fill-volume.ts";
import { encodeOrigin, fillerOf, belongsToRecovery } from "./recovery-names.ts";
import { isolationPolicyOf, type RecoveryPlan, type RecoveryContext } from "./recovery-context.ts";

type Cleanup = { readonly actions: readonly Action[]; readonly waitsFor: string };

/**
 * Deletes the objects created so far, in order; undefined when none is left. The network stays isolated until a test VM
 * is gone.
 */
export function planRecoveryCleanup(
  { observed, identity }: RecoveryContext,
  recovery: RecoveryStatus,
): Cleanup | undefined {
  const { namespace, name } = identity;
  const origin = encodeOrigin(identity, recovery);
  const vmi = observed.findVmi({ namespace, name });
  if (vmi !== undefined && belongsToRecovery(vmi, origin)) {
    const actions = isTerminating(vmi) ? [] : [deleteInstance(vmi, "its test is over")];
    return { actions, waitsFor: `the deletion of VMI ${name}` };
  }
  const remaining = recovery.disks.flatMap((disk) => {
    const filler = fillerOf(identity, observed.settings.namespace, disk);
    const hasPod = observed.launchers.some(({ metadata }) => metadata.name === filler.name);
    const source = observed.findClaim(filler);
    const claim = observed.findClaim({ namespace, name: disk.claim });
    const hasFiller = hasPod || source !== undefined;
    const cleanup = hasFiller ? planFillerRemoval(filler, hasPod, source) : removeClaim(claim, origin);
    return hasFiller || belongsToRecovery(claim, origin) ? [{ cleanup, claim: disk.claim }] : [];
  });
  const [first] = remaining;
  if (first !== undefined) {
    return {
      actions: remaining.flatMap(({ cleanup }) => cleanup),
      waitsFor: `the deletion of PersistentVolumeClaim ${first.claim}`,
    };
  }
  return undefined;
}

/** The user has withdrawn the request that the claim was filled for. */
const removeClaim = (claim: ClusterObject | undefined, origin: string): readonly Action[] =>
  claim === undefined
    ? []
    : deleteVolume(claim, { isGivenUp: belongsToRecovery(claim, origin) }, "its recovery was cancelled");

export function planRecoveryDeletion(context: RecoveryContext, recovery: RecoveryStatus | undefined): RecoveryPlan {
  const cleanup = recovery === undefined ? undefined : planRecoveryCleanup(context, recovery);
  const { observed, identity } = context;
  const pods = (recovery?.disks ?? []).map((disk) => fillerOf(identity, observed.settings.namespace, disk).name);
  const finish: readonly Action[] = [
    // The operator's pod cache may not be synced yet.
    ...pods.map((name): Action => ({ tag: "recover", step: { tag: "removePod", name } })),
    { tag: "recover", step: { tag: "removeIsolation", name: isolationPolicyOf(identity) } },
    { tag: "removeFinalizer" },
  ];
  const deleting = cleanup === undefined ? "removing the remaining objects" : `waiting for ${cleanup.waitsFor}`;
  return { actions: cleanup?.actions ?? finish, findings: { recovery, deleting }, events: [] };
}
