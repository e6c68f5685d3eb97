/**
 * Deletion of a ProtectedVM together with its VirtualMachine, as by `helm uninstall`. The operator may see either first. The VM
 * must not move back to the VirtualMachine's disks then, because they are about to be deleted.
 */
import { ALLOW_DELETE_LABEL } from "../../../api/unprotect-options.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { type PairSide, type PairView, viewPair } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, type Observed, deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide } from "../../../cluster/core/guest/power-view.ts";
import { retainRoles } from "../../../cluster/core/pair/pair-roles.ts";
import { hasSecondCopy } from "../../../cluster/core/guest/replica-conflict.ts";
import { isDiscarded } from "./deletion-guard.ts";
import { isTerminating, type VirtualMachine } from "../../../cluster/core/objects/cluster-objects.ts";
import { isUnmanagedVmi } from "../../../cluster/core/sides/adoption.ts";
import type { VmFacts, Outcome } from "../../../cluster/core/operation.ts";

const JOINT_DELETION_MS = 5_000;

/** True for the first seconds of a deletion that no user has confirmed. */
export const mayBeJointDeletion = ({ protectedVm: { metadata }, nowMs }: Observed<"nowMs" | "protectedVm">): boolean =>
  metadata.labels?.[ALLOW_DELETE_LABEL] !== "true" &&
  elapsedSince(Date.parse(metadata.deletionTimestamp ?? ""), nowMs) < JOINT_DELETION_MS;

/** Withdraws a switchover that has not begun. */
export function planMoveWithdrawal(view: PairView): readonly Action[] {
  const { roles } = retainRoles(view);
  const { apiVersion, kind, metadata, spec } = view.pair;
  const { name, namespace, labels, annotations } = metadata;
  const pair = { apiVersion, kind, metadata: { name, namespace, labels, annotations }, spec: { ...spec, roles } };
  return view.notes.rolesAt === undefined || isSameJson(roles, spec.roles) ? [] : [{ tag: "applyPair", pair }];
}

/** True if the VM runs in the VirtualMachine's own VMI without a standby in sync, or may be moving there. */
function dependsOnOwnVmi(observed: Observed): boolean {
  const view = observed.pair && viewPair(observed, observed.pair);
  if (view === undefined || !hasSecondCopy(view) || isDiscarded(observed)) {
    return false;
  }
  return view.sides.some((side) => side.isVirtualMachine && isIndispensable(view, side));
}

function isIndispensable(view: PairView, own: PairSide): boolean {
  const { roles } = view.pair.spec;
  const running = findRunningSide(view);
  const isRequested = running !== undefined && roles.primary === own.node && roles.term > view.term;
  return running === own ? !view.isRedundant : view.isInTransition || isRequested;
}

const awaitsVmi = ({ metadata: { finalizers = [] } }: VirtualMachine): boolean =>
  finalizers.includes("kubevirt.io/virtualMachineControllerFinalize") && !finalizers.includes("orphan");

/**
 * KubeVirt's finalizer on a deleted VirtualMachine waits for the VMI, which the chart's policy does not let KubeVirt delete. The
 * VirtualMachine's volumes follow, so the VMI stays while they may have the only current data.
 */
export function planDeletedVmInstance({ observed }: VmFacts<"observed">): Outcome | undefined {
  const { virtualMachine, findVmi, guest } = observed;
  if (virtualMachine === undefined || !isTerminating(virtualMachine) || !awaitsVmi(virtualMachine)) {
    return undefined;
  }
  const { namespace = "", name } = virtualMachine.metadata;
  const vmi = findVmi({ namespace, name });
  return vmi !== undefined && !isTerminating(vmi) && !isUnmanagedVmi(vmi, guest) && !dependsOnOwnVmi(observed)
    ? { actions: [deleteInstance(vmi, "its VirtualMachine was deleted")] }
    : undefined;
}
