/** Recovery of a lost site: the ProtectedVMs to create for the vault's VMs, in start order. */
import type { VaultVm } from "../../api/vault-vms.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import { type Json, readObject } from "../../lib/json-merge.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import type { NewProtectedVm } from "./new-protection.ts";
import { defaultRecoveredName, encodeRecovery } from "./new-recovery.ts";

export type SiteRecoveryRow = {
  readonly vm: VaultVm;
  /** Its recovery was requested earlier. */
  readonly isPresent: boolean;
  /** Why there is no `object`. */
  readonly skipped?: string | undefined;
  readonly object?: NewProtectedVm | undefined;
};

type Request = { readonly reason: string; readonly placement: Json };

const targetOf = ({ namespace = "", guest }: VaultVm): string => `${namespace}/${defaultRecoveredName(guest, "start")}`;

/** The ProtectedVM that recovers this VM, under any name. */
export const findRecoveredVm = (vm: VaultVm, existing: readonly ProtectedVmView[]): ProtectedVmView | undefined =>
  existing.find(({ spec, status }) => {
    const { use, guest, uid = status?.recovery?.uid ?? vm.uid } = spec?.recoverFrom ?? {};
    return use === "Takeover" && guest === vm.guest && uid === vm.uid && !hasFailedBack(status);
  });

const hasFailedBack = (status: ProtectedVmView["status"]): boolean => status?.recovery?.return?.phase === "Returned";

/** Create the objects in the order of the rows: a VM waits only for ProtectedVMs that exist. */
export const planSiteRecovery = (
  vms: readonly VaultVm[],
  existing: readonly ProtectedVmView[],
  request: Request,
): readonly SiteRecoveryRow[] =>
  vms
    .toSorted((one, other) => one.start.order - other.start.order || one.guest.localeCompare(other.guest))
    .map((vm) => {
      const isPresent = findRecoveredVm(vm, existing) !== undefined;
      const skipped = isPresent ? "its recovery was already requested" : findBlocker(vm, vms, existing);
      return skipped === undefined ? { vm, isPresent, object: encodeObject(vm, request) } : { vm, isPresent, skipped };
    });

function findBlocker(vm: VaultVm, all: readonly VaultVm[], existing: readonly ProtectedVmView[]): string | undefined {
  const { namespace, site, point } = vm;
  if (namespace === undefined) {
    return "it has no namespace: select one to recover it in";
  }
  if (!vm.isAllowed) {
    return `namespace ${namespace} must exist and have the annotation twinrun.dev/may-recover=${site}:${namespace}`;
  }
  if (point === undefined) {
    return "it has no usable recovery point";
  }
  if (vm.isDormant === true) {
    return "its points ended over a day before the others: if it is still needed, recover it separately";
  }
  if (all.some((other) => other !== vm && targetOf(other) === targetOf(vm))) {
    return `several VMs have this name: recover the right one separately, by its uid (${vm.uid})`;
  }
  return existing.some(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}` === targetOf(vm))
    ? `ProtectedVM ${targetOf(vm)} already exists: recover the VM separately, under another name`
    : undefined;
}

function encodeObject(
  { guest, uid, namespace = "", mode, start, group, point }: VaultVm,
  request: Request,
): NewProtectedVm {
  const at = group === undefined ? undefined : String(point?.number);
  const { metadata, spec } = encodeRecovery({
    ...request,
    verb: "start",
    guest,
    uid,
    namespace,
    name: undefined,
    mode,
    at,
  });
  return {
    metadata,
    spec: {
      ...spec,
      // The name is the vault's own, which has no namespace for hosts without Kubernetes.
      recoverFrom: { ...readObject(spec, "recoverFrom"), guest },
      start: omitUndefined(start),
      ...(group === undefined ? {} : { failover: { group } }),
    },
  };
}

export function buildSiteRecoveryConfirmation(rows: readonly SiteRecoveryRow[]): ConfirmationPrompt {
  const vms = rows.flatMap(({ vm, object }) => (object === undefined ? [] : [vm]));
  const sites = [...new Set(vms.map(({ site }) => site))].join(",");
  return {
    explains: [
      "The VMs are created here from their recovery points, and boot in their start order. Later writes are lost.",
      `Any of them that still runs at ${sites} is stopped as soon as that site reaches the vault.`,
    ],
    asks: `Run ${vms.length} ${vms.length === 1 ? "VM" : "VMs"} of ${sites} here from now on?`,
    word: sites,
  };
}
