/**
 * Rollback of an edit of `virtualMachineTemplate`. Only a start shows whether KubeVirt, the scheduler and the kubelet accept it, so
 * the pin (pinned-context.ts) retains what has last worked, and replicas are created from that if one fails with the edit.
 *
 *   edited --a replica fails--> rolled back --another edit, the next stop, or a replica fails without the edit too--> edited
 *
 * Both replicas must have the same fixed part, so a start that has to change it is aborted by a stop. Pod settings need only a new
 * VMI. A VM that runs is never stopped, and a fixed part with which it has run is never rolled back.
 *
 * Services and NetworkPolicies select by labels, so those are rolled back last, and only after an error that they can cause.
 *
 * A denial may concern every VMI, and end at any time. The edit is therefore left out only right after it was denied, and is back as
 * soon as the replica gets the same denial without it.
 */
import { type EditFallback, editFallback, type MachinePin, parsePin } from "../../../api/pinned-machine.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { isSameJson, type Json } from "../../../lib/json-merge.ts";
import { sha256 } from "../../../lib/sha.ts";
import { findNetworkChangeRefusal } from "../guest/guest-networks.ts";
import { findSourceBlocker, type GuestSource } from "../guest/guest-source.ts";
import { type PairSide, type PairView, peerOf } from "../guest/pair-view.ts";
import {
  applyFallback,
  applyPinnedTemplate,
  extractPinnedTemplate,
  extractPodSettings,
  listTemplateEdits,
} from "../guest/pinned-template.ts";
import {
  findOwnerSide,
  findRunningSide,
  isSideDown,
  isStoppedBySpec,
  isStopRequested,
  readPower,
} from "../guest/power-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { isFinal } from "../objects/cluster-objects.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { findSideMismatch } from "../pair/replica-fit.ts";
import { findInstanceError } from "./start-failure.ts";

/** An error may be transient. A standby gets longer, because it first moves to a node that meets the edited rules, if any. */
const ERROR_TIMEOUTS_MS = { boot: 60_000, standby: 120_000 };
/** A VMI that has not started by then counts as an error. */
const START_TIMEOUT_MS = 300_000;
/** While both templates fail, the time for the one that has worked doubles this often. */
const DOUBLINGS_MAX = 3;
/** Validation, admission control and the scheduler. */
const LABEL_ERROR = /metadata\.labels|denied (the )?request|anti-affinity/;
/** Admission control of the launcher pod. Unlike other errors of a VMI, it does not end because the VMI gets more time. */
const POD_DENIAL = /denied (the )?request|is forbidden/;
const CAUSE_LENGTH_MAX = 768;

type Attempt = {
  readonly context: GuestContext;
  readonly view: PairView;
  readonly stored: MachinePin;
  /** The source of the next replica with the edit, and without it. */
  readonly edited: GuestSource;
  readonly previous: GuestSource;
};

/** `context` has the edited source. `stored` is the pin, which is empty once a stop has released it. */
export function decideFallback(context: GuestContext, view: PairView, stored: MachinePin): EditFallback | undefined {
  const { source } = context;
  const hasRun = stored.hasRun === true || findRunningSide(view) !== undefined;
  const before = readFallback(context, view, hasRun);
  if (before === undefined) {
    return undefined;
  }
  const edited = hasRun && stored.template !== undefined ? applyPinnedTemplate(source, stored.template) : source;
  const attempt = {
    context,
    view,
    stored,
    edited,
    previous: applyFallback(edited, { ...before, restoresLabels: true }),
  };
  // The previous template has the previous hardware, so a resize is rolled back first.
  if (!hasRun && view.notes.resize?.step !== undefined) {
    return { pod: before.pod, template: before.template };
  }
  // Parsing fixes the order of the fields, because the pin is written whenever its text changes.
  return editFallback.parse(stepAttempt(attempt, before));
}

/**
 * Returns what has last worked. Undefined for a VirtualMachine, whose edits KubeVirt validates, and for a VM that was stopped on
 * request, which has no run to lose.
 */
function readFallback({ observed, source }: GuestContext, view: PairView, hasRun: boolean): EditFallback | undefined {
  if (source.virtualMachine !== undefined || (!hasRun && isStoppedBySpec(observed))) {
    return undefined;
  }
  const { fallback, ...pin } = parsePin(view.pair.metadata.annotations);
  if (hasRun) {
    const pod = fallback?.pod ?? extractPodSettings(source);
    return pod && { ...fallback, pod, template: undefined, abortedCycle: undefined };
  }
  return fallback && retainAcrossStop(view, fallback, pin);
}

/** Forgets a failure at a stop, because its cause may have been fixed since, unless a start was aborted because of it. */
function retainAcrossStop(view: PairView, fallback: EditFallback, pin: MachinePin): EditFallback {
  const { pod, template, abortedCycle } = fallback;
  if (pin.hasRun === true) {
    return { pod, template: pin.template };
  }
  return isStopRequested(view) && abortedCycle === undefined ? { pod, template } : fallback;
}

