/** Cleanup of a recovery whose request has changed or whose ProtectedVM is being deleted. */
import { type RecoveryStatus } from "../../../api/protected-vm.ts";
import { type ClusterObject, isGoing } from "../../../cluster/core/objects/cluster-objects.ts";
import { type Action, deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { planFillerRemoval } from "./fill-volume.ts";
import { encodeOrigin, fillerOf, isOfRecovery } from "./recovery-names.ts";
import { isolationPolicyOf, type RecoveryPlan, type RecoveryContext } from "./recovery-context.ts";

type Cleanup = { readonly actions: readonly Action[]; readonly says: string };

/**
 * Deletes the objects created so far, in order; undefined when none is left. The network stays isolated until a test VM
 * is gone.
 */
export function planRecoveryCleanup(
  { observed, identity }: RecoveryContext,
  known: RecoveryStatus,
): Cleanup | undefined {
  const { namespace, name } = identity;
  const origin = encodeOrigin(identity, known);
  const vmi = observed.findVmi({ namespace, name });
  if (vmi !== undefined && isOfRecovery(vmi, origin)) {
    const actions = isGoing(vmi) ? [] : [deleteInstance(vmi, "its test is over")];
    return { actions, says: `the deletion of VirtualMachineInstance ${name}` };
  }
  const own = known.disks.flatMap((disk) => {
    const filler = fillerOf(identity, observed.settings.namespace, disk);
    const pod = observed.launchers.some(({ metadata }) => metadata.name === filler.name);
    const source = observed.findClaim(filler);
    const claim = observed.findClaim({ namespace, name: disk.claim });
    const isLeft = pod || source !== undefined;
    const rest = isLeft ? planFillerRemoval(filler, pod, source) : removeClaim(claim, origin);
    return isLeft || isOfRecovery(claim, origin) ? [{ rest, claim: disk.claim }] : [];
  });
  const [first] = own;
  if (first !== undefined) {
    return { actions: own.flatMap(({ rest }) => rest), says: `the deletion of PersistentVolumeClaim ${first.claim}` };
  }
  return undefined;
}

function removeClaim(claim: ClusterObject | undefined, origin: string): readonly Action[] {
  if (claim === undefined || isGoing(claim) || !isOfRecovery(claim, origin)) {
    return [];
  }
  const { namespace = "", name, uid } = claim.metadata;
  const why = "its recovery was cancelled";
  return [{ tag: "deleteObject", kind: "PersistentVolumeClaim", name: { namespace, name }, uid, why }];
}

export function planRecoveryDeletion(context: RecoveryContext, known: RecoveryStatus | undefined): RecoveryPlan {
  const rest = known === undefined ? undefined : planRecoveryCleanup(context, known);
  const { observed, identity } = context;
  const pods = (known?.disks ?? []).map((disk) => fillerOf(identity, observed.settings.namespace, disk).name);
  const finish: readonly Action[] = [
    // The operator's pod cache may not be synced yet.
    ...pods.map((name): Action => ({ tag: "recover", step: { tag: "removePod", name } })),
    { tag: "recover", step: { tag: "removeIsolation", name: isolationPolicyOf(identity) } },
    { tag: "removeFinalizer" },
  ];
  const deleting = rest === undefined ? "removing the remaining objects" : `waiting for ${rest.says}`;
  return { actions: rest?.actions ?? finish, findings: { recovery: known, deleting }, events: [] };
}
