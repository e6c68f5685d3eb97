/** Readers for the NetworkAttachmentDefinitions of a VMI's spec. */
import { type Json, parseJsonObject, readObjects, readText, asText, asObjects } from "../lib/json-merge.ts";
import { isBridged } from "./guest-blockers.ts";
import { podDevicesOf } from "./mac-translation.ts";
import {
  type InstanceInterface,
  type InstanceNetwork,
  type InstanceSpec,
  listInstanceInterfaces,
} from "./kube-types.ts";

export type AttachedInterface = {
  readonly name: string;
  readonly device: InstanceInterface;
  /** The `NAMESPACE/NAME` of its definition. */
  readonly key: string;
  /** The prefix of Kube-OVN's annotations for it. */
  readonly provider: string;
};

/** The `NAMESPACE/NAME` of a network's definition; undefined for the pod network. */
export function findAttachmentKey(network: InstanceNetwork, namespace: string): string | undefined {
  const name = asText(network.multus?.networkName);
  return name === undefined || name.includes("/") ? name : `${namespace}/${name}`;
}

/** Lists the interfaces that are bridged to a secondary network. */
export function listAttachedInterfaces(spec: InstanceSpec, namespace: string): readonly AttachedInterface[] {
  const networks = asObjects(spec.networks).filter((each) => each.multus?.default !== true);
  const keys = new Map(networks.map((each) => [each.name, findAttachmentKey(each, namespace)]));
  return listInstanceInterfaces(spec).flatMap((device) => {
    const name = asText(device.name) ?? "";
    const key = keys.get(name);
    if (key === undefined || !isBridged(device)) {
      return [];
    }
    const isRepeated = [...keys.values()].filter((each) => each === key).length > 1;
    return [{ name, device, key, provider: providerOf(key) + (isRepeated ? `.${podDevicesOf(name).requested}` : "") }];
  });
}

/** The `spec.provider` of the Kube-OVN Subnet that belongs to a definition. */
export const providerOf = (key: string): string => `${key.split("/").toReversed().join(".")}.ovn`;

/** A CNI configuration is one plugin or a list. It is empty if Multus reads it from a file on the node. */
export function parsePlugins(attachment: object | undefined): readonly Json[] {
  const config = parseJsonObject(readText(attachment, "spec", "config"));
  return [config, ...readObjects(config, "plugins")];
}
