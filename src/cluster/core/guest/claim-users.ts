/** Finds another VM that has a claim. Several VMs may read a claim, but a VM that writes to one needs it alone. */
import { hasSideSuffix, parseSideSuffix } from "../../../api/guest-names.ts";
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import type { ProtectedVmView } from "../objects/vm-views.ts";
import { isEarlierObject } from "./guest-source.ts";
import type { Observed } from "./plan-types.ts";
import { listSpecDisks, listVmDisks, namesRealClaim, type VmDisk } from "./vm-disks.ts";

type ClaimUse = Pick<VmDisk, "claim" | "isWritable">;
type NamespaceVm = ReturnType<Observed["listNamespaceVms"]>["protectedVms"][number];

const conflictsWith =
  (use: ClaimUse) =>
  (other: ClaimUse): boolean =>
    other.claim === use.claim && (other.isWritable || use.isWritable);

function listNamedClaims({ findVirtualMachine }: Observed, { protectedVm, pair }: NamespaceVm): readonly VmDisk[] {
  const vm = protectedVm as ProtectedVmView;
  return listVmDisks({ protectedVm: vm, pair, findVirtualMachine }).filter((disk) => namesRealClaim(vm, disk));
}

/** A replica's own claims have the suffix of its VMI. */
const isReplicaClaimOf = ({ protectedVm, pair }: NamespaceVm, claim: string): boolean =>
  (pair?.spec?.sides ?? []).some(({ vmi: { namespace, name } }) => {
    const suffix = name === virtualMachineNameOf(protectedVm as ProtectedVmView) ? undefined : parseSideSuffix(name);
    return suffix !== undefined && namespace === protectedVm.metadata.namespace && hasSideSuffix(claim, suffix);
  });

const listOtherVms = (observed: Observed<"listNamespaceVms" | "protectedVm">): readonly NamespaceVm[] =>
  observed
    .listNamespaceVms()
    .protectedVms.filter(({ protectedVm }) => protectedVm.metadata.uid !== observed.protectedVm.metadata.uid);

const findProtectedUser = (observed: Observed, vms: readonly NamespaceVm[], use: ClaimUse): string | undefined =>
  vms.find((vm) => isReplicaClaimOf(vm, use.claim) || listNamedClaims(observed, vm).some(conflictsWith(use)))
    ?.protectedVm.metadata.name;

/** Explains why a claim cannot be attached. */
export function findAttachConflict(observed: Observed, use: ClaimUse): string | undefined {
  const machine = observed
    .listNamespaceVms()
    .machines.filter(({ metadata }) => metadata.name !== observed.virtualMachine?.metadata.name)
    .find(({ spec }) => listSpecDisks(spec).some(conflictsWith(use)));
  const user = findProtectedUser(observed, listOtherVms(observed), use) ?? machine?.metadata.name;
  return user === undefined
    ? undefined
    : `claim ${use.claim} is a disk of VM ${user}; detach it there first, or attach a copy`;
}

/** A VM that has replicas gets a claim of `spec.hardware` only once its request has passed {@link findAttachConflict}. */
function omitRequests(vm: NamespaceVm): NamespaceVm {
  const { protectedVm, pair } = vm;
  const spec = { ...protectedVm.spec, hardware: undefined };
  return pair === undefined ? vm : { pair, protectedVm: { ...protectedVm, spec } };
}

/**
 * Explains why a new VM cannot have its claims. Of two new VMs, the earlier one gets them. A VirtualMachine without protection does
 * not count, because a template may be about to replace it.
 */
export function findCreationConflict(observed: Observed): string | undefined {
  const { protectedVm: own } = observed;
  const disks = listNamedClaims(observed, { protectedVm: own, pair: undefined });
  if (disks.length === 0) {
    return undefined; // A namespace can have thousands of VMs.
  }
  const rivals = listOtherVms(observed)
    .filter(({ protectedVm, pair }) => pair !== undefined || isEarlierObject(protectedVm.metadata, own.metadata))
    .map(omitRequests);
  return disks.flatMap((disk) => {
    const user = findProtectedUser(observed, rivals, disk);
    return user === undefined
      ? []
      : `claim ${disk.claim} is a disk of VM ${user}, which is protected; give disk ${disk.name} another claim, such as a copy`;
  })[0];
}
