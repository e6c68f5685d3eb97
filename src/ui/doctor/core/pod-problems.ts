/**
 * Why pods do not come up, for `install`, `doctor` and the smoke test.
 *
 * A problem is an error if waiting will probably not end it. A pod that pulls its image, waits for the operator or is about to be
 * replaced has a problem too, but no error. The caller decides how long an error may last.
 */
import { REVISION_LABEL } from "../../../cluster/core/objects/cluster-objects.ts";
import {
  findEventTime,
  type KubeEvent,
  type ObjectHead,
  sortEvents,
} from "../../../cluster/core/objects/object-views.ts";
import type { ContainerStatusView, PodView, Workload } from "../../../cluster/core/objects/pod-views.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { readText } from "../../../lib/json-merge.ts";

/** The objects of one namespace. */
export type PodFacts = {
  readonly pods: readonly PodView[];
  /** What creates the pods: Deployments, StatefulSets, DaemonSets, Jobs or VMIs. */
  readonly controllers: readonly Workload[];
  readonly events: readonly KubeEvent[];
  readonly claims: readonly ObjectHead[];
};

type Cause = {
  readonly kind: "creation" | "scheduling" | "setup" | "container" | "exit";
  readonly isError: boolean;
  readonly summary: string;
  /** Untrusted text from the status or an event. */
  readonly message?: string | undefined;
  /** The log that has the error, if there is no message. */
  readonly log?: { readonly container: string; readonly previous: boolean };
};

export type PodProblem = Cause & {
  /** The pod, or the controller that cannot create one. */
  readonly object: ObjectHead;
  readonly node?: string | undefined;
};

/** Errors come first. */
export function listPodProblems(facts: PodFacts): readonly PodProblem[] {
  const ofControllers = facts.controllers.flatMap((object) => {
    const message = findCreationError(object, facts);
    const summary = "cannot create a pod";
    return message === undefined ? [] : [{ object, kind: "creation", isError: true, summary, message } as const];
  });
  const ofPods = facts.pods.flatMap((pod) => {
    const cause = isPodUnsettled(pod) ? findCause(pod, facts) : undefined;
    return cause === undefined ? [] : [{ ...excuse(cause, pod, facts), object: pod, node: pod.spec?.nodeName }];
  });
  return [...ofControllers, ...ofPods].toSorted((one, other) => Number(other.isError) - Number(one.isError));
}

const findOwner = ({ metadata }: ObjectHead): { readonly kind?: string; readonly uid?: string } | undefined =>
  metadata.ownerReferences?.[0];

/** A workload replaces such a pod when it ends, as in a node's shutdown, and leaves the ended one behind. */
export const isWorkloadPod = (pod: PodView): boolean =>
  ["ReplicaSet", "StatefulSet", "DaemonSet"].includes(findOwner(pod)?.kind ?? "");

/** False for a pod that is ready, has done its work or is being deleted. */
export function isPodUnsettled(pod: PodView): boolean {
  const { phase, conditions = [] } = pod.status ?? {};
  const isOver = phase === "Succeeded" || (phase === "Failed" && isWorkloadPod(pod));
  const isReady = conditions.some(({ type, status }) => type === "Ready" && status === "True");
  return !isOver && !isReady && pod.metadata.deletionTimestamp === undefined;
}

function excuse(cause: Cause, pod: PodView, facts: PodFacts): Cause {
  if (isOutdated(pod, facts)) {
    return { ...cause, isError: false, summary: `is outdated and waits for its replacement; it ${cause.summary}` };
  }
  // Helm or the operator reacts to a pod that has ended.
  return pod.status?.phase === "Failed" ? { ...cause, isError: false } : cause;
}

const DAEMON_SET_GENERATION = "deprecated.daemonset.template.generation";

function isOutdated(pod: PodView, { pods, controllers }: PodFacts): boolean {
  const { labels = {} } = pod.metadata;
  const { kind, uid } = findOwner(pod) ?? {};
  if (kind === "ReplicaSet") {
    const createdAt = ({ metadata }: PodView): string => metadata.creationTimestamp ?? "";
    const siblings = pods.filter((each) => componentOf(each) === componentOf(pod));
    return siblings.some((each) => findOwner(each)?.uid !== uid && createdAt(each) > createdAt(pod));
  }
  const owner = controllers.find(({ metadata }) => uid !== undefined && metadata.uid === uid);
  return owner !== undefined && hasOtherTemplate(owner, labels);
}