const beginAttempt = ({ sides }: PairView, fallback: EditFallback, failure?: string): EditFallback => ({
  ...fallback,
  failure,
  restoresLabels: undefined,
  failingSince: undefined,
  olderVmis: sides.flatMap(({ vmi }) => vmi?.metadata.uid ?? []),
});

const isOlder = ({ olderVmis = [] }: EditFallback, { vmi }: PairSide): boolean =>
  olderVmis.includes(vmi?.metadata.uid ?? "");
const hasStarted = ({ vmi }: PairSide): boolean => vmi?.status?.phase === "Running";
const listEdits = ({ previous, edited }: Attempt): readonly string[] => listTemplateEdits(previous, edited);
const isLabelField = (field: string): boolean => field.startsWith("metadata.labels.");

/** Returns the time since `since`. Nothing starts without an operator, so the time without one does not count. */
const measureWaitMs = ({ nowMs, leadingSinceMs = 0 }: Observed<"leadingSinceMs" | "nowMs">, since = ""): number =>
  elapsedSince(Math.max(Date.parse(since), leadingSinceMs), nowMs);

/** True if the VM is being started, with another fixed part than `template`. */
const startsWithOther = ({ stored }: Attempt, fallback: EditFallback, template: Json | undefined): boolean =>
  fallback.template !== undefined && stored.template !== undefined && !isSameJson(stored.template, template);

function stepAttempt(attempt: Attempt, before: EditFallback): EditFallback {
  const { pod, template } = before;
  const isEdited = listEdits(attempt).length > 0 || startsWithOther(attempt, before, template);
  if (!isEdited && before.digest === undefined) {
    return { pod, template };
  }
  const { virtualMachineTemplate, hardware } = attempt.context.observed.protectedVm.spec;
  const digest = sha256(JSON.stringify([virtualMachineTemplate, hardware]));
  const fallback =
    digest === before.digest ? before : { ...beginAttempt(attempt.view, before), digest, retriesCount: undefined };
  return isEdited ? checkEdit(attempt, fallback) : fallback;
}

function checkEdit(attempt: Attempt, fallback: EditFallback): EditFallback {
  const { view, edited } = attempt;
  const { pod, failure } = fallback;
  const blocker = findEditBlocker(attempt);
  if (blocker !== undefined && failure === undefined) {
    return rollBack(attempt, fallback, blocker);
  }
  return isProven(view, fallback)
    ? { pod: extractPodSettings(edited) ?? pod }
    : checkReplica(attempt, acceptLabels(attempt, fallback));
}

/** Accepts edited labels once one replica has started with them. Otherwise a rollback could restore long outdated ones. */
function acceptLabels({ view, edited, previous }: Attempt, fallback: EditFallback): EditFallback {
  const isAccepted =
    fallback.failure === undefined && view.sides.some((side) => hasStarted(side) && !isOlder(fallback, side));
  const pod = isAccepted ? extractPodSettings({ ...previous, labels: edited.labels }) : undefined;
  return { ...fallback, pod: pod ?? fallback.pod };
}

/** True once both replicas have started with the edit, because scheduling rules may admit only one of them. */
const isProven = (view: PairView, fallback: EditFallback): boolean =>
  fallback.failure === undefined &&
  view.isInSync &&
  view.sides.every((side) => hasStarted(side) && !isOlder(fallback, side));

/** Finds what would have refused a restart. Nothing can refuse a shutdown by the guest OS, or the loss of a standby. */
const findEditBlocker = ({ context: { observed }, edited, previous }: Attempt): string | undefined =>
  findSourceBlocker(observed, previous) === undefined
    ? (findSourceBlocker(observed, edited) ?? findNetworkChangeRefusal(observed, previous, edited))
    : undefined;

function rollBack(attempt: Attempt, fallback: EditFallback, cause: string, restoresLabels?: true): EditFallback {
  const fields = listEdits(attempt).filter((field) => restoresLabels ?? !isLabelField(field));
  const failure =
    `the edit of the template's ${fields.join(", ").slice(0, 256)} is left out, because a replica could not start ` +
    `with it: ${cause.slice(0, CAUSE_LENGTH_MAX)}`;
  return { ...beginAttempt(attempt.view, fallback, fields.length === 0 ? undefined : failure), restoresLabels };
}

/** The standby of a VM that runs, or else the replica that has to boot it. */
function findAwaitedSide(view: PairView): PairSide {
  const running = findRunningSide(view);
  return running === undefined
    ? (view.sides.find(({ node }) => node === view.notes.coldStart?.node) ?? findOwnerSide(view))
    : peerOf(view, running);
}

/** Also reads the report, because an agent boots the VM before KubeVirt reports the VMI as Running. */
const hasQemu = (side: PairSide): boolean =>
  !isSideDown(side) &&
  (hasStarted(side) || (side.report?.state === "booting" && side.report.wantedShape === undefined));

