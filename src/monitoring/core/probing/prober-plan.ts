/** Reconciliation plan for the prober pods of a namespace: which to create, which to delete, and which are usable. */
import { backOff } from "../../../lib/backoff.ts";
import { isTrue } from "../../../api/conditions.ts";
import { type ClusterNode, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { PROBER_PREFIX, type ProberPod, type DesiredProber } from "./prober-pod.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** Recent consecutive attempts to create one pod. */
export type ProberAttempts = {
  readonly count: number;
  readonly atMs: number;
  /** The API server's error for the last attempt. */
  readonly refusal?: string | undefined;
};

export type ProberPlanInput = {
  readonly desired: readonly DesiredProber[];
  /** The pods of the namespace that have the labels of a prober. */
  readonly pods: readonly ProberPod[];
  /** By the name of the pod. */
  readonly attempts: ReadonlyMap<string, ProberAttempts>;
  readonly findNode: (name: string) => ClusterNode | undefined;
  readonly nowMs: number;
};

export type ProberPlan = { readonly create: readonly DesiredProber[]; readonly remove: readonly ProberPod[] };

const BACKOFF_MIN_MS = 5_000;
const BACKOFF_MAX_MS = 300_000;
/** A pod that has lasted this long was a success. */
const BACKOFF_RESET_MS = 2 * BACKOFF_MAX_MS;

export function countProberAttempt(before: ProberAttempts | undefined, nowMs: number): ProberAttempts {
  const isRecent = before !== undefined && elapsedSince(before.atMs, nowMs) < BACKOFF_RESET_MS;
  return { count: isRecent ? before.count + 1 : 1, atMs: nowMs };
}

/** Exponential backoff prevents a hot loop when something rejects, terminates or deletes the pod. */
const isRetryDue = (attempts: ProberAttempts | undefined, nowMs: number): boolean =>
  attempts === undefined ||
  elapsedSince(attempts.atMs, nowMs) >= backOff({ firstMs: BACKOFF_MIN_MS, maxMs: BACKOFF_MAX_MS }, attempts.count - 1);

/** A failed pod stays until the next attempt, so that its error can be read. A tenant's pod of another name is left alone. */
export function planProbers({ desired, pods, attempts, findNode, nowMs }: ProberPlanInput): ProberPlan {
  const isDue = ({ name, node }: DesiredProber): boolean =>
    findNodeProblem(findNode(node)) === undefined && isRetryDue(attempts.get(name), nowMs);
  const shouldDelete = (pod: ProberPod): boolean => {
    const match = desired.find(({ name }) => name === pod.metadata.name);
    return (
      match === undefined || ((pod.hasEnded || isOutdated(pod, match) || lacksNetwork(pod, match)) && isDue(match))
    );
  };
  return {
    create: desired.filter((each) => isDue(each) && !pods.some(({ metadata }) => metadata.name === each.name)),
    remove: pods.filter(
      (pod) => pod.metadata.name.startsWith(PROBER_PREFIX) && !isTerminating(pod) && shouldDelete(pod),
    ),
  };
}

/** Only a new pod gets a port again. */
const isOutdated = ({ specHash, metadata }: ProberPod, desired: DesiredProber): boolean =>
  specHash !== desired.specHash || Date.parse(metadata.creationTimestamp ?? "") <= desired.portsLostAtMs;

/** After a reboot, a pod can start before Multus. It then never gets its interface, and would blame the VM. */
const lacksNetwork = ({ host, addresses }: ProberPod, { attachment }: DesiredProber): boolean =>
  attachment !== undefined && host !== undefined && addresses === undefined;

/** Creating a pod on a cordoned node would undo its drain. */
function findNodeProblem(node: ClusterNode | undefined): string | undefined {
  if (!isTrue(node?.status?.conditions, "Ready")) {
    return "is not ready";
  }
  return node?.spec?.unschedulable === true ? "is cordoned" : undefined;
}

export type ProberState = Pick<DesiredProber, "namespace" | "name" | "node" | "attachment"> &
  (
    | {
        readonly tag: "ready";
        /** The address at which the operator reaches the prober. */
        readonly host: string;
        /** Its address in the guests' network. */
        readonly address: string | undefined;
      }
    | { readonly tag: "unusable"; readonly problem: string }
  );

export function listProberStates(input: ProberPlanInput): readonly ProberState[] {
  return input.desired.map((desired) => {
    const { namespace, name, node, attachment } = desired;
    const identity = { namespace, name, node, attachment };
    const pod = input.pods.find(({ metadata }) => metadata.name === name);
    const problem = pod === undefined ? explainAbsence(desired, input) : explainPod(desired, pod, input);
    return problem === undefined && pod?.host !== undefined
      ? { ...identity, tag: "ready", host: pod.host, address: pod.addresses?.[attachment ?? ""] }
      : { ...identity, tag: "unusable", problem: problem ?? formatStarting(desired) };
  });
}

const formatDescribeHint = ({ namespace, name }: DesiredProber): string =>
  `see kubectl describe pod ${name} -n ${namespace}`;

/** Network setup errors appear only in the pod's events, which the operator has no permission to read. */
function formatStarting(desired: DesiredProber): string {
  const { node, attachment } = desired;
  const check =
    attachment === undefined ? "" : `check that attachment ${attachment} exists and has a free address, and `;
  return `the prober on ${node} is not ready yet; if this persists, ${check}${formatDescribeHint(desired)}`;
}

/** The remedy precedes the external error text, because the message may be truncated. */
function explainAbsence({ name, node }: DesiredProber, { attempts, findNode }: ProberPlanInput): string {
  const nodeProblem = findNodeProblem(findNode(node));
  if (nodeProblem !== undefined) {
    return `there is no prober on ${node}, which ${nodeProblem}`;
  }
  const refusal = attempts.get(name)?.refusal;
  return refusal === undefined
    ? `the prober on ${node} is being created`
    : `the prober on ${node} cannot be created; check that the namespace's quota and policies admit it: ${refusal}`;
}

const formatReplaced = (node: string, nodeProblem: string | undefined): string =>
  `the prober on ${node} is being replaced${nodeProblem === undefined ? "" : `, and its node ${nodeProblem}`}`;

function explainPod(desired: DesiredProber, pod: ProberPod, { findNode }: ProberPlanInput): string | undefined {
  const { node, attachment } = desired;
  if (isTerminating(pod) || isOutdated(pod, desired)) {
    return formatReplaced(node, findNodeProblem(findNode(node)));
  }
  if (pod.host === undefined) {
    return pod.error === undefined
      ? undefined
      : `the prober on ${node} is not running; ${formatDescribeHint(desired)}: ${pod.error}`;
  }
  return attachment === undefined ? undefined : explainNetwork(pod, node, attachment);
}

function explainNetwork({ addresses }: ProberPod, node: string, attachment: string): string | undefined {
  if (addresses === undefined) {
    return `the prober on ${node} has started without the network ${attachment}, and is replaced; if this repeats, check Multus`;
  }
  return addresses[attachment] === undefined
    ? `the prober gets no address in network ${attachment}: put a NetworkAttachmentDefinition of the same network ` +
        "that has an ipam section into spec.monitoring.network.attachment"
    : undefined;
}