function hasOtherTemplate(owner: Workload, labels: Readonly<Record<string, string>>): boolean {
  return owner.kind === "DaemonSet"
    ? labels["pod-template-generation"] !== owner.metadata.annotations?.[DAEMON_SET_GENERATION]
    : owner.kind === "StatefulSet" && (!isObserved(owner) || labels[REVISION_LABEL] !== owner.status?.updateRevision);
}

export const isObserved = ({ metadata, status }: Workload): boolean =>
  (status?.observedGeneration ?? 0) >= (metadata.generation ?? 0);

export const countDesiredPods = ({ kind, spec, status }: Workload): number =>
  kind === "DaemonSet" ? (status?.desiredNumberScheduled ?? 0) : (spec?.replicas ?? 1);

/** Oldest first. A StatefulSet reuses the names of its pods, so only the UID identifies an object. */
const listEventsOf = ({ metadata }: ObjectHead, { events }: PodFacts): readonly KubeEvent[] =>
  sortEvents(events.filter(({ regarding }) => regarding?.uid !== undefined && regarding.uid === metadata.uid));

/** A Deployment's pods belong to its ReplicaSets, whose error it copies into a condition. */
export const isMissingPods = (controller: Workload, pods: readonly PodView[]): boolean =>
  controller.kind !== "Deployment" &&
  pods.filter((pod) => findOwner(pod)?.uid === controller.metadata.uid).length < countDesiredPods(controller);

function findCreationError(controller: Workload, facts: PodFacts): string | undefined {
  if (!isMissingPods(controller, facts.pods)) {
    return controller.status?.conditions?.find(({ type, status }) => type === "ReplicaFailure" && status === "True")
      ?.message;
  }
  const last = listEventsOf(controller, facts).findLast(({ reason = "" }) =>
    /^(Failed|Successful)Create$/.test(reason),
  );
  return last?.reason === "FailedCreate" ? last.note : undefined;
}

const findWorst = (causes: readonly Cause[]): Cause | undefined => causes.find(({ isError }) => isError) ?? causes[0];

const findCause = (pod: PodView, facts: PodFacts): Cause | undefined =>
  pod.spec?.nodeName === undefined
    ? (findClaimCause(pod, facts) ?? findSchedulingCause(pod))
    : findNodeCause(pod, facts);

function findNodeCause(pod: PodView, facts: PodFacts): Cause | undefined {
  const { initContainerStatuses = [], containerStatuses = [], phase, message } = pod.status ?? {};
  if (phase === "Failed" && message !== undefined) {
    return { kind: "exit", isError: true, summary: "was ended by its node", message };
  }
  const events = listEventsOf(pod, facts);
  const causes = [...initContainerStatuses, ...containerStatuses].flatMap((each) =>
    each.ready === true ? [] : (findContainerCause(each, pod, events) ?? []),
  );
  return findWorst(causes) ?? (phase === "Pending" ? findSetupCause(events) : undefined);
}

/** The scheduler says only that a claim is unbound, or nothing while it waits for a volume. */
function findClaimCause({ spec }: PodView, facts: PodFacts): Cause | undefined {
  const names = (spec?.volumes ?? []).map((volume) => readText(volume, "persistentVolumeClaim", "claimName"));
  const unbound = facts.claims.filter(
    (claim) => names.includes(claim.metadata.name) && readText(claim, "status", "phase") !== "Bound",
  );
  const causes = unbound.flatMap((claim): readonly Cause[] => {
    // Such a claim waits for the scheduler, which then has the cause.
    const events = listEventsOf(claim, facts).filter(({ reason = "" }) => !reason.startsWith("WaitFor"));
    // The controller repeats that it waits for the provisioner, also after that has failed.
    const failed = events.findLast(({ type, reason }) => type === "Warning" || reason === "FailedBinding");
    const event = failed ?? events.at(-1);
    const summary = `waits for its claim ${claim.metadata.name}`;
    return event === undefined ? [] : [{ kind: "scheduling", isError: event === failed, summary, message: event.note }];
  });
  return findWorst(causes);
}

