/** Applies `spec.hardware` of a ProtectedVM to the spec of a VirtualMachine, or of a template of one. */
import type { HardwareSpec } from "../../../api/hardware-spec.ts";
import { type Json, mergeJson, asText, asObjects } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import {
  encodeDataVolume,
  encodeGuestSize,
  encodeNic,
  readHardware,
  readInstanceSpec,
  readItemName,
} from "./vm-hardware.ts";
import { claimBytesFor, encodeMebibytes } from "./volume-overhead.ts";
import { hashedName } from "../../../api/guest-names.ts";
import {
  type VmSpec,
  listInstanceInterfaces,
  type InstanceInterface,
  listInstanceDisks,
  type InstanceDisk,
  type InstanceVolume,
} from "../../../api/kube-types.ts";

/** A disk that is added to a VirtualMachine gets a claim of its own, which stays when protection ends. */
export type DiskOwner = { readonly name: string; readonly isTemplate: boolean };

/**
 * Hardware that the spec has already leaves it as it is. The size of an existing disk is not part of the spec. The claim of an
 * added disk gets a name that no disk of `base` has.
 */
export function applyHardware(vmSpec: VmSpec, hardware: HardwareSpec, owner: DiskOwner, base: Json = vmSpec): Json {
  const withNics = (hardware.interfaces ?? []).reduce(changeNic, changeSize(vmSpec, hardware));
  const naming = { ...owner, takenClaims: readHardware(base).disks.map(({ claim }) => claim) };
  return (hardware.disks ?? []).reduce((spec, disk) => changeDisk(spec, disk, naming), withNics);
}

type DiskNaming = DiskOwner & { readonly takenClaims: readonly (string | undefined)[] };

const patchInstance = (vmSpec: VmSpec, spec: Json): Json => mergeJson(vmSpec, { template: { spec } });

function changeSize(vmSpec: VmSpec, { cpus, memory, instancetype }: HardwareSpec): Json {
  if (vmSpec.instancetype !== undefined) {
    const reference = {
      name: instancetype,
      revisionName: null,
      inferFromVolume: null,
      inferFromVolumeFailurePolicy: null,
    };
    const isSame = instancetype === undefined || instancetype === asText(vmSpec.instancetype?.name);
    return isSame ? vmSpec : mergeJson(vmSpec, { instancetype: reference });
  }
  const before = readHardware(vmSpec);
  const isSameMemory = memory === undefined || parseQuantity(memory) === parseQuantity(before.memory);
  const size = { cpus: cpus ?? before.cpus, memory: isSameMemory ? before.memory : normalizeSize(memory) };
  return patchInstance(vmSpec, { domain: encodeGuestSize(vmSpec, size) });
}

/** KubeVirt stores 2048Mi as 2Gi. */
function normalizeSize(size: string): string {
  const countOf = (unit: string): number => (parseQuantity(size) ?? 0) / (parseQuantity(`1${unit}`) ?? 1);
  const unit = ["Ti", "Gi"].find((each) => Number.isInteger(countOf(each))) ?? "Mi";
  return `${countOf(unit)}${unit}`;
}

/** Replaces, appends or removes the item of this name. The others keep their order, on which their PCI addresses depend. */
function setItem(items: readonly Json[], name: string, item: Json | undefined): readonly Json[] {
  const index = items.findIndex((each) => readItemName(each) === name);
  return items.toSpliced(index < 0 ? items.length : index, 1, ...(item === undefined ? [] : [item]));
}

function changeNic(vmSpec: VmSpec, { name, network, state }: NonNullable<HardwareSpec["interfaces"]>[number]): Json {
  const current = readHardware(vmSpec).nics.find((nic) => nic.name === name)?.network;
  const desired = state === "Absent" ? undefined : (network ?? current);
  if (desired === current) {
    return vmSpec;
  }
  const instance = readInstanceSpec(vmSpec);
  const before = listInstanceInterfaces(instance);
  const items = desired === undefined ? undefined : encodeNic(name, desired, inheritNic(before, name));
  const interfaces = setItem(before, name, items?.nic);
  return patchInstance(vmSpec, {
    domain: { devices: { interfaces, autoattachPodInterface: interfaces.length === 0 ? false : undefined } },
    networks: setItem(asObjects(instance.networks), name, items?.network),
  });
}