/** Gives the attempt up once its replica has failed for too long. That time continues while a failed VMI is recreated. */
function checkReplica(attempt: Attempt, fallback: EditFallback): EditFallback {
  const {
    view,
    context: { observed },
  } = attempt;
  const side = findAwaitedSide(view);
  if (isStopRequested(view) || view.isInSync || hasQemu(side)) {
    return { ...fallback, failingSince: undefined };
  }
  const error = findError(attempt, fallback, side);
  if (error === undefined) {
    return fallback;
  }
  const { failingSince = new Date(observed.nowMs).toISOString() } = fallback;
  const isCurrent = error !== observed.refusal || observed.isRefusalFresh === true;
  const isOverdue = isCurrent && measureWaitMs(observed, failingSince) >= decideTimeoutMs(view, fallback);
  return isOverdue || repeatsDenial(fallback, side, error)
    ? abandonAttempt(attempt, fallback, error)
    : { ...fallback, failingSince };
}

/** Makes errors comparable, although each attempt has a pod with another name. */
const omitPodName = (message: string): string => message.replaceAll(/virt-launcher-[\w.-]*/g, "");

/** True if a replica without the edit gets the denial for which the edit was left out. */
function repeatsDenial(fallback: EditFallback, side: PairSide, error: string): boolean {
  const isDenial = side.vmi === undefined || (!isOlder(fallback, side) && POD_DENIAL.test(error));
  return isDenial && omitPodName(fallback.failure ?? "").endsWith(omitPodName(error.slice(0, CAUSE_LENGTH_MAX)));
}

function decideTimeoutMs(view: PairView, { failure, retriesCount = 0 }: EditFallback): number {
  const doublings = failure === undefined ? 0 : Math.min(retriesCount, DOUBLINGS_MAX);
  return ERROR_TIMEOUTS_MS[findRunningSide(view) === undefined ? "boot" : "standby"] * 2 ** doublings;
}

/** Returns why the replica does not start. Only an explicit error ends a rollback, so a slow start is interrupted at most once. */
function findError(attempt: Attempt, { failure }: EditFallback, side: PairSide): string | undefined {
  const { observed } = attempt.context;
  const { vmi, state } = side;
  if (state.blocker !== undefined) {
    // No VMI shows that the edited rules leave no node to take this one's place.
    return failure === undefined ? findNewMismatch(attempt, side) : undefined;
  }
  if (vmi === undefined) {
    return observed.refusal;
  }
  const isOverdue = isFinal(vmi) || measureWaitMs(observed, vmi.metadata.creationTimestamp) >= START_TIMEOUT_MS;
  return (
    findInstanceError(observed, side) ??
    (isOverdue && failure === undefined ? `the replica on ${side.node} did not start` : undefined)
  );
}

/** Finds why the edit excludes the side's node. A cause that holds without it, such as a lost node's taint, does not count. */
function findNewMismatch({ context, view, edited, previous }: Attempt, side: PairSide): string | undefined {
  const [before, after] = [previous, edited].map((source) =>
    findSideMismatch({ observed: context.observed, source }, side, findRunningSide(view)),
  );
  return after === before ? undefined : after;
}

function abandonAttempt(attempt: Attempt, fallback: EditFallback, error: string): EditFallback {
  const { view, edited } = attempt;
  const lacksEdit = startsWithOther(attempt, fallback, extractPinnedTemplate(edited));
  const next = suspectsLabels(attempt, fallback, error)
    ? rollBack(attempt, fallback, error, true)
    : alternateTemplate(attempt, fallback, lacksEdit || fallback.failure !== undefined ? undefined : error);
  const needsStop = next.failure === undefined ? lacksEdit : startsWithOther(attempt, fallback, fallback.template);
  return needsStop ? { ...next, abortedCycle: readPower(view).cycle } : next;
}

function suspectsLabels(attempt: Attempt, { failure, restoresLabels }: EditFallback, error: string): boolean {
  const fields = listEdits(attempt);
  const areLast = failure !== undefined || fields.every(isLabelField);
  return areLast && restoresLabels !== true && fields.some(isLabelField) && LABEL_ERROR.test(error);
}

/** `editError` is undefined if the replica was created without the edit: before it was made, or after its rollback. */
function alternateTemplate(attempt: Attempt, fallback: EditFallback, editError: string | undefined): EditFallback {
  const cause = editError ?? findEditBlocker(attempt);
  return cause === undefined
    ? { ...beginAttempt(attempt.view, fallback), retriesCount: (fallback.retriesCount ?? 0) + 1 }
    : rollBack(attempt, fallback, cause);
}

/** The purpose for which a failed start has to be stopped, if any. A stop that has begun completes without a hold. */
export const findRollbackHold = ({ pin }: GuestContext, view: PairView): string | undefined =>
  pin?.fallback?.abortedCycle === readPower(view).cycle && !isStopRequested(view)
    ? "to start with another template"
    : undefined;

/** Returns why a VMI that has no QEMU yet has to be recreated. */
export function findAbandonedVmi({ observed, pin }: GuestContext, side: PairSide): string | undefined {
  const { fallback } = pin ?? {};
  return fallback !== undefined &&
    isOlder(fallback, side) &&
    (fallback.failure ?? findInstanceError(observed, side)) !== undefined
    ? "it has not started, and its template is outdated"
    : undefined;
}
