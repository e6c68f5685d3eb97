/**
 * Network blockers: networks that cannot follow a VM to its other replica. Unlike those of guest-blockers.ts, they
 * block only new protection: replication itself works, so an already protected VM gets a warning.
 */
import { type Json, readObjects, readPath, readText, asObjects, asText } from "../lib/json-merge.ts";
import { listFixedAddressBlockers } from "./fixed-addresses.ts";
import type { GuestBlocker } from "./guest-blockers.ts";
import { applyKubevirtDefaults } from "./kubevirt-defaults.ts";
import { findAttachmentKey, listAttachedInterfaces, parsePlugins } from "./network-attachments.ts";
import type { ObjectMeta } from "./object-meta.ts";
import { classifyOvn, validateOvnInterface } from "./ovn-networks.ts";
import { isPodsOwnNetwork, validatePodInterface } from "./pod-network.ts";
import {
  type InstanceSpec,
  listInstanceInterfaces,
  type InstanceInterface,
  type InstanceNetwork,
} from "./kube-types.ts";

/** Finds a NetworkAttachmentDefinition by `NAMESPACE/NAME`. One that is not found is not validated. */
export type FindAttachment = (key: string) => object | undefined;

/** On a ProtectedVM, with the value `true`: its owner accepts that a network does not follow the VM. */
export const ALLOW_NETWORK_LOSS_ANNOTATION = "twinrun.dev/allow-network-loss";

type Protection = {
  readonly metadata: Pick<ObjectMeta, "annotations">;
  readonly spec?: { readonly recoverFrom?: unknown } | undefined;
};

/** Whether even a new protection only gets a warning. After a disaster, a recovered VM has to start on whatever network it has. */
export const allowsNetworkLoss = ({ metadata, spec }: Protection): boolean =>
  metadata.annotations?.[ALLOW_NETWORK_LOSS_ANNOTATION] === "true" || spec?.recoverFrom !== undefined;

type Problem = Omit<GuestBlocker, "field">;

/** The `NAMESPACE/NAME` of each NetworkAttachmentDefinition that a VMI's spec names. */
export const listAttachmentKeys = (spec: InstanceSpec, namespace: string): readonly string[] =>
  asObjects(spec.networks).flatMap((network) => findAttachmentKey(network, namespace) ?? []);

export type NetworkedVm = {
  /** The spec and annotations of its VMIs. */
  readonly spec: InstanceSpec;
  readonly annotations: Json;
  readonly virtualMachine?: { readonly metadata: Pick<ObjectMeta, "annotations"> } | undefined;
};

export type NetworkEnvironment = {
  readonly namespace: string;
  /** Undefined if they are not known. */
  readonly namespaceLabels?: Json | undefined;
  readonly findAttachment: FindAttachment;
  /** Only for a VM that has a pair: the attachments on which each replica has its own MAC address. */
  readonly translatedNetworks?: readonly string[] | undefined;
};

export function listNetworkBlockers(vm: NetworkedVm, environment: NetworkEnvironment): readonly GuestBlocker[] {
  const spec = applyKubevirtDefaults(vm.spec);
  const ofInterfaces = listInstanceInterfaces(spec).flatMap((device, index) => {
    const name = asText(device.name) ?? "";
    const network = asObjects(spec.networks).find((each) => each.name === name);
    const problem = network && validateInterface(device, network, vm, environment);
    const field = `spec.domain.devices.interfaces[${index}]`;
    return problem === undefined ? [] : [{ ...problem, field, message: `interface ${name} ${problem.message}` }];
  });
  return [...ofInterfaces, ...listFixedAddressBlockers(vm.annotations, vm.virtualMachine?.metadata.annotations ?? {})];
}

function validateInterface(
  device: InstanceInterface,
  network: InstanceNetwork,
  vm: NetworkedVm,
  environment: NetworkEnvironment,
): Problem | undefined {
  const key = findAttachmentKey(network, environment.namespace);
  if (key === undefined || isPodsOwnNetwork(network)) {
    return validatePodInterface(device, network, environment.namespaceLabels);
  }
  const attached = listAttachedInterfaces(vm.spec, environment.namespace).find(({ name }) => name === device.name);
  if (attached === undefined) {
    return undefined;
  }
  const attachment = environment.findAttachment(key);
  const kind = classifyOvn(attachment);
  const isShared = environment.translatedNetworks?.includes(key) === false;
  return kind === undefined
    ? validateAttachment(key, attachment)
    : validateOvnInterface({ ...attached, kind, annotations: vm.annotations, isShared });
}

const BRIDGE_TYPES = ["bridge", "cnv-bridge"];
const WITHOUT_IPAM =
  "use a NetworkAttachmentDefinition without ipam, and set the address in the VM or by a DHCP server of that network";

function validateAttachment(key: string, attachment: object | undefined): Problem | undefined {
  if (attachment === undefined) {
    return undefined;
  }
  const plugins = parsePlugins(attachment);
  const types = plugins.flatMap((plugin) => readText(plugin, "type") ?? []);
  const withIpam = plugins.find((plugin) => (readText(plugin, "ipam", "type") ?? "") !== "");
  if (withIpam !== undefined) {
    return validateIpam(key, withIpam);
  }
  return types.some((type) => BRIDGE_TYPES.includes(type))
    ? undefined
    : unfiltered(`${key} (type ${types[0] ?? "unknown"})`, "use a NetworkAttachmentDefinition of type bridge");
}

function validateIpam(key: string, plugin: Json): Problem {
  const type = readText(plugin, "ipam", "type") ?? "";
  const hasAddress =
    readObjects(plugin, "ipam", "addresses").length > 0 || readPath(plugin, "args", "cni", "ips") !== undefined;
  if (type === "static" && hasAddress) {
    // Both pods get the same address, so it follows the VM.
    return unfiltered(`${key} (ipam static)`, WITHOUT_IPAM);
  }
  const effect =
    type === "static"
      ? "needs an address, which KubeVirt does not request, so no pod starts"
      : "leases the VM's address to one pod, and gives it away after a failover";
  return {
    code: "AddressIsFromIpam",
    severity: "refused",
    message: `is on ${key}, whose ipam (${type}) ${effect}`,
    remedy: WITHOUT_IPAM,
  };
}

/** The agent's filter (agent/standby-filter.ts) covers only Linux bridges, and pods without an IPv4 address there. */
const unfiltered = (network: string, remedy: string): Problem => ({
  code: "StandbyAttractsTraffic",
  severity: "limited",
  message: `is on ${network}, where the pod of a new standby can attract the VM's traffic for up to 5 s`,
  remedy,
});

/** `spec` is that of a VMI. */
export const hasPodNetwork = (spec: InstanceSpec | undefined): boolean =>
  asObjects(spec?.networks).some(({ pod }) => pod !== undefined);
