/** Reads and writes CPUs, memory, NICs and disks in a VirtualMachine's spec. */
import { applyKubevirtDefaults } from "../../../api/kubevirt-defaults.ts";
import { type Json, readObject, readObjects, readPath, readText } from "../../../lib/json-merge.ts";
import { readMemorySize, readSockets } from "./guest-size.ts";
import { POD_NETWORK } from "../../../api/hardware-limits.ts";

export type VmHardware = {
  readonly cpus: number;
  readonly memory: string;
  readonly nics: readonly { readonly name: string; readonly network: string }[];
  /** `claim` is undefined for a disk that lives in the pod. */
  readonly disks: readonly { readonly name: string; readonly claim: string | undefined; readonly isCdrom: boolean }[];
};

/** The spec of the instance, with what KubeVirt adds to it. */
export const readInstanceSpec = (vmSpec: Json): Json => applyKubevirtDefaults(readObject(vmSpec, "template", "spec"));

export const readItemName = (item: Json): string => readText(item, "name") ?? "";

export function readHardware(vmSpec: Json): VmHardware {
  const instance = readInstanceSpec(vmSpec);
  const count = (part: string): number => Number(readPath(instance, "domain", "cpu", part)) || 1;
  const volumes = new Map(readObjects(instance, "volumes").map((volume) => [readItemName(volume), volume]));
  return {
    cpus: readSockets(instance) * count("cores") * count("threads"),
    memory: readMemorySize(instance) ?? "",
    nics: readObjects(instance, "networks").map((network) => ({
      name: readItemName(network),
      network: readText(network, "multus", "networkName") ?? POD_NETWORK,
    })),
    disks: readObjects(instance, "domain", "devices", "disks").map((disk) => ({
      name: readItemName(disk),
      claim:
        readText(volumes.get(readItemName(disk)), "persistentVolumeClaim", "claimName") ??
        readText(volumes.get(readItemName(disk)), "dataVolume", "name"),
      isCdrom: disk["cdrom"] !== undefined,
    })),
  };
}

/** Builds a merge patch of the VMI's `domain`. Unchanged values keep their form, such as two sockets. */
export function encodeGuestSize(vmSpec: Json, { cpus, memory }: Pick<VmHardware, "cpus" | "memory">): Json {
  const before = readHardware(vmSpec);
  // KubeVirt refuses a guest whose memory does not fit what its pod asks for.
  const resources = Object.entries(readObject(vmSpec, "template", "spec", "domain", "resources"))
    .filter(([, amounts]) => readPath(amounts, "memory") !== undefined)
    .map(([field]) => [field, { memory }] as const);
  const withResources = resources.length === 0 ? {} : { resources: Object.fromEntries(resources) };
  return {
    ...(cpus === before.cpus ? {} : { cpu: { sockets: null, threads: null, cores: cpus } }),
    ...(memory === before.memory ? {} : { memory: { guest: memory, maxGuest: null }, ...withResources }),
  };
}

/** The item of `interfaces` and that of `networks`. */
export const encodeNic = (name: string, network: string, more: Json): { readonly nic: Json; readonly network: Json } =>
  network === POD_NETWORK
    ? { nic: { name, ...more, masquerade: {} }, network: { name, pod: {} } }
    : { nic: { name, ...more, bridge: {} }, network: { name, multus: { networkName: network } } };

type NewVolume = {
  readonly claim: string;
  readonly source: Json;
  readonly size?: string;
  readonly storageClass: string;
  readonly accessModes?: unknown;
};

/**
 * An item of `dataVolumeTemplates`. A clone without a size is as large as its source. Without an access mode, CDI creates no claim
 * for a class whose StorageProfile is empty, such as local-path.
 */
export const encodeDataVolume = ({ claim, source, size, storageClass, accessModes }: NewVolume): Json => ({
  metadata: { name: claim },
  spec: {
    source,
    storage: {
      accessModes: accessModes ?? ["ReadWriteOnce"],
      ...(storageClass === "" ? {} : { storageClassName: storageClass }),
      ...(size === undefined ? {} : { resources: { requests: { storage: size } } }),
    },
  },
});
