/**
 * Decides which labels a replica's pod has, so that Services reach only the running replica.
 *
 * Both pods normally have all of the VM's labels: NetworkPolicies must select the standby before it takes over, and KubeVirt's
 * readiness gate excludes a paused VMI from Services. But a pod is also Ready before its QEMU has started, after its QEMU has
 * ended, and on a dead node. Such a pod loses one label for each Service that selects it. Setting the pod's readiness would not
 * last, because KubeVirt and the kubelet write it back, and an additional EndpointSlice cannot remove an endpoint.
 */
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { listLatestReports, summarizePair } from "../../../cluster/core/objects/pair-summary.ts";
import { diffJson, hasJson, type Json } from "../../../lib/json-merge.ts";
import { isRemovableLabel, type LabelSet } from "./service-selectors.ts";

export const UNPAUSED_GATE = "kubevirt.io/virtual-machine-unpaused";
/** The labels that were removed, as `KEY=VALUE,...`. */
export const WITHHELD_ANNOTATION = "twinrun.dev/withheld-labels";
/**
 * The pod was seen as a paused standby. If it becomes Ready it has taken over, perhaps before its agent could report that, and
 * removing a label would take the running VM out of its NetworkPolicies.
 */
export const STANDBY_ANNOTATION = "twinrun.dev/standby";

export type ReplicaPod = {
  readonly metadata: ObjectMeta;
  readonly node: string | undefined;
  /** KubeVirt's readiness gate is closed, and the pod is not Ready. */
  readonly isPaused: boolean;
};

export type ReplicaRouting = {
  /** Undefined once the protection has ended. */
  readonly pair: GuestPair | undefined;
  readonly sharedLabel: LabelSet;
  /** The selectors of the Services in the pod's namespace. */
  readonly selectors: readonly LabelSet[];
  /** The pod's VMI has failed or succeeded. */
  readonly hasEnded: boolean;
  /** The pod's VMI still counts as paused, so KubeVirt would close an open readiness gate again. */
  readonly keepsGateClosed?: boolean;
};

export type ReplicaLabelPlan = {
  /** A merge patch of the pod's metadata; empty if nothing changes. */
  readonly patch: Json;
  /** The readiness gate is to be opened. True only once, so that a later pause counts. */
  readonly hasTakenOver: boolean;
  /** The pod has taken over, but its gate cannot be opened yet. */
  readonly awaitsGate?: true;
};

export function planReplicaLabels(pod: ReplicaPod, routing: ReplicaRouting): ReplicaLabelPlan {
  const { labels = {}, annotations = {} } = pod.metadata;
  const { [WITHHELD_ANNOTATION]: before = "", [STANDBY_ANNOTATION]: standby, ...others } = annotations;
  const role = decideRole(pod, routing, standby !== undefined);
  const gate = planGate(pod, routing, role === "primary" && standby !== undefined);
  const all = { ...parseWithheld(before), ...labels, ...routing.sharedLabel };
  const keys = role === "excluded" ? chooseWithheld(all, routing.selectors) : [];
  const withheld = keys.map((key) => `${key}=${all[key] ?? ""}`).join(",");
  const desired = {
    labels: Object.fromEntries(Object.entries(all).filter(([key]) => !keys.includes(key))),
    annotations: {
      ...others,
      ...(withheld === "" ? {} : { [WITHHELD_ANNOTATION]: withheld }),
      ...(role === "standby" || gate.awaitsGate === true ? { [STANDBY_ANNOTATION]: "true" } : {}),
    },
  };
  return { ...gate, patch: diffJson({ labels, annotations }, desired) };
}

function planGate(pod: ReplicaPod, routing: ReplicaRouting, hasTakenOver: boolean): Omit<ReplicaLabelPlan, "patch"> {
  const awaitsGate = hasTakenOver && pod.isPaused && routing.keepsGateClosed === true;
  return awaitsGate ? { hasTakenOver: false, awaitsGate } : { hasTakenOver };
}

type Role = "primary" | "standby" | "excluded" | "unprotected";

function decideRole(pod: ReplicaPod, { pair, hasEnded }: ReplicaRouting, wasStandby: boolean): Role {
  if (pair === undefined) {
    return "unprotected";
  }
  if (hasEnded) {
    return "excluded";
  }
  const side = pair.spec.sides.find(({ node, vmi }) => node === pod.node && vmi.namespace === pod.metadata.namespace);
  if (side?.node === findOwnerNode(pair)) {
    return "primary";
  }
  return wasStandby || pod.isPaused ? "standby" : "excluded";
}

/** No side reports the role primary while its agent restarts or its VM is about to boot, but the quorum's record has an owner. */
const findOwnerNode = (pair: GuestPair): string =>
  summarizePair(pair).primary ??
  listLatestReports(pair).find(({ primaryNode }) => primaryNode !== undefined)?.primaryNode ??
  pair.spec.roles.primary;

function chooseWithheld(labels: LabelSet, selectors: readonly LabelSet[]): readonly string[] {
  const matching = selectors.filter((selector) => hasJson(labels, selector));
  return [...new Set(matching.flatMap((selector) => Object.keys(selector).sort().find(isRemovableLabel) ?? []))].sort();
}

/** KubeVirt copies annotations from the tenant's template to the pod, so this one must not yield a reserved label. */
function parseWithheld(text: string): LabelSet {
  const entries = text.split(",").flatMap((item) => {
    const [key = "", value] = item.split("=");
    return value !== undefined && isRemovableLabel(key) ? [[key, value] as const] : [];
  });
  return Object.fromEntries(entries);
}