/** A NIC that moves stays the same device. A new one has the model of the first, for which the guest has a driver. */
function inheritNic(interfaces: readonly InstanceInterface[], name: string): Json {
  const own = interfaces.find((each) => readItemName(each) === name);
  return own === undefined
    ? mergeJson({}, { model: asText(interfaces[0]?.model) })
    : mergeJson(own, { bridge: null, masquerade: null, binding: null, ports: null });
}

function changeDisk(vmSpec: VmSpec, change: NonNullable<HardwareSpec["disks"]>[number], owner: DiskNaming): Json {
  const { name, size, state, claimName, cdrom } = change;
  const existing = readHardware(vmSpec).disks.find((disk) => disk.name === name);
  if (state === "Absent") {
    return existing === undefined ? vmSpec : detachDisk(vmSpec, name, existing.claim);
  }
  if (existing !== undefined) {
    return vmSpec;
  }
  if (claimName !== undefined) {
    const disk = cdrom === true ? { name, cdrom: { bus: "sata" } } : encodeNewDisk(vmSpec, name);
    return setDisk(vmSpec, name, { disk, volume: { name, persistentVolumeClaim: { claimName } } });
  }
  return size === undefined ? vmSpec : addDisk(vmSpec, { name, size }, owner);
}

/** The guest has a driver for the bus of its first disk. If that names none, the same default applies. */
function encodeNewDisk(vmSpec: VmSpec, name: string): Json {
  const first = listInstanceDisks(readInstanceSpec(vmSpec)).find(({ cdrom }) => cdrom === undefined);
  return mergeJson({ name }, { disk: { bus: asText(first?.disk?.bus) } });
}

function setDisk(
  vmSpec: VmSpec,
  name: string,
  items?: { readonly disk: InstanceDisk; readonly volume: InstanceVolume },
): Json {
  const instance = readInstanceSpec(vmSpec);
  return patchInstance(vmSpec, {
    domain: { devices: { disks: setItem(listInstanceDisks(instance), name, items?.disk) } },
    volumes: setItem(asObjects(instance.volumes), name, items?.volume),
  });
}

/** KubeVirt rejects a template that no volume refers to. Its DataVolume stays. */
function detachDisk(vmSpec: VmSpec, name: string, claim: string | undefined): Json {
  const templates = asObjects(vmSpec.dataVolumeTemplates).filter((each) => asText(each.metadata?.name) !== claim);
  return mergeJson(setDisk(vmSpec, name), { dataVolumeTemplates: templates.length === 0 ? null : templates });
}

function addDisk(
  vmSpec: VmSpec,
  { name, size }: { readonly name: string; readonly size: string },
  owner: DiskNaming,
): Json {
  const joined = `${owner.name}-${name}`;
  const claim = owner.takenClaims.includes(joined) ? hashedName(joined) : joined;
  const disk = encodeNewDisk(vmSpec, name);
  if (!owner.isTemplate) {
    return setDisk(vmSpec, name, { disk, volume: { name, persistentVolumeClaim: { claimName: claim } } });
  }
  const request = encodeMebibytes(claimBytesFor(parseQuantity(size) ?? 0, undefined));
  const template = encodeDataVolume({ claim, size: request, storageClass: "", source: { blank: {} } });
  return {
    ...setDisk(vmSpec, name, { disk, volume: { name, dataVolume: { name: claim } } }),
    dataVolumeTemplates: [...asObjects(vmSpec.dataVolumeTemplates), template],
  };
}

/** Describes each difference that needs a restart, such as `CPUs: 2 -> 4`. */
export function listHardwareChanges(from: VmSpec, to: VmSpec): readonly string[] {
  const [before, after] = [describeParts(from), describeParts(to)];
  return listResizedParts(from, to).map(
    (part) => `${part}: ${before.get(part) ?? "absent"} -> ${after.get(part) ?? "absent"}`,
  );
}

/** Names the parts that differ. The chart's policy guest-devices has the same names. */
export function listResizedParts(from: VmSpec, to: VmSpec): readonly string[] {
  const [before, after] = [describeParts(from), describeParts(to)];
  return [...new Set([...before.keys(), ...after.keys()])].filter((part) => before.get(part) !== after.get(part));
}

function describeParts(vmSpec: VmSpec): ReadonlyMap<string, string | undefined> {
  const { cpus, memory, disks, nics } = readHardware(vmSpec);
  return new Map([
    ["instance type", asText(vmSpec.instancetype?.name)],
    ["CPUs", String(cpus)],
    ["memory", memory],
    ...disks.map(({ name }) => [`disk ${name}`, "attached"] as const),
    ...nics.map(({ name, network }) => [`interface ${name}`, network] as const),
  ]);
}
