/**
 * The MAC addresses of a replica on OVN networks (api/mac-translation.ts).
 *
 * The replica on which the VM was first started requests the VM's address, so an adopted VirtualMachine keeps its own. Every other
 * replica derives one from its suffix, because the port of a lost replica stays until its pod is deleted.
 */
import { normalizeMacAddresses } from "../../../api/mac-addresses.ts";
import { formatMacTranslations, type MacTranslation } from "../../../api/mac-translation.ts";
import { listAttachedInterfaces } from "../../../api/network-attachments.ts";
import { isFlooded } from "../../../api/ovn-networks.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { mergeJson, asText } from "../../../lib/json-merge.ts";
import { sha256 } from "../../../lib/sha.ts";
import type { GuestSource } from "./guest-source.ts";
import { listInstanceInterfaces } from "../../../api/kube-types.ts";

export type TranslationPlan = {
  /** The `NAMESPACE/NAME` of each NetworkAttachmentDefinition with an address per replica. */
  readonly networks: readonly string[];
  readonly replicas: readonly { readonly suffix: string; readonly isOrigin: boolean }[];
};

type Instance = Pick<GuestSource, "labels" | "annotations" | "spec">;
/** `namespace` is that of the VM. */
type Replica = { readonly namespace: string; readonly suffix: string };

/** `instance` has the VM's own addresses. An adopted template may have the annotation of an earlier pass. */
export function translateInstance(instance: Instance, plan: TranslationPlan | undefined, replica: Replica): Instance {
  const { macTranslation } = vmiAnnotations;
  const others = Object.fromEntries(Object.entries(instance.annotations).filter(([name]) => name !== macTranslation));
  const translations = plan === undefined ? [] : listTranslations(instance, plan, replica);
  if (translations.length === 0) {
    return { ...instance, annotations: others };
  }
  const interfaces = listInstanceInterfaces(instance.spec).map((device) =>
    mergeJson(device, {
      macAddress: translations.find(({ name, port, guest }) => name === device.name && port !== guest)?.port,
    }),
  );
  return {
    ...instance,
    annotations: { ...others, [macTranslation]: formatMacTranslations(translations) },
    spec: mergeJson(instance.spec, { domain: { devices: { interfaces } } }),
  };
}

function listTranslations(
  { spec, annotations }: Instance,
  { networks, replicas }: TranslationPlan,
  { namespace, suffix }: Replica,
): readonly MacTranslation[] {
  const origin = replicas.find(({ isOrigin }) => isOrigin)?.suffix;
  const peer = replicas.find((each) => each.suffix !== suffix)?.suffix ?? "";
  return listAttachedInterfaces(spec, namespace).flatMap(({ name, device, key, provider }) => {
    const [guest] = normalizeMacAddresses([asText(device.macAddress)]);
    if (guest === undefined || !networks.includes(key)) {
      return [];
    }
    const portOf = (replica: string): string => (replica === origin ? guest : deriveMac(guest, replica));
    // No port has this address or sends from it, so OVN delivers its frames to both replicas.
    const advertised = isFlooded(annotations, provider) ? deriveMac(guest, "flooded") : portOf(suffix);
    return [{ name, guest, port: portOf(suffix), advertised, peer: portOf(peer) }];
  });
}

/** A locally administered address with the same one's-complement sum, so that a replacement keeps checksums valid. */
function deriveMac(address: string, seed: string): string {
  const head = `02${sha256(`${address}/${seed}`).slice(0, 6)}`;
  const sumOf = (digits: string): number => Number.parseInt(digits, 16) % 0xffff;
  const tail = (sumOf(address.replaceAll(":", "")) - sumOf(head) + 0xffff) % 0xffff;
  return (head + tail.toString(16).padStart(4, "0")).replace(/..(?!$)/g, "$&:");
}
