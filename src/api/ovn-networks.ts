/** Classification of OVN attachments: on which of them a VM's connections survive by MAC address translation (mac-translation.ts). */
import { type Json, readText } from "../lib/json-merge.ts";
import type { GuestBlocker } from "./guest-blockers.ts";
import { type AttachedInterface, listAttachedInterfaces, parsePlugins } from "./network-attachments.ts";

/** `ipam` is every other network of OVN-Kubernetes: one with subnets, which includes layer3 and primary networks. */
export type OvnKind = "localnet" | "layer2" | "ipam" | "kube-ovn";

type Problem = Omit<GuestBlocker, "field">;

/** Undefined for a NetworkAttachmentDefinition of any other type. */
export function classifyOvn(attachment: object | undefined): OvnKind | undefined {
  const plugins = parsePlugins(attachment);
  const plugin = plugins.find(({ type }) => type === "ovn-k8s-cni-overlay");
  if (plugin === undefined) {
    return plugins.some(({ type }) => type === "kube-ovn") ? "kube-ovn" : undefined;
  }
  const hasIpam = (readText(plugin, "subnets") ?? "").trim() !== "" || plugin["role"] === "primary";
  return (["localnet", "layer2"] as const).find((each) => each === plugin["topology"] && !hasIpam) ?? "ipam";
}

/**
 * True if a VMI is on a network where each replica needs its own hostname. KubeVirt copies it into the pod's label
 * vm.kubevirt.io/name. OVN-Kubernetes 1.1 to 1.3 take two pods with one value for a live migration, and disable one port.
 */
export const needsUniqueHostnames = (
  spec: Json,
  namespace: string,
  findAttachment: (key: string) => object | undefined,
): boolean =>
  listAttachedInterfaces(spec, namespace).some(({ key }) =>
    ["layer2", "localnet"].includes(classifyOvn(findAttachment(key)) ?? ""),
  );

const forwardingOf = (provider: string): string => `${provider}.kubernetes.io/layer2_forward`;
const securityOf = (provider: string): string => `${provider}.kubernetes.io/port_security`;

/** Whether a pod's port on Kube-OVN gets the frames for unknown addresses, and may send for them. */
export const isFlooded = (annotations: Json, provider: string): boolean =>
  annotations[forwardingOf(provider)] === "true" && annotations[securityOf(provider)] !== "true";

export type OvnInterface = Pick<AttachedInterface, "key" | "provider"> & {
  readonly kind: OvnKind;
  /** Those of the VMI's template. */
  readonly annotations: Json;
  /** The VM is protected with one MAC address for both replicas. */
  readonly isShared: boolean;
};

export function validateOvnInterface(ovn: OvnInterface): Problem | undefined {
  const { key, kind, isShared } = ovn;
  if (kind === "ipam") {
    return {
      code: "AddressIsFromIpam",
      severity: "refused",
      message: `is on ${key}, where OVN-Kubernetes ties the VM's IP address to one pod`,
      remedy:
        "use a secondary localnet or layer2 network without subnets (ipam.mode: Disabled), and set the address in the VM or " +
        "by a DHCP server of that network",
    };
  }
  if (isShared) {
    const effect = kind === "localnet" ? "pods on the standby's node cannot reach it" : "traffic does not follow it";
    return {
      code: "NetworkIsOvn",
      severity: "refused",
      message: `is on ${key}, and the VM was protected with one MAC address for both replicas, so ${effect}`,
      remedy: "unprotect the VM and protect it again, without the annotation twinrun.dev/allow-network-loss",
    };
  }
  return kind === "kube-ovn" ? validateKubeOvn(ovn) : undefined;
}

/** The user sets the annotation, because nothing outside the VM shows that its address is static. */
function validateKubeOvn({ key, provider, annotations }: OvnInterface): Problem {
  const useStatic = "set a static address in the guest OS, and reserve it in excludeIps of the Subnet";
  if (isFlooded(annotations, provider)) {
    return {
      code: "AddressMustBeStatic",
      severity: "limited",
      message: `is on ${key}, where an address that Kube-OVN assigns or serves by DHCP does not follow the VM`,
      remedy: useStatic,
    };
  }
  const steps = [
    ...(annotations[securityOf(provider)] === "true" ? [`remove the annotation ${securityOf(provider)}`] : []),
    ...(annotations[forwardingOf(provider)] === "true"
      ? []
      : [`annotate the VM's template with ${forwardingOf(provider)}: "true"`]),
  ];
  return {
    code: "NetworkIsOvn",
    severity: "refused",
    message: `is on ${key} (type kube-ovn), which ties the VM's addresses to one pod`,
    remedy: `${useStatic}; then ${steps.join(" and ")}`,
  };
}
