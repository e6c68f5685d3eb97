/** Reads the cluster for the rules in core/upgrade-refusals.ts. The chart's guard and `install` both run it. It changes nothing. */
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import type { KubeVirt } from "../../cluster/core/objects/object-views.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { readText } from "../../lib/json-merge.ts";
import { type ClusterReader, kinds, listObjects, tryLookup } from "../../platform/kube/cluster-reader.ts";
import type { ListScope } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject, type ResourceKind } from "../../platform/kube/kube-object.ts";
import {
  findReleaseInCharge,
  listConsentNotices,
  listEarlierFlags,
  listUpgradeRefusals,
  recoversWithoutConsent,
  type UpgradeFacts,
} from "./core/upgrade-refusals.ts";
import { readPairUsage, readReplicaUsage } from "./core/upgrade-usage.ts";
import { listVaultVms } from "./vault-vms.ts";

export const UNFINISHED_PODS = "status.phase!=Succeeded,status.phase!=Failed";

export type UpgradeOptions = {
  readonly namespace: string;
  /** The new release has hook.mode=NetworkBinding. */
  readonly usesBinding: boolean;
};

export type UpgradeVerdict = { readonly refusals: readonly string[]; readonly notices: readonly string[] };

export const listOwnPods = (reader: ClusterReader, namespace: string): Promise<readonly PodView[]> =>
  listObjects<PodView>(reader, kinds.pod, {
    namespace,
    labelSelector: "app.kubernetes.io/name=twinrun",
    fieldSelector: UNFINISHED_PODS,
  });

export async function evaluateUpgrade(reader: ClusterReader, options: UpgradeOptions): Promise<UpgradeVerdict> {
  const pods = await listOwnPods(reader, options.namespace);
  if (findReleaseInCharge(pods) === "current") {
    return { refusals: [], notices: [] };
  }
  const refusals = listUpgradeRefusals(await readUpgradeFacts(reader, options, pods));
  const notices = recoversWithoutConsent(pods)
    ? listConsentNotices(await tryLookup(listVaultVms(reader, undefined)), await listObjects(reader, kinds.namespace))
    : [];
  return { refusals, notices };
}

/** Retains only what `read` returns of each object. A kind whose CRD is missing has no objects. */
async function collect<Item>(
  { cluster, call }: ClusterReader,
  request: ListScope & { readonly kind: ResourceKind },
  read: (object: KubeObject) => readonly Item[],
): Promise<readonly Item[]> {
  const items: Item[] = [];
  try {
    await cluster.listPages(request, (page) => items.push(...page.items.flatMap(read)), call);
  } catch (error) {
    if (!hasKubeCode(error, "NotFound")) {
      throw error;
    }
  }
  return items;
}

const readGuest = ({ metadata }: KubeObject): readonly string[] => [metadata.labels?.[GUEST_LABEL] ?? ""];

const readBindingHook = ({ spec }: KubeVirt): readonly (string | undefined)[] => [
  readText(spec, "configuration", "network", "binding", "twinrun", "sidecarImage"),
];

async function readUpgradeFacts(
  reader: ClusterReader,
  { namespace, usesBinding }: UpgradeOptions,
  pods: readonly PodView[],
): Promise<UpgradeFacts> {
  const labelSelector = GUEST_LABEL;
  const [shared = ""] = listEarlierFlags(pods, "guests-namespace");
  const leases = await listObjects(reader, kinds.lease, { namespace });
  const slices = await listObjects(reader, kinds.endpointSlice, { namespace });
  return {
    namespace,
    pods,
    pairs: await collect(reader, { kind: kinds.guestPair, namespace }, readPairUsage),
    replicas: await collect(reader, { kind: kinds.vmi, labelSelector }, readReplicaUsage),
    sharedClaimGuests:
      shared === "" ? [] : await collect(reader, { kind: kinds.claim, namespace: shared, labelSelector }, readGuest),
    quotas: await listObjects(reader, kindOf("v1", "ResourceQuota")),
    hasRecordLeases: leases.some(({ metadata }) => metadata.annotations?.["twinrun.dev/quorum-record"] !== undefined),
    isPairStorePublished: slices.some(({ metadata }) => metadata.name === "twinrun-pair-store"),
    bindingHookImage: usesBinding ? (await collect(reader, { kind: kinds.kubevirt }, readBindingHook))[0] : undefined,
  };
}
