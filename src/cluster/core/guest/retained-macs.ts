/**
 * The MAC addresses with which an adopted VM ran before its protection. DHCP reservations and the guest OS's network settings may
 * depend on them. The notes store them, because a reapplied manifest removes them from the template.
 */
import { macOf } from "../../../api/guest-names.ts";
import { type Json, mergeJson, readText, parseJsonObject, asText } from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import type { Observed } from "./plan-types.ts";
import { type InstanceSpec, listInstanceInterfaces } from "../../../api/kube-types.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

type Source = { readonly spec: InstanceSpec; readonly virtualMachine: VirtualMachine | undefined };

/** Harvester stores the addresses here by interface, also while the VM is stopped, and adds them only to the VM's own VMI. */
const HARVESTER_ANNOTATION = "harvesterhci.io/mac-address";

/** KubeVirt reserves 02:00:00:00:00:00 for the gateway of masquerade. */
const isUsable = (mac: string | undefined): boolean =>
  mac !== undefined && /^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$/i.test(mac) && !/^0[02](:00){5}$/.test(mac);

/** Returns the source's spec, with the known address of each interface that names none. */
export function retainMacs(observed: Observed, { spec, virtualMachine }: Source): Json {
  const known = virtualMachine === undefined ? [] : listKnownMacs(observed, virtualMachine);
  const interfaces = listInstanceInterfaces(spec).map((device) => {
    const found = known.map((macs) => readText(macs, asText(device.name) ?? "")).find(isUsable);
    return mergeJson(device, { macAddress: asText(device.macAddress) ?? found });
  });
  return interfaces.length === 0 ? spec : mergeJson(spec, { domain: { devices: { interfaces } } });
}

/** Once there is a pair, its replicas have their addresses, and nothing else may change them. */
function listKnownMacs({ pair, findVmi }: Observed, { metadata }: VirtualMachine): readonly (Json | undefined)[] {
  const { namespace = "", name, annotations } = metadata;
  return pair === undefined
    ? [findVmi({ namespace, name })?.outline?.macs, parseJsonObject(annotations?.[HARVESTER_ANNOTATION])]
    : [parseNotes(pair)?.macs];
}

/** Addresses that derive from `uid`, the VM's id, need no note. */
export function planMacsNote({ spec, virtualMachine }: Source, uid: string): GuestNotes["macs"] {
  const entries = listInstanceInterfaces(spec).flatMap((device) => {
    const [name = "", mac] = [asText(device.name), asText(device.macAddress)];
    return mac === undefined || mac === macOf(uid, name) ? [] : [[name, mac] as const];
  });
  return virtualMachine === undefined || entries.length === 0 ? undefined : Object.fromEntries(entries);
}
