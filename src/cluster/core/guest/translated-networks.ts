/** The choice of the networks on which each replica has its own MAC address (replica-macs.ts). */
import { listAttachedInterfaces } from "../../../api/network-attachments.ts";
import { ALLOW_NETWORK_LOSS_ANNOTATION, type FindAttachment } from "../../../api/network-blockers.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { classifyOvn } from "../../../api/ovn-networks.ts";
import { parsePin } from "../../../api/pinned-machine.ts";
import { type Json, asObject } from "../../../lib/json-merge.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import type { PairView } from "./pair-view.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";

export type TranslationInput = {
  readonly protectedVm: { readonly metadata: Pick<ObjectMeta, "namespace" | "annotations"> };
  readonly findAttachment?: FindAttachment | undefined;
};

/**
 * Returns the `NAMESPACE/NAME` of their definitions, or undefined if there are none. `spec` is that of the VM's VMIs.
 *
 * A network is classified once, when the pair gets it: a running replica cannot change its address.
 */
export function decideTranslatedNetworks(
  { protectedVm: { metadata }, findAttachment }: TranslationInput,
  spec: InstanceSpec,
  view?: Pick<PairView, "pair" | "notes">,
): readonly string[] | undefined {
  const listKeys = (each: Json): readonly string[] =>
    listAttachedInterfaces(each, metadata.namespace ?? "").map(({ key }) => key);
  // Protocols without IP and switches that inspect ARP need one address, which mostly works on localnet.
  const prefersShared = metadata.annotations?.[ALLOW_NETWORK_LOSS_ANNOTATION] === "true";
  const kinds = ["layer2", "kube-ovn", ...(prefersShared ? [] : ["localnet"])];
  const isNew = (key: string): boolean => view === undefined || !listKeys(readPreviousSpec(view) ?? spec).includes(key);
  const keys = [...new Set(listKeys(spec))].filter(
    (key) =>
      view?.notes.translatedNetworks?.includes(key) === true ||
      (kinds.includes(classifyOvn(findAttachment?.(key)) ?? "") && isNew(key)),
  );
  return keys.length === 0 ? undefined : keys;
}

export const readTranslatedNetworks = (pair: Parameters<typeof parseNotes>[0]): readonly string[] =>
  parseNotes(pair)?.translatedNetworks ?? [];

function readPreviousSpec({ pair }: Pick<PairView, "pair">): Json | undefined {
  const { template } = parsePin(pair.metadata.annotations);
  return template && asObject(template.spec);
}
