/** Readers for the NetworkAttachmentDefinitions of a VMI's spec. */
import { type Json, parseJsonObject, readObjects, readPath, readText } from "../lib/json-merge.ts";
import { isBridged } from "./guest-blockers.ts";
import { podDevicesOf } from "./mac-translation.ts";

export type AttachedInterface = {
  readonly name: string;
  readonly device: Json;
  /** The `NAMESPACE/NAME` of its definition. */
  readonly key: string;
  /** The prefix of Kube-OVN's annotations for it. */
  readonly provider: string;
};

/** The `NAMESPACE/NAME` of a network's definition; undefined for the pod network. */
export function findAttachmentKey(network: Json, namespace: string): string | undefined {
  const name = readText(network, "multus", "networkName");
  return name === undefined || name.includes("/") ? name : `${namespace}/${name}`;
}

/** Lists the interfaces that are bridged to a secondary network. */
export function listAttachedInterfaces(spec: Json, namespace: string): readonly AttachedInterface[] {
  const networks = readObjects(spec, "networks").filter((each) => readPath(each, "multus", "default") !== true);
  const keys = new Map(networks.map((each) => [each["name"], findAttachmentKey(each, namespace)]));
  return readObjects(spec, "domain", "devices", "interfaces").flatMap((device) => {
    const name = readText(device, "name") ?? "";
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
