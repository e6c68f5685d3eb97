/** Reads and writes CPUs, memory, NICs and disks in a VirtualMachine's spec. */
import { applyKubevirtDefaults } from "../../../api/kubevirt-defaults.ts";
import { type Json, asObject, asText, asObjects } from "../../../lib/json-merge.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { readMemorySize, readSockets } from "./guest-size.ts";
import { POD_NETWORK } from "../../../api/hardware-limits.ts";
import { type VmSpec, type InstanceSpec, listInstanceDisks, type InstanceNetwork } from "../../../api/kube-types.ts";

export type VmHardware = {
  readonly cpus: number;
  readonly memory: string;
  readonly nics: readonly { readonly name: string; readonly network: string }[];
  /** `claim` is undefined for a disk that lives in the pod. */
  readonly disks: readonly { readonly name: string; readonly claim: string | undefined; readonly isCdrom: boolean }[];
};

/** The spec of the instance, with what KubeVirt adds to it. */
export const readInstanceSpec = (vmSpec: VmSpec): InstanceSpec =>
  applyKubevirtDefaults(asObject(vmSpec.template?.spec));

export const readItemName = (item: { readonly name?: unknown }): string => asText(item.name) ?? "";

export function readHardware(vmSpec: VmSpec): VmHardware {
  const instance = readInstanceSpec(vmSpec);
  const count = (part: "cores" | "threads"): number => Number(instance.domain?.cpu?.[part]) || 1;
  const volumes = new Map(asObjects(instance.volumes).map((volume) => [readItemName(volume), volume]));
  return {
    cpus: readSockets(instance) * count("cores") * count("threads"),
    memory: readMemorySize(instance) ?? "",
    nics: asObjects(instance.networks).map((network) => ({
      name: readItemName(network),
      network: asText(network.multus?.networkName) ?? POD_NETWORK,
    })),
    disks: listInstanceDisks(instance).map((disk) => ({
      name: readItemName(disk),
      claim:
        asText(volumes.get(readItemName(disk))?.persistentVolumeClaim?.claimName) ??
        asText(volumes.get(readItemName(disk))?.dataVolume?.name),
      isCdrom: disk.cdrom !== undefined,
    })),
  };
}

/** Builds a merge patch of the VMI's `domain`. Unchanged values keep their form, such as two sockets. */
export function encodeGuestSize(vmSpec: VmSpec, { cpus, memory }: Pick<VmHardware, "cpus" | "memory">): Json {
  const before = readHardware(vmSpec);
  const changed = {
    cpus: cpus === before.cpus ? undefined : cpus,
    memory: memory === before.memory ? undefined : memory,
  };
  return {
    ...(changed.cpus === undefined ? {} : { cpu: { sockets: null, threads: null, cores: cpus } }),
    ...(changed.memory === undefined ? {} : { memory: { guest: memory, maxGuest: null } }),
    ...encodeResources(vmSpec, changed),
  };
}

/**
 * A merge patch of `domain` that makes the existing requests and limits follow a new size. KubeVirt refuses a guest whose memory
 * does not fit them. Each CPU keeps its share, so that overcommitted CPUs stay so, and dedicated ones stay whole.
 */
export function encodeResources(
  vmSpec: VmSpec,
  { cpus, memory }: { cpus: number | undefined; memory: string | undefined },
): Json {
  const scale = (amount: unknown): string | undefined => {
    const cores = typeof amount === "string" ? parseQuantity(amount) : amount;
    if (cpus === undefined || typeof cores !== "number") {
      return undefined;
    }
    const millicores = Math.ceil((Math.round(cores * 1_000) * cpus) / readHardware(vmSpec).cpus);
    return millicores % 1_000 === 0 ? String(millicores / 1_000) : `${millicores}m`;
  };
  const patches = (["requests", "limits"] as const).flatMap((field) => {
    const amounts = asObject(vmSpec.template?.spec?.domain?.resources?.[field]);
    const patch = omitUndefined({ cpu: scale(amounts["cpu"]), memory: "memory" in amounts ? memory : undefined });
    return Object.keys(patch).length === 0 ? [] : [[field, patch] as const];
  });
  return patches.length === 0 ? {} : { resources: Object.fromEntries(patches) };
}

/** The item of `interfaces` and that of `networks`. */
export const encodeNic = (
  name: string,
  network: string,
  more: Json,
): { readonly nic: Json; readonly network: InstanceNetwork } =>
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
