/**
 * The memory that protection adds to a launcher. Shared 4 KiB pages cost about 6.3 MiB of kernel memory per GiB, of which KubeVirt
 * plans 2, and the shim has its buffers. Under a limit of the VM's size, a large QEMU is killed once all its memory is touched.
 */
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { encodeSize } from "../../../lib/size.ts";
import { readMemorySize, asQuantity } from "./guest-size.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";

/**
 * For the shim: 32 MiB of buffered output, up to 10 MiB for checkpoints, and about 5 MiB for copies of the ROMs and the UEFI flash.
 * Its dirty bitmap, 33 KiB per GiB, is part of the fraction.
 */
const RESERVE_BYTES = 64 * 2 ** 20;
const RESERVE_FRACTION = 0.005;

const readResource = (spec: InstanceSpec, field: "requests" | "limits"): number | undefined =>
  parseQuantity(asQuantity(spec.domain?.resources?.[field]?.["memory"]) ?? "");

const hasDedicatedCpus = (spec: InstanceSpec): boolean => spec.domain?.cpu?.dedicatedCpuPlacement === true;

/** With dedicated CPUs, KubeVirt limits the pod to its request. */
const readLimit = (spec: InstanceSpec, guestBytes: number): number =>
  readResource(spec, "limits") ?? (hasDedicatedCpus(spec) ? (readResource(spec, "requests") ?? guestBytes) : Infinity);

/**
 * Returns the merge patch of a VMI's `domain` that fits the reserve under its limit, or undefined if it needs none. Huge pages have
 * no such cost, and a limit below the VM's size is deliberate.
 */
export function planMemoryReserve(spec: InstanceSpec): Json | undefined {
  const guest = readMemorySize(spec) ?? "";
  const guestBytes = parseQuantity(guest) ?? 0;
  const neededBytes = guestBytes * (1 + RESERVE_FRACTION) + RESERVE_BYTES;
  const limit = readLimit(spec, guestBytes);
  if (limit < guestBytes || limit >= neededBytes || spec.domain?.memory?.hugepages !== undefined) {
    return undefined;
  }
  const limits = { memory: encodeSize(neededBytes) };
  // A request that equals the limit follows it, so that the pod keeps its QoS class. The size would follow both unless it is named.
  const isGuaranteed = (readResource(spec, "requests") ?? limit) === limit;
  return { memory: { guest }, resources: isGuaranteed ? { requests: limits, limits } : { limits } };
}

/** Without a request, KubeVirt derives one from the VM's size. */
export const readRequestedBytes = (spec: InstanceSpec): number | undefined =>
  readResource(spec, "requests") ?? parseQuantity(readMemorySize(spec) ?? "");

/** The request of a VMI with the reserve; undefined if the reserve leaves the request as it is. */
export const findRaisedRequestBytes = (spec: InstanceSpec): number | undefined =>
  readResource({ domain: planMemoryReserve(spec) }, "requests");

export const addMemoryReserve = (spec: InstanceSpec): Json => mergeJson(spec, { domain: planMemoryReserve(spec) });
