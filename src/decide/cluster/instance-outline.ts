/** What the operator keeps of an ordinary instance: enough to tell whether its guest can be protected while it runs. */
import { isJson, type Json, readObjects, readPath, readText } from "../../lib/json-merge.ts";
import { readMemorySize, readSockets } from "./guest-size.ts";
import { parseQuantity } from "./quantity.ts";

/** The parts of a spec that KubeVirt changes in a guest that runs, and that are equal in an instance and its template otherwise. */
export type PluggableParts = {
  readonly sockets: number;
  readonly memoryBytes: number | undefined;
  /** The names of the volumes, each with its claim if it has one. */
  readonly volumes: readonly string[];
  readonly interfaces: readonly string[];
};

export type InstanceOutline = PluggableParts & {
  /** With its version, if KubeVirt has told it. */
  readonly machineType: string | undefined;
  readonly cpuModel: string | undefined;
  readonly firmwareUuid: string | undefined;
  readonly firmwareSerial: string | undefined;
  /** Processors or memory were plugged in since the start, or are about to be. */
  readonly isResized: boolean;
  readonly isPaused: boolean;
  /** KubeVirt is migrating the instance. */
  readonly isMigrating: boolean;
};

/** `spec` is that of an instance or of a template. */
export const readPluggableParts = (spec: Json): PluggableParts => ({
  sockets: readSockets(spec),
  memoryBytes: parseQuantity(readMemorySize(spec) ?? ""),
  volumes: readObjects(spec, "volumes").map(nameVolume),
  interfaces: readObjects(spec, "domain", "devices", "interfaces").map((each) => readText(each, "name") ?? ""),
});

/** A text that changes whenever a volume or an interface is plugged in or out. */
export const nameDevices = ({ volumes, interfaces }: PluggableParts): string =>
  `${volumes.toSorted().join(", ")}; ${interfaces.toSorted().join(", ")}`;

function nameVolume(volume: Json): string {
  const claim = readText(volume, "persistentVolumeClaim", "claimName") ?? readText(volume, "dataVolume", "name");
  return `${readText(volume, "name") ?? ""}${claim === undefined ? "" : ` (${claim})`}`;
}

/** `spec` and `status` are those of a VirtualMachineInstance, as the API server gives them. */
export function outlineInstance(spec: Json, status: Json): InstanceOutline {
  const conditions = readObjects(status, "conditions");
  const has = (type: string): boolean => conditions.some((each) => each["type"] === type && each["status"] === "True");
  const migration = readPath(status, "migrationState");
  return {
    ...readPluggableParts(spec),
    machineType: readText(status, "machine", "type") ?? readText(spec, "domain", "machine", "type"),
    cpuModel: readText(spec, "domain", "cpu", "model"),
    firmwareUuid: readText(spec, "domain", "firmware", "uuid"),
    firmwareSerial: readText(spec, "domain", "firmware", "serial"),
    isResized: has("HotVCPUChange") || has("HotMemoryChange") || hasMoreMemory(status),
    isPaused: has("Paused"),
    isMigrating: isJson(migration) && migration["completed"] !== true && migration["failed"] !== true,
  };
}

function hasMoreMemory(status: Json): boolean {
  const [atBoot, requested] = ["guestAtBoot", "guestRequested"].map((field) =>
    parseQuantity(readText(status, "memory", field) ?? ""),
  );
  return atBoot !== undefined && requested !== undefined && atBoot !== requested;
}
