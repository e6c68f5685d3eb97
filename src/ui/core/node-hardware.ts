/** Node details: hardware from the Node object, links and faults from the status of its guests. */
import type { FaultStatus } from "../../api/fault.ts";
import { LINK_CAPACITY_ANNOTATION, REPLICATION_LINKS_ANNOTATION } from "../../api/requests.ts";
import { formatSize } from "../../lib/size.ts";
import { readUplinkAnnotation } from "../../cluster/core/objects/node-eligibility.ts";
import { parseQuantity } from "../../lib/quantity.ts";
import { formatHardwareFault } from "../../cluster/core/faults/hardware-faults.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { readReplicationSummary, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

const HOST_MODEL_LABEL = "host-model-cpu.node.kubevirt.io/";
const KVM_DEVICE = "devices.kubevirt.io/kvm";

const joinKnown = (...parts: readonly (string | undefined)[]): string =>
  parts.filter((part) => part !== undefined && part !== "").join(", ");

function formatCapacity({ status }: Node, resource: string): string {
  const format = (amount: string | undefined, after: string): string | undefined => {
    const bytes = parseQuantity(amount ?? "");
    return bytes === undefined ? undefined : `${formatSize(bytes)}${after}`;
  };
  return joinKnown(format(status?.capacity?.[resource], ""), format(status?.allocatable?.[resource], " for pods"));
}

function formatCpus({ metadata, status }: Node): string {
  const model = Object.keys(metadata.labels ?? {}).find((label) => label.startsWith(HOST_MODEL_LABEL));
  return joinKnown(status?.capacity?.["cpu"], model?.slice(HOST_MODEL_LABEL.length), status?.nodeInfo?.architecture);
}

export function formatNodeSize({ status }: Node): string {
  const { cpu, memory = "" } = status?.capacity ?? {};
  const bytes = parseQuantity(memory);
  return joinKnown(cpu === undefined ? "" : `${cpu} CPUs`, bytes === undefined ? "" : formatSize(bytes));
}

function formatKvm({ status }: Node): string {
  const devices = status?.allocatable?.[KVM_DEVICE];
  return devices === undefined ? "" : devices === "0" ? "no KVM" : "KVM";
}

function formatLinks({ metadata: { annotations = {} } }: Node): string {
  const capacity = annotations[LINK_CAPACITY_ANNOTATION];
  const links =
    annotations[REPLICATION_LINKS_ANNOTATION]?.split(",").map((link) => link.trim().replace("=", " at ")) ?? [];
  return joinKnown(...links, capacity === undefined ? undefined : `${capacity} MiB/s together`);
}

/** Omits values that the Node does not report. */
export function listNodeHardware(node: Node): readonly (readonly [name: string, value: string])[] {
  const { nodeInfo, addresses = [] } = node.status ?? {};
  const all = [
    ["CPUs", formatCpus(node)],
    ["Memory", formatCapacity(node, "memory")],
    ["System disk", formatCapacity(node, "ephemeral-storage")],
    ["System", joinKnown(nodeInfo?.osImage, nodeInfo?.kernelVersion, formatKvm(node))],
    ["Address", joinKnown(...addresses.filter(({ type }) => type === "InternalIP").map(({ address }) => address))],
    ["Replication links", formatLinks(node)],
    ["Uplinks", joinKnown(...readUplinkAnnotation(node))],
  ] as const;
  return all.filter(([, value]) => value !== "");
}

/**
 * Lists problems reported by the kubelet and problem detectors. All conditions but Ready are True when something is wrong.
 */
export const listNodeProblemConditions = ({ status }: Node): readonly string[] =>
  (status?.conditions ?? [])
    .filter(({ type, status: is }) => is === "True" && /Pressure$|Unavailable$|Problem$|Deadlock$|^Readonly/.test(type))
    .map(({ type, message = "" }) => joinKnown(type, message));

export type LinkToPeer = {
  readonly peer: string;
  readonly name: string;
  readonly alive: boolean;
  readonly rttMs: number | undefined;
};

/** Each link to each other node once: down if it is for any guest, with the longest round trip. Those that are down come first. */
export function listLinksToPeers(node: string, vms: readonly ProtectedVmView[]): readonly LinkToPeer[] {
  const seen = vms.flatMap((vm) => {
    const sides = [vm.status?.primary?.node, vm.status?.standby?.node];
    const peer = sides.includes(node) ? sides.find((each) => each !== node) : undefined;
    return peer === undefined ? [] : readReplicationSummary(vm).links.map((link) => ({ ...link, peer }));
  });
  const key = ({ alive, peer, name }: LinkToPeer): string => `${String(alive)} ${peer} ${name}`;
  return [...Map.groupBy(seen, ({ peer, name }) => `${peer} ${name}`).values()]
    .map((same) => {
      const times = same.flatMap(({ rttMs }) => rttMs ?? []);
      const { peer = "", name = "" } = same[0] ?? {};
      return {
        peer,
        name,
        alive: same.every(({ alive }) => alive),
        rttMs: times.length === 0 ? undefined : Math.max(...times),
      };
    })
    .toSorted((one, other) => (key(one) < key(other) ? -1 : 1));
}

/** Lists each degraded hardware part once, with its remedy. */
export function listDegradedHardware(node: string, vms: readonly ProtectedVmView[]): readonly string[] {
  const faults = vms.flatMap(({ status }) => status?.hardwareFaults ?? []).filter((fault) => fault.node === node);
  return [...new Map(faults.map((fault) => [fault.part, `${formatHardwareFault(fault)}; ${fault.remedy}`])).values()];
}

/** The components of the node that do not work or are isolated, each once, whichever guest has seen it. */
export function listFailedComponents(node: string, vms: readonly ProtectedVmView[]): readonly FaultStatus[] {
  const faults = vms
    .flatMap(({ status }) => status?.faults ?? [])
    .filter((fault) => fault.node === node && fault.state !== "InService");
  return [...new Map(faults.map((fault) => [fault.component, fault])).values()];
}
