/** Index functions of the object caches: the keys under which each object can be looked up. */
import { type ProtectedVm, hasProbes } from "../../api/protected-vm.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { GUEST_LABEL, vmiAnnotations } from "../../api/vmi-contract.ts";
import type { ClusterObject } from "../core/objects/cluster-objects.ts";
import { keyOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { STATE_CLAIM_LABEL } from "../core/objects/persistent-state.ts";

type IndexedVm = KubeObject & Pick<ProtectedVm, "spec" | "status">;
export type WithMetadata = Pick<ClusterObject, "metadata">;

const inNamespace = ({ namespace, name }: { namespace?: string | undefined; name: string }): string =>
  keyOf({ namespace, name });

export const guestKeysOf = ({ metadata }: WithMetadata): readonly string[] => {
  const guest = metadata.labels?.[GUEST_LABEL];
  return guest === undefined ? [] : [guest];
};

export const ownerKeyOf = (object: WithMetadata | undefined): string | undefined =>
  object?.metadata.annotations?.[vmiAnnotations.protectedVm];

export const ownerKeysOf = (object: WithMetadata): readonly string[] => [ownerKeyOf(object) ?? []].flat();

/** Indexes a claim by the VMI whose persistent state it holds. */
export function stateKeysOf({ metadata: { namespace, labels } }: WithMetadata): readonly string[] {
  const name = labels?.[STATE_CLAIM_LABEL];
  return name === undefined ? [] : [inNamespace({ namespace, name })];
}

export function virtualMachineKeysOf(object: IndexedVm | undefined): readonly string[] {
  const name = object && virtualMachineNameOf(object);
  return name === undefined ? [] : [inNamespace({ namespace: object?.metadata.namespace, name })];
}

const listNamespaces = ({ metadata }: IndexedVm): readonly string[] => [metadata.namespace ?? ""];

/** Indexes VMs with anti-affinity by namespace. */
const antiAffinityKeysOf = (object: IndexedVm): readonly string[] =>
  object.spec.placement.apartFrom === undefined ? [] : listNamespaces(object);

export function groupKeysOf(object: IndexedVm | undefined): readonly string[] {
  const group = object?.spec.failover.group;
  return group === undefined ? [] : [inNamespace({ namespace: object?.metadata.namespace, name: group })];
}

/** The cached status may be a moment old: a ProtectedVM without a status counts as not in sync, too. */
const outOfSyncKeysOf = ({ status }: IndexedVm): readonly string[] =>
  status?.conditions?.some(({ type, status: value }) => type === "InSync" && value === "True") === true ? [] : [""];

export const VM_INDEXES = {
  probed: (object: IndexedVm): readonly string[] => (hasProbes(object) ? [""] : []),
  incomplete: outOfSyncKeysOf,
  machine: virtualMachineKeysOf,
  sites: sitePairKeysOf,
  namespace: listNamespaces,
  apart: antiAffinityKeysOf,
  group: groupKeysOf,
  policy: policyKeysOf,
};

export function sitePairKeysOf(object: IndexedVm | undefined): readonly string[] {
  const name = object?.spec.placement.splitSitePairRef?.name;
  return name === undefined ? [] : [name];
}

export function policyKeysOf(object: IndexedVm | undefined): readonly string[] {
  const name = object?.spec.disasterRecovery?.policyRef.name;
  return name === undefined ? [] : [name];
}
