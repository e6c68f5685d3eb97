/**
 * Admission of a new VM to its nodes. Engines run in the agent's pod, where no quota counts them. So a VM gets engines and a
 * second replica only after the API server has admitted the pod of its first replica and the scheduler has placed it, and
 * only while both nodes are below their limit of replicas.
 */
import type { PairView } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { planLauncherPods } from "./launcher-pods.ts";

type AdmissionBlocker = { readonly tag: "noPod" } | { readonly tag: "nodeFull"; readonly message: string };

/** Undefined for a pair that is admitted, or can be now. */
export function findAdmissionBlocker(observed: Observed, view: PairView): AdmissionBlocker | undefined {
  if (view.notes.isPending !== true || !view.isNew) {
    return undefined;
  }
  if (planLauncherPods(view, observed.nowMs)[view.pair.spec.roles.primary] === undefined) {
    return { tag: "noPod" };
  }
  const full = listFullNodes(observed);
  const node = view.sides.find((side) => full.has(side.node))?.node;
  return node === undefined ? undefined : { tag: "nodeFull", message: `${node}: ${full.get(node) ?? ""}` };
}

/**
 * Lists the nodes at their replica limit, with a message for each. Pending pairs count only within `namespace`, so a
 * tenant without quota can neither take other tenants' slots nor exhaust the engine ports.
 */
export function listFullNodes(observed: Observed, namespace?: string): ReadonlyMap<string, string> {
  const limit = observed.settings.maxReplicasPerNode;
  const candidates = [...observed.load].flatMap(([node, count]) => (limit > 0 && count >= limit ? [node] : []));
  if (candidates.length === 0) {
    return new Map();
  }
  const counted = observed.others.filter(({ pendingIn }) => pendingIn === undefined || pendingIn === namespace);
  const reason = `it has reached the limit of ${limit} replicas; remove a VM there, or raise the chart value guests.maxReplicasPerNode`;
  const full = candidates.filter((node) => counted.filter(({ nodes }) => nodes.includes(node)).length >= limit);
  return new Map(full.map((node) => [node, reason]));
}
