/** Names of a VMI's network interfaces inside its pod, as KubeVirt gives them. */
import { createHash } from "node:crypto";
import type { Vmi, VmiInterface, VmiSpec } from "./vmi.ts";

/** The pod network's interface is eth0; those of Multus are named by a hash of the network's name in the VMI. */
export function podInterfaceOf(spec: VmiSpec, { name }: VmiInterface): string {
  const network = (spec.networks ?? []).find((each) => each.name === name);
  return network?.multus === undefined ? "eth0" : `pod${hashOf(name)}`;
}

/** tap0 for eth0, else tap and the hash. */
export function tapNameOf(spec: VmiSpec, nic: VmiInterface): string {
  const podInterface = podInterfaceOf(spec, nic);
  return podInterface === "eth0" ? "tap0" : podInterface.replace(/^pod/, "tap");
}

/** Drops the "pod" prefix, because interface names are limited to 15 characters. */
export function bridgeNameOf(spec: VmiSpec, nic: VmiInterface): string {
  return `k6t-${podInterfaceOf(spec, nic).replace(/^pod/, "")}`;
}

type NetworkSelection = {
  readonly name: string;
  readonly namespace: string;
  readonly mac: string | undefined;
  readonly interface: string;
};

/** Lists the networks that the launcher pod requests from Multus (KubeVirt's pkg/network/multus/annotation.go). */
export function listNetworkSelections({ metadata, spec }: Vmi): NetworkSelection[] {
  return (spec.domain.devices.interfaces ?? []).flatMap((nic) => {
    const multus = spec.networks?.find(({ name }) => name === nic.name)?.multus;
    const [name, namespace = metadata.namespace] = multus?.networkName.split("/").reverse() ?? [];
    return name === undefined ? [] : [{ name, namespace, mac: nic.macAddress, interface: podInterfaceOf(spec, nic) }];
  });
}

const hashOf = (name: string): string => createHash("sha256").update(name).digest("hex").slice(0, 11);
