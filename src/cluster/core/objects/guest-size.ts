/**
 * CPU and memory size of a guest, following KubeVirt's defaults (pkg/defaults): explicit values first, then resources.
 * Setting sockets and memory explicitly disables those defaults, so the results must match.
 */
import { type Json, readObject, readPath } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";

/** The guest's memory as a quantity; undefined where KubeVirt would refuse the guest for having none. */
export const readMemorySize = (instanceSpec: Json): string | undefined =>
  readQuantity(instanceSpec, "domain", "memory", "guest") ??
  readQuantity(instanceSpec, "domain", "resources", "requests", "memory") ??
  readQuantity(instanceSpec, "domain", "resources", "limits", "memory");

export function readSockets(instanceSpec: Json): number {
  const cpu = readObject(instanceSpec, "domain", "cpu");
  const isUnset = (part: string): boolean => (cpu[part] ?? 0) === 0;
  if (!["sockets", "cores", "threads"].every(isUnset)) {
    return isUnset("sockets") ? 1 : Number(cpu["sockets"]);
  }
  const given =
    readQuantity(instanceSpec, "domain", "resources", "limits", "cpu") ??
    readQuantity(instanceSpec, "domain", "resources", "requests", "cpu");
  return Math.max(1, Math.ceil(parseQuantity(given ?? "1") ?? 1));
}

const PLUGGABLE_FROM_BYTES = 2 ** 30;
const PLUGGABLE_BLOCK_BYTES = 2 ** 21;

/**
 * True if KubeVirt may reserve capacity for memory hotplug unless maxGuest prevents it. For other guests it reserves
 * none, and rejects a VirtualMachine that sets maxGuest.
 */
export function isMemoryPluggable(instanceSpec: Json): boolean {
  const bytes = parseQuantity(readMemorySize(instanceSpec) ?? "") ?? 0;
  const architecture = readPath(instanceSpec, "architecture") ?? "amd64";
  const isFixed =
    readPath(instanceSpec, "domain", "cpu", "realtime") !== undefined ||
    readPath(instanceSpec, "domain", "cpu", "numa", "guestMappingPassthrough") !== undefined;
  return bytes >= PLUGGABLE_FROM_BYTES && bytes % PLUGGABLE_BLOCK_BYTES === 0 && architecture === "amd64" && !isFixed;
}

/** A number is a quantity too, in JSON. */
export function readQuantity(value: unknown, ...path: readonly string[]): string | undefined {
  const found = readPath(value, ...path);
  return (typeof found === "string" && found !== "") || typeof found === "number" ? String(found) : undefined;
}
