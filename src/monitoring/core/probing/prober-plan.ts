/** Reconciliation plan for the prober pods of a namespace: which to create, which to delete, and which are usable. */
import { isTrue } from "../../../api/conditions.ts";
import { type ClusterNode, isGoing } from "../../../cluster/core/objects/cluster-objects.ts";
import { PROBER_PREFIX, type ProberPod, type WantedProber } from "./prober-pod.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** Recent consecutive attempts to create one pod. */
export type ProberTries = {
  readonly count: number;
  readonly atMs: number;
  /** The API server's error for the last attempt. */
  readonly refusal?: string | undefined;
};

export type ProberFacts = {
  readonly wanted: readonly WantedProber[];
  /** The pods of the namespace that have the labels of a prober. */
  readonly pods: readonly ProberPod[];
  /** By the name of the pod. */
  readonly tries: ReadonlyMap<string, ProberTries>;
  readonly findNode: (name: string) => ClusterNode | undefined;
  readonly nowMs: number;
};

export type ProberPlan = { readonly create: readonly WantedProber[]; readonly remove: readonly ProberPod[] };

const PAUSE_MIN_MS = 5_000;
const PAUSE_MAX_MS = 300_000;
/** A pod that has lasted this long was a success. */
const TRIES_KEPT_MS = 2 * PAUSE_MAX_MS;

export function countTry(before: ProberTries | undefined, nowMs: number): ProberTries {
  const isRecent = before !== undefined && elapsedSince(before.atMs, nowMs) < TRIES_KEPT_MS;
  return { count: isRecent ? before.count + 1 : 1, atMs: nowMs };
}

/** Exponential backoff prevents a hot loop when something rejects, terminates or deletes the pod. */
const isTimeToTry = (tries: ProberTries | undefined, nowMs: number): boolean =>
  tries === undefined ||
  elapsedSince(tries.atMs, nowMs) >= Math.min(PAUSE_MIN_MS * 2 ** (tries.count - 1), PAUSE_MAX_MS);

/** A failed pod stays until the next attempt, so that its error can be read. A tenant's pod of another name is left alone. */
export function planProbers({ wanted, pods, tries, findNode, nowMs }: ProberFacts): ProberPlan {
  const isDue = ({ name, node }: WantedProber): boolean =>
    explainNode(findNode(node)) === undefined && isTimeToTry(tries.get(name), nowMs);
  const isToGo = (pod: ProberPod): boolean => {
    const own = wanted.find(({ name }) => name === pod.metadata.name);
    return own === undefined || ((pod.hasEnded || pod.recipe !== own.recipe) && isDue(own));
  };
  return {
    create: wanted.filter((each) => isDue(each) && !pods.some(({ metadata }) => metadata.name === each.name)),
    remove: pods.filter((pod) => pod.metadata.name.startsWith(PROBER_PREFIX) && !isGoing(pod) && isToGo(pod)),
  };
}

/** Creating a pod on a cordoned node would undo its drain. */
function explainNode(node: ClusterNode | undefined): string | undefined {
  if (!isTrue(node?.status?.conditions, "Ready")) {
    return "is not ready";
  }
  return node?.spec?.unschedulable === true ? "is cordoned" : undefined;
}

export type ProberState = Pick<WantedProber, "namespace" | "name" | "node" | "attachment"> &
  (
    | {
        readonly tag: "ready";
        /** The address at which the operator reaches the prober. */
        readonly host: string;
        /** Its address in the guests' network. */
        readonly address: string | undefined;
      }
    | { readonly tag: "unusable"; readonly trouble: string }
  );

export function listProberStates(facts: ProberFacts): readonly ProberState[] {
  return facts.wanted.map((wanted) => {
    const { namespace, name, node, attachment } = wanted;
    const place = { namespace, name, node, attachment };
    const pod = facts.pods.find(({ metadata }) => metadata.name === name);
    const trouble = pod === undefined ? explainAbsence(wanted, facts) : explainPod(wanted, pod, facts);
    return trouble === undefined && pod?.host !== undefined
      ? { ...place, tag: "ready", host: pod.host, address: pod.addresses?.[attachment ?? ""] }
      : { ...place, tag: "unusable", trouble: trouble ?? sayStarting(wanted) };
  });
}

const sayLook = ({ namespace, name }: WantedProber): string => `see kubectl describe pod ${name} -n ${namespace}`;

/** Network setup errors appear only in the pod's events, which the operator has no permission to read. */
function sayStarting(wanted: WantedProber): string {
  const { node, attachment } = wanted;
  const check =
    attachment === undefined ? "" : `check that attachment ${attachment} exists and has a free address, and `;
  return `the prober on ${node} is not ready yet; if this persists, ${check}${sayLook(wanted)}`;
}

/** The remedy precedes the external error text, because the message may be truncated. */
function explainAbsence({ name, node }: WantedProber, { tries, findNode }: ProberFacts): string {
  const ofNode = explainNode(findNode(node));
  if (ofNode !== undefined) {
    return `there is no prober on ${node}, which ${ofNode}`;
  }
  const refusal = tries.get(name)?.refusal;
  return refusal === undefined
    ? `the prober on ${node} is being created`
    : `the prober on ${node} cannot be created; check that the namespace's quota and policies admit it: ${refusal}`;
}

const sayReplaced = (node: string, ofNode: string | undefined): string =>
  `the prober on ${node} is being replaced${ofNode === undefined ? "" : `, and its node ${ofNode}`}`;

function explainPod(wanted: WantedProber, pod: ProberPod, { findNode }: ProberFacts): string | undefined {
  const { node, attachment } = wanted;
  if (isGoing(pod) || pod.recipe !== wanted.recipe) {
    return sayReplaced(node, explainNode(findNode(node)));
  }
  if (pod.host === undefined) {
    return pod.error === undefined
      ? undefined
      : `the prober on ${node} is not running; ${sayLook(wanted)}: ${pod.error}`;
  }
  return attachment !== undefined && pod.addresses !== undefined && pod.addresses[attachment] === undefined
    ? `the prober gets no address in network ${attachment}: put a NetworkAttachmentDefinition of the same network ` +
        "that has an ipam section into spec.monitoring.network.attachment"
    : undefined;
}
