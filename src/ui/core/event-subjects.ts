/** The objects whose events count as events of a ProtectedVM: itself, its VirtualMachine, both instances and its GuestPair. */
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import type { KubeEvent } from "../../cluster/core/objects/object-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

type ObjectOfGuest = { readonly kind: string; readonly namespace: string; readonly name: string };

export function listEventSubjects(vms: readonly ProtectedVmView[], systemNamespace: string): readonly ObjectOfGuest[] {
  return vms.flatMap(({ metadata, spec, status }) => {
    const namespace = metadata.namespace ?? "";
    const vm = virtualMachineNameOf({ metadata, spec });
    const sides = [status?.primary, status?.standby].filter((side) => side !== undefined);
    return [
      { kind: "ProtectedVM", namespace, name: metadata.name },
      ...(vm === undefined ? [] : [{ kind: "VirtualMachine", namespace, name: vm }]),
      ...sides.map((side) => ({ kind: "VirtualMachineInstance", ...side.vmi })),
      ...(status?.guest === undefined ? [] : [{ kind: "GuestPair", namespace: systemNamespace, name: status.guest }]),
    ];
  });
}

export const isEventOf = ({ regarding }: KubeEvent, subjects: readonly ObjectOfGuest[]): boolean =>
  subjects.some(
    ({ kind, namespace, name }) =>
      regarding?.kind === kind && regarding.name === name && (regarding.namespace ?? namespace) === namespace,
  );
