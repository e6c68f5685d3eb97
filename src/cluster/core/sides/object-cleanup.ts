/** Removal of a guest's GuestPair, VMIs and volumes. */
import type { PairView } from "../guest/pair-view.ts";
import { type Action, deleteInstance, type Observed } from "../guest/plan-types.ts";
import { isTerminating, type Vmi } from "../objects/cluster-objects.ts";
import type { DeletionEvidence } from "../objects/deletion-rule.ts";
import { LOSS_GRACE_MS, readNodeState } from "../objects/node-eligibility.ts";
import { deleteVolume, listOwnedVolumes } from "./volumes.ts";

export type Removal = { readonly tag: "remove"; readonly actions: readonly Action[]; readonly message: string };

const DELETED = "the ProtectedVM is being deleted";

/** Deletes only the observed resourceVersion, because the roles may have changed since. */
export function deletePair({ pair: { metadata } }: PairView, reason = DELETED): Action {
  return {
    tag: "deleteObject",
    kind: "GuestPair",
    name: { namespace: metadata.namespace ?? "", name: metadata.name },
    uid: metadata.uid,
    resourceVersion: metadata.resourceVersion,
    reason,
  };
}

/**
 * The cleanup after the deletion of a ProtectedVM, which gives its volumes up. If the VM's own disks are to stay, the GuestPair is
 * deleted only once they are proven to have its data (deletion-guard.ts).
 */
export const planFinalCleanup = (observed: Observed): Removal | undefined =>
  planObjectCleanup(
    observed,
    { isGivenUp: isTerminating(observed.protectedVm) && observed.pair === undefined },
    DELETED,
  );

/** The cleanup after a protection that did not come about, so that the VM has run only on its own volumes. */
export const planUnusedCleanup = (observed: Observed, reason: string): Removal | undefined =>
  planObjectCleanup(observed, { isUnused: true }, reason);

/** Deletes the guest's VMIs and volumes one at a time. Returns undefined when none are left. */
function planObjectCleanup(observed: Observed, evidence: DeletionEvidence, reason: string): Removal | undefined {
  const own = observed.protectedVm.spec.virtualMachineRef?.name;
  const instances = observed.vmis.filter((vmi) => !isOwn(vmi, observed, own));
  const [instance] = instances.filter((vmi) => !isTerminating(vmi));
  if (instance !== undefined) {
    return remove([deleteInstance(instance, reason)], `deleting VMI ${instance.metadata.name}`);
  }
  // Objects on a node that is down are deleted when the node comes back or is removed.
  const awaited = instances.find((vmi) => !isOnLostNode(vmi, observed));
  if (awaited !== undefined) {
    return { tag: "remove", actions: [], message: `waiting for VMI ${awaited.metadata.name} to terminate` };
  }
  const [volume] = listOwnedVolumes(observed).filter((object) => !isTerminating(object));
  return volume === undefined
    ? undefined
    : remove(deleteVolume(volume, evidence), `deleting volume ${volume.metadata.name}`);
}

const remove = (actions: readonly Action[], message: string): Removal => ({ tag: "remove", actions, message });

const isOwn = ({ metadata }: Vmi, { protectedVm }: Observed<"protectedVm">, name: string | undefined): boolean =>
  name !== undefined && metadata.name === name && metadata.namespace === protectedVm.metadata.namespace;

function isOnLostNode({ status }: Vmi, { nodes, agents, nowMs }: Observed<"agents" | "nodes" | "nowMs">): boolean {
  const node = status?.nodeName;
  const sinceMs = node === undefined ? undefined : readNodeState(node, nodes, agents).unavailableSinceMs;
  return sinceMs !== undefined && nowMs - sinceMs >= LOSS_GRACE_MS;
}