function findSchedulingCause({ status }: PodView): Cause {
  const refusal = status?.conditions?.find((each) => each.type === "PodScheduled" && each.status === "False");
  return { kind: "scheduling", isError: refusal !== undefined, summary: "is not scheduled", message: refusal?.message };
}

const PROGRESS_REASONS = ["SuccessfulAttachVolume", "Pulling", "Pulled", "Created", "Started"];

/** The operator creates these objects. If it does not start, that is the error. */
const AWAITS_OPERATOR =
  /"twinrun-((etcd|etcd-client|quorum|vault|watchdog)-tls|vault-key|restore-key|pair-store|upgrade-checked)" not found|key: servers[.]json/;

/** The kubelet reports volumes and sandboxes only in events, which remain after a later attempt has succeeded. */
function findSetupCause(events: readonly KubeEvent[]): Cause {
  const progress = events.findLast(({ reason = "" }) => PROGRESS_REASONS.includes(reason));
  const warnings = events.filter(
    (event) => event.type === "Warning" && event.reason !== "FailedScheduling" && isLater(event, progress),
  );
  // A timeout of the mounts only repeats that one of them has failed.
  const causes = warnings.filter(({ note = "" }) => !note.startsWith("Unable to attach or mount volumes"));
  const error = causes.findLast(({ note = "" }) => !AWAITS_OPERATOR.test(note));
  const { reason = "", note } = error ?? causes.at(-1) ?? warnings.at(-1) ?? progress ?? {};
  const summary = reason === "" ? "has not started" : `has not started (${reason})`;
  return { kind: "setup", isError: error !== undefined, summary, message: note };
}

const readTimeMs = (event: KubeEvent | undefined): number => Date.parse((event && findEventTime(event)) ?? "") || 0;
const isLater = (event: KubeEvent, other: KubeEvent | undefined): boolean => readTimeMs(event) > readTimeMs(other);

/** With the kubelet's back-off, a container has had this many restarts after about 40 s. */
const CRASH_LOOP_RESTARTS = 3;
const USUAL_REASONS = ["ContainerCreating", "PodInitializing", "CrashLoopBackOff"];

function findContainerCause(
  status: ContainerStatusView,
  pod: PodView,
  events: readonly KubeEvent[],
): Cause | undefined {
  const { name, state: { waiting, running } = {} } = status;
  if (waiting?.reason !== undefined && !USUAL_REASONS.includes(waiting.reason)) {
    const summary = `cannot start its container ${name} (${waiting.reason})`;
    return { kind: "container", isError: !isPulling(events), summary, message: waiting.message };
  }
  if (running !== undefined) {
    const summary = `runs its container ${name}, which is not ready`;
    return { kind: "exit", isError: false, summary, log: { container: name, previous: false } };
  }
  return findExitCause(status, pod.spec?.restartPolicy !== "Never");
}

function findExitCause(status: ContainerStatusView, isRestarted: boolean): Cause | undefined {
  const { name, restartCount = 0, state, lastState } = status;
  const exit = state?.terminated ?? lastState?.terminated;
  if (exit === undefined || (exit.exitCode === 0 && restartCount === 0)) {
    return undefined;
  }
  return {
    kind: "exit",
    isError: !isRestarted || restartCount >= CRASH_LOOP_RESTARTS,
    summary: `fails in its container ${name} (${describeExit(exit)}, restarts: ${restartCount})`,
    message: exit.message,
    log: { container: name, previous: exit !== state?.terminated },
  };
}

const describeExit = ({
  reason,
  exitCode,
}: {
  readonly reason?: string | undefined;
  readonly exitCode: number;
}): string => (reason === "OOMKilled" ? "OOMKilled at its memory limit" : `exit status ${exitCode}`);

/** While the kubelet tries again, the status still has the previous attempt's error. */
function isPulling(events: readonly KubeEvent[]): boolean {
  const pulling = events.findLast(({ reason }) => reason === "Pulling");
  const result = events.findLast(({ reason }) => reason === "Failed" || reason === "Pulled");
  return pulling !== undefined && isLater(pulling, result);
}
