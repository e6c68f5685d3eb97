/**
 * CPU and memory size of a guest, following KubeVirt's defaults (pkg/defaults): explicit values first, then resources.
 * Setting sockets and memory explicitly disables those defaults, so the results must match.
 */
import { parseQuantity } from "../../../lib/quantity.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";
import { asObject, asText } from "../../../lib/json-merge.ts";

/** The guest's memory as a quantity; undefined where KubeVirt would refuse the guest for having none. */
export const readMemorySize = (instanceSpec: InstanceSpec): string | undefined =>
  asQuantity(instanceSpec.domain?.memory?.guest) ??
  asQuantity(instanceSpec.domain?.resources?.requests?.["memory"]) ??
  asQuantity(instanceSpec.domain?.resources?.limits?.["memory"]);

export function readSockets(instanceSpec: InstanceSpec): number {
  const cpu = asObject(instanceSpec.domain?.cpu);
  const isUnset = (count: unknown): boolean => (count ?? 0) === 0;
  if (![cpu.sockets, cpu.cores, cpu.threads].every(isUnset)) {
    return isUnset(cpu.sockets) ? 1 : Number(cpu.sockets);
  }
  const given =
    asQuantity(instanceSpec.domain?.resources?.limits?.["cpu"]) ??
    asQuantity(instanceSpec.domain?.resources?.requests?.["cpu"]);
  return Math.max(1, Math.ceil(parseQuantity(given ?? "1") ?? 1));
}

const PLUGGABLE_FROM_BYTES = 2 ** 30;
const PLUGGABLE_BLOCK_BYTES = 2 ** 21;

/**
 * True if KubeVirt may reserve capacity for memory hotplug unless maxGuest prevents it. For other guests it reserves
 * none, and rejects a VirtualMachine that sets maxGuest.
 */
export function isMemoryPluggable(instanceSpec: InstanceSpec): boolean {
  const bytes = parseQuantity(readMemorySize(instanceSpec) ?? "") ?? 0;
  const architecture = instanceSpec.architecture ?? "amd64";
  const isFixed =
    instanceSpec.domain?.cpu?.realtime !== undefined ||
    instanceSpec.domain?.cpu?.numa?.guestMappingPassthrough !== undefined;
  return bytes >= PLUGGABLE_FROM_BYTES && bytes % PLUGGABLE_BLOCK_BYTES === 0 && architecture === "amd64" && !isFixed;
}

/** A number is a quantity too, in JSON. */
export const asQuantity = (value: unknown): string | undefined =>
  typeof value === "number" ? String(value) : asText(value);
