/**
 * Makes a Service that names one replica select the VM. `virtctl expose` writes the selector `vmi.kubevirt.io/id: NAME` (KubeVirt
 * 1.7 and later), `vm.kubevirt.io/name: NAME` (1.6) or all of the VMI's labels (1.4). With `expose vmi` it also makes the VMI the
 * Service's owner, so the garbage collector would delete the Service when that replica is replaced.
 */
import { parseSideSuffix, sideName } from "../../../api/guest-names.ts";
import type { ObjectMeta, OwnerReference } from "../../../api/object-meta.ts";
import { CREATED_BY_LABEL, GUEST_LABEL, OUTDATED_LABEL } from "../../../api/vmi-contract.ts";
import { sha1 } from "../../../lib/sha.ts";

export type LabelSet = Readonly<Record<string, string>>;

export type SelectingService = { readonly metadata: ObjectMeta; readonly selector: LabelSet };

export type ExposedVm = {
  readonly guest: string;
  /** The name of the adopted VirtualMachine; undefined for a VM from a template. */
  readonly machine: string | undefined;
  /** The names of the replicas' VMIs. */
  readonly replicas: readonly string[];
  /** The hostnames of those VMIs, which are the values of `vm.kubevirt.io/name`. */
  readonly hostnames: readonly string[];
  /** The object that lives as long as the VM. */
  readonly owner: OwnerReference;
};

const ID_LABEL = "vmi.kubevirt.io/id";
const NAME_LABEL = "vm.kubevirt.io/name";
const ENDPOINT_LABEL = "twinrun.dev/endpoint";
const KUBEVIRT_LABELS = ["kubevirt.io", "kubevirt.io/nodeName", CREATED_BY_LABEL, OUTDATED_LABEL];

/** False for the labels by which KubeVirt and Twinrun find a pod. */
export const isRemovableLabel = (key: string): boolean =>
  key === ENDPOINT_LABEL || !(key.startsWith("twinrun.dev/") || KUBEVIRT_LABELS.includes(key));

/** The label that the pods of both replicas get. A VM from a template may have the same name as an unrelated VirtualMachine. */
export const sharedLabelOf = ({ guest, machine }: ExposedVm): LabelSet =>
  machine === undefined ? { [ENDPOINT_LABEL]: guest } : { [ID_LABEL]: instanceIdOf(machine) };

/** KubeVirt's CalculateVirtualMachineInstanceID. */
const instanceIdOf = (name: string): string =>
  name.length <= 63 ? name : `${name.slice(0, 54)}-${sha1(new TextEncoder().encode(name)).slice(0, 8)}`;

/** True for the VM's hostname if a replica has appended its suffix to it, as on OVN-Kubernetes. */
const isUnsharedHostname = ({ replicas, hostnames }: ExposedVm, value: string): boolean =>
  replicas.flatMap((name) => parseSideSuffix(name) ?? []).some((suffix) => hostnames.includes(sideName(value, suffix)));

export function planServiceSelector(vm: ExposedVm, { selector }: SelectingService): LabelSet {
  const namesReplica = ([key, value]: [string, string]): boolean =>
    ([ID_LABEL, NAME_LABEL].includes(key) && value !== vm.machine && vm.replicas.includes(value)) ||
    (key === NAME_LABEL && isUnsharedHostname(vm, value));
  const entries = Object.entries(selector);
  const needsRemovableLabel = selector[GUEST_LABEL] === vm.guest && !Object.keys(selector).some(isRemovableLabel);
  return entries.some(namesReplica) || needsRemovableLabel
    ? { ...Object.fromEntries(entries.filter((entry) => !namesReplica(entry))), ...sharedLabelOf(vm) }
    : selector;
}

export function planServiceOwners(vm: ExposedVm, { metadata }: SelectingService): ObjectMeta["ownerReferences"] {
  const isReplica = ({ kind, name }: OwnerReference): boolean =>
    kind === "VirtualMachineInstance" && vm.replicas.includes(name);
  const owners = metadata.ownerReferences;
  return owners?.some(isReplica) === true
    ? [...owners.filter((each) => !isReplica(each) && each.uid !== vm.owner.uid), vm.owner]
    : owners;
}
