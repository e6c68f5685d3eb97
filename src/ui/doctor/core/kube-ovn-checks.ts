/**
 * Doctor's check of the Subnets behind a VM's Kube-OVN attachments. The VM's address is static, so Kube-OVN must not give it to a
 * pod. KubeVirt reports the pod's address for such an interface, so the check can only show what is reserved.
 */
import { type AttachedInterface, listAttachedInterfaces, providerOf } from "../../../api/network-attachments.ts";
import { classifyOvn } from "../../../api/ovn-networks.ts";
import { readObject, readText, asStrings } from "../../../lib/json-merge.ts";
import { valueOr } from "../../../lib/known.ts";
import { findGuestSpec, findGuestTemplate, type GuestFacts } from "./facts.ts";
import { failure, type Finding, note, unknownFinding } from "./findings.ts";

const CHECK = "Subnets";
const LISTED_MAX = 8;

export const listKubeOvnInterfaces = (guest: GuestFacts): readonly AttachedInterface[] =>
  listAttachedInterfaces(findGuestSpec(guest) ?? {}, guest.vm.metadata.namespace ?? "").filter(
    ({ key }) => classifyOvn(valueOr(guest.networks, undefined)?.get(key)) === "kube-ovn",
  );

export function checkSubnets(guest: GuestFacts): readonly Finding[] {
  const { subnets } = guest;
  if (subnets?.tag !== "known") {
    return subnets === undefined ? [] : [unknownFinding(CHECK, subnets, "list of Kube-OVN's Subnets")];
  }
  const annotations = readObject(findGuestTemplate(guest), "metadata", "annotations");
  return listKubeOvnInterfaces(guest).flatMap(({ name, key, provider }) => {
    const chosen = readText(annotations, `${provider}.kubernetes.io/logical_switch`);
    const subnet = subnets.value.find((each) =>
      chosen === undefined ? readText(each, "spec", "provider") === providerOf(key) : each.metadata.name === chosen,
    );
    const remedy = `create a Subnet ${chosen === undefined ? "" : `${chosen} `}with spec.provider: ${providerOf(key)}`;
    return subnet === undefined
      ? [failure(CHECK, `interface ${name} is on ${key}, which has no Subnet`, remedy)]
      : checkReservation(name, subnet.metadata.name, subnet);
  });
}

function checkReservation(device: string, name: string, subnet: object): readonly Finding[] {
  const spec = readObject(subnet, "spec");
  if ((readText(spec, "cidrBlock") ?? "") === "") {
    return []; // An underlay whose addresses Kube-OVN does not assign.
  }
  // Kube-OVN adds the gateways to the list.
  const gateways = readText(spec, "gateway")?.split(",") ?? [];
  const reserved = asStrings(spec["excludeIps"]).filter((each) => !gateways.includes(each));
  const listed = reserved.slice(0, LISTED_MAX).join(", ") + (reserved.length > LISTED_MAX ? " and more" : "");
  return [
    reserved.length === 0
      ? failure(
          CHECK,
          `Subnet ${name} reserves no address for interface ${device}, so Kube-OVN can give the VM's address to a pod`,
          `add the VM's static address to spec.excludeIps: kubectl edit subnets.kubeovn.io ${name}`,
        )
      : note(CHECK, `the static address of interface ${device} must be one that Subnet ${name} reserves: ${listed}`),
  ];
}
