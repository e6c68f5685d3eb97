/** Cached summary of an unprotected VMI, with the fields that decide whether live protection is possible. */
import type { V1VirtualMachineInstanceStatus } from "@kubevirt-ui-ext/kubevirt-api/kubevirt";
import { type Json, asObjects, asText } from "../../../lib/json-merge.ts";
import { readMemorySize, readSockets } from "./guest-size.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { isMemoryDump } from "../../../api/kubevirt-defaults.ts";
import {
  type InstanceSpec,
  listInstanceInterfaces,
  type InstanceVolume,
  type InstanceInterface,
  type Validated,
} from "../../../api/kube-types.ts";

/** The parts of a spec that are equal in an instance and its template, unless one of the two was changed after the start. */
export type PluggableParts = {
  readonly sockets: number;
  readonly threadsPerSocket: number;
  readonly memoryBytes: number | undefined;
  /** The names of the volumes, each with its claim or its container image if it has one. */
  readonly volumes: readonly string[];
  /** The names of the interfaces, each with its network attachment if it has one. */
  readonly interfaces: readonly string[];
};

export type InstanceSummary = PluggableParts & {
  /** Versioned, if KubeVirt has reported the version. */
  readonly machineType: string | undefined;
  readonly cpuModel: string | undefined;
  readonly firmwareUuid: string | undefined;
  readonly firmwareSerial: string | undefined;
  /** The MAC addresses with which it runs, by interface. */
  readonly macs: Json;
  /** CPUs or memory have been hotplugged, or are about to be. */
  readonly isResized: boolean;
  readonly isPaused: boolean;
  /** KubeVirt is migrating the instance. */
  readonly isMigrating: boolean;
};

export const readPluggableParts = (spec: InstanceSpec): PluggableParts => ({
  sockets: readSockets(spec),
  threadsPerSocket: asCount(spec.domain?.cpu?.cores) * asCount(spec.domain?.cpu?.threads),
  memoryBytes: parseQuantity(readMemorySize(spec) ?? ""),
  volumes: asObjects(spec.volumes)
    .filter((volume) => !isMemoryDump(volume))
    .map(formatVolume),
  interfaces: listInstanceInterfaces(spec).map((each) => formatInterface(each, spec)),
});

/** KubeVirt takes 1 for a count that is absent or 0. */
const asCount = (count: unknown): number => Math.max(1, Number(count ?? 1));

/** Returns a fingerprint that changes whenever a volume or interface is hotplugged or unplugged. */
export const fingerprintDevices = ({ volumes, interfaces }: PluggableParts): string =>
  `${volumes.toSorted().join(", ")}; ${interfaces.toSorted().join(", ")}`;

function formatVolume(volume: InstanceVolume): string {
  const claim = asText(volume.persistentVolumeClaim?.claimName) ?? asText(volume.dataVolume?.name);
  return formatWithOrigin(volume, claim ?? asText(volume.containerDisk?.image));
}

function formatInterface(device: InstanceInterface, spec: InstanceSpec): string {
  const network = asObjects(spec.networks).find(({ name }) => name === device.name);
  return formatWithOrigin(device, asText(network?.multus?.networkName));
}

const formatWithOrigin = (part: { readonly name?: unknown }, origin: string | undefined): string =>
  `${asText(part.name) ?? ""}${origin === undefined ? "" : ` (${origin})`}`;

export type InstanceStatus = Validated<V1VirtualMachineInstanceStatus>;

export function summarizeInstance(spec: InstanceSpec, status: InstanceStatus): InstanceSummary {
  const conditions = status.conditions ?? [];
  const has = (type: string): boolean => conditions.some((each) => each.type === type && each.status === "True");
  const migration = status.migrationState;
  return {
    ...readPluggableParts(spec),
    machineType: asText(status.machine?.type) ?? asText(spec.domain?.machine?.type),
    cpuModel: asText(spec.domain?.cpu?.model),
    firmwareUuid: asText(spec.domain?.firmware?.uuid),
    firmwareSerial: asText(spec.domain?.firmware?.serial),
    macs: readMacs(spec, status),
    isResized: has("HotVCPUChange") || has("HotMemoryChange") || hasMoreMemory(status),
    isPaused: has("Paused"),
    isMigrating: migration !== undefined && migration.completed !== true && migration.failed !== true,
  };
}

/** The status also lists interfaces that only the guest agent knows, without a name. */
function readMacs(spec: InstanceSpec, status: InstanceStatus): Json {
  const entries = listInstanceInterfaces(spec).map((device) => {
    const reported = status.interfaces?.find(({ name }) => name === device.name);
    return [asText(device.name) ?? "", asText(device.macAddress) ?? asText(reported?.mac)] as const;
  });
  return Object.fromEntries(entries.filter(([, mac]) => mac !== undefined));
}

function hasMoreMemory({ memory }: InstanceStatus): boolean {
  const [atBoot, requested] = [memory?.guestAtBoot, memory?.guestRequested].map((size) => parseQuantity(size ?? ""));
  return atBoot !== undefined && requested !== undefined && atBoot !== requested;
}
