/**
 * Trial of a standby's successor. A new VMI gets the current launcher and hook, whose QEMU may be unable to run the VM. So before
 * planned work gives up an outdated replica that is in sync, a trial VMI starts beside the standby, and the standby's engine loads
 * the VM's device state into that machine.
 *
 *   the VM's turn --> the trial VMI starts --> the agent reports --fits--> the work proceeds
 *                            |                        |
 *                            +------ no result -------+--differs--> the standby is kept, and the turn ends
 *
 * The trial VMI is garbage whenever this plan does not name it. A success is not stored: it counts while that VMI exists.
 */
import { TRIAL_LABEL, OUTDATED_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { encodeTrialVmi, trialNameOf } from "./trial-template.ts";
import { findCondition, isFinal, isTerminating, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { findRaisedRequestBytes } from "../../../cluster/core/objects/launcher-memory.ts";
import type { TrialNote } from "../../../api/work-notes.ts";
import { buildReplicaOptions, buildReplicaTemplate, findHookImage } from "../../../cluster/core/sides/side-template.ts";
import { findStartFailure } from "../../../cluster/core/sides/start-failure.ts";
import { listActivePods } from "../../../cluster/core/pair/launcher-pods.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import type { PairFacts, Outcome } from "../../../cluster/core/operation.ts";

/** Shorter than a turn; see operator/core/move/planned-work.ts. */
const TRIAL_TIMEOUT_MS = 300_000;
/** The node is given, so a pod that does not fit there soon never will. */
const SCHEDULING_TIMEOUT_MS = 30_000;
/** KubeVirt retries a domain that libvirt refuses for minutes, and all other VMs would wait for their turn. */
const START_TIMEOUT_MS = 90_000;
const RETRY_MS = 1_800_000;
const FINAL_RETRY_MS = 86_400_000;
const MESSAGE_LENGTH_MAX = 1_024;

type TrialFailure = NonNullable<TrialNote["failure"]>;

/** The stored trial, unless its standby is gone or current, or there is another launcher or hook to try. */
function findTrial(observed: Observed, { notes: { trial }, sides }: PairView): TrialNote | undefined {
  const standby = sides.find(({ vmi }) => vmi !== undefined && vmi.metadata.uid === trial?.standby);
  const isOutdated = findOutdatedPart(observed, standby?.vmi) !== undefined;
  return isOutdated && trial?.target === identifyRenewalTarget(observed) ? trial : undefined;
}

/** Undefined unless the last trial has failed. */
export function findTrialFailure(
  observed: Observed,
  view: PairView,
): { readonly message: string; readonly isRetryDue: boolean } | undefined {
  const { failure, since = "" } = findTrial(observed, view) ?? {};
  return (
    failure && {
      message: describeFailure(observed, failure),
      isRetryDue: elapsedSince(Date.parse(since), observed.nowMs) >= (failure.isFinal ? FINAL_RETRY_MS : RETRY_MS),
    }
  );
}

function describeFailure({ protectedVm: { metadata } }: Observed, { isFinal: differs, message }: TrialFailure): string {
  const restart = `kubectl twinrun restart ${metadata.name} -n ${metadata.namespace ?? ""}`;
  const kept = "the VM stays on its old launcher pods, and its standby is kept";
  return differs
    ? `${kept}: a new standby could not take over (${message}); restart the VM to move it: ${restart}`
    : `${kept}: a new standby could not be checked (${message}); ` +
        `fix that, and the trial is repeated within ${RETRY_MS / 60_000} minutes, or restart the VM: ${restart}`;
}

/** Withholds a step that needs a trial until that has passed. */
export function planTrial(facts: PairFacts<"context" | "view" | "step" | "findings">): Outcome {
  const { context, view, step, findings } = facts;
  const { observed, identity } = context;
  const stored = findTrial(observed, view);
  if (step?.needsTrial !== true || view.primary === undefined) {
    return { notes: { trial: stored?.failure && stored } };
  }
  const standby = peerOf(view, view.primary);
  const isNew = stored === undefined || stored.failure !== undefined;
  const before = isNew ? beginTrial(context, standby) : stored;
  const vmiName = trialNameOf(identity);
  const vmi = observed.findVmi(vmiName);
  const reason = `${findings.work ?? ""}; VMI ${vmiName.name} checks that a new standby could take over`;
  const wait = (note: TrialNote, actions: readonly Action[] = []): Outcome => ({
    step: { tag: "prepare", reason, actions },
    findings: { work: reason },
    notes: { trial: note },
  });
  if (vmi !== undefined && !isUsable(observed, vmi, before)) {
    return isOverdue(observed, before)
      ? planFailure(observed, before, { isFinal: false, message: `VMI ${vmiName.name} is in the way` })
      : wait(before);
  }
  const { pods, result } = readResult(standby, vmi);
  const note = { ...before, pods, ...omitUndefined({ syncError: before.syncError ?? readSyncError(vmi) }) };
  if (result?.outcome === "fits") {
    return { notes: { trial: note }, trial: { vmiName } };
  }
  const failure = isNew ? undefined : findFailure(observed, note, { vmi, result });
  if (failure !== undefined) {
    return planFailure(observed, before, failure);
  }
  if (vmi !== undefined) {
    return { ...wait(note), trial: { vmiName } };
  }
  const events = [{ type: "Normal", reason: "TrialStarted", message: reason }] as const;
  return { ...wait(note, [encodeCreation(context, view, standby)]), trial: { vmiName, events } };
}

/** A result counts only if it is about a pod of this VMI. */
function readResult(
  { node, report }: PairSide,
  vmi: Vmi | undefined,
): Pick<TrialNote, "pods"> & Pick<Progress, "result"> {
  const pods = vmi === undefined ? [] : listActivePods(vmi, node);
  const result = report?.trial;
  return { pods, result: result !== undefined && pods.includes(result.pod) ? result : undefined };
}

const beginTrial = ({ observed, identity }: GuestContext, { node, vmi }: PairSide): TrialNote => ({
  standby: vmi?.metadata.uid ?? "",
  target: identifyRenewalTarget(observed),
  since: new Date(observed.nowMs).toISOString(),
  node,
  namespace: identity.namespace,
  pods: [],
});

/** False for a VMI that is left from an earlier trial, or is outdated itself, because it proves nothing. */
const isUsable = (observed: Observed, vmi: Vmi, { standby }: TrialNote): boolean =>
  !isTerminating(vmi) &&
  vmi.metadata.labels?.[TRIAL_LABEL] === standby &&
  findOutdatedPart(observed, vmi) === undefined;

function encodeCreation(context: GuestContext, view: PairView, side: PairSide): Action {
  const options = buildReplicaOptions({ side, shape: "standby" }, new Map());
  const trial = { standbyUid: side.vmi?.metadata.uid ?? "", growthBytes: sumRequestGrowth(context, view) };
  return { tag: "createObject", object: encodeTrialVmi(buildReplicaTemplate(context, view), options, trial) };
}

/** Counts both replicas, because the primary's successor gets no trial. A VirtualMachine's own replica gets no reserve. */
function sumRequestGrowth({ source }: GuestContext, { sides }: PairView): number {
  const raised = findRaisedRequestBytes(source.spec) ?? 0;
  return sides
    .filter(({ isVirtualMachine }) => !isVirtualMachine)
    .reduce((sum, { vmi }) => sum + Math.max(0, raised - (vmi?.requestedBytes ?? raised)), 0);
}

/** Records the failure, and ends the VM's turn. */
function planFailure(observed: Observed, note: TrialNote, found: TrialFailure): Outcome {
  const failure = { ...found, message: found.message.slice(0, MESSAGE_LENGTH_MAX) };
  const trial = { ...note, since: new Date(observed.nowMs).toISOString(), pods: [], failure };
  return {
    step: undefined,
    notes: { turnAt: undefined, trial },
    trial: { events: [{ type: "Warning", reason: "RenewalBlocked", message: describeFailure(observed, failure) }] },
  };
}

const isOverdue = ({ nowMs }: Observed<"nowMs">, { since }: TrialNote): boolean =>
  elapsedSince(Date.parse(since), nowMs) >= TRIAL_TIMEOUT_MS;

function cannotStart({ nowMs }: Observed<"nowMs">, vmi: Vmi): boolean {
  const ageMs = elapsedSince(Date.parse(vmi.metadata.creationTimestamp ?? ""), nowMs);
  return (
    (findCondition(vmi, "PodScheduled")?.status === "False" && ageMs >= SCHEDULING_TIMEOUT_MS) ||
    (findCondition(vmi, "Synchronized")?.status === "False" && ageMs >= START_TIMEOUT_MS)
  );
}

type Progress = { readonly vmi: Vmi | undefined; readonly result: NonNullable<PairSide["report"]>["trial"] };

function findFailure(observed: Observed, note: TrialNote, { vmi, result }: Progress): TrialFailure | undefined {
  if (result?.outcome === "differs") {
    return { isFinal: true, message: result.message };
  }
  const hasEnded = vmi === undefined ? observed.refusal !== undefined : isFinal(vmi) || cannotStart(observed, vmi);
  return hasEnded || isOverdue(observed, note)
    ? { isFinal: false, message: result?.message ?? explainMissingResult(observed, note, vmi) }
    : undefined;
}

function readProblem(vmi: Vmi | undefined, type: "Synchronized" | "PodScheduled"): string | undefined {
  const condition = vmi && findCondition(vmi, type);
  return condition?.status === "False" && condition.message !== "" ? condition.message : undefined;
}

const readSyncError = (vmi: Vmi | undefined): string | undefined =>
  readProblem(vmi, "Synchronized")?.slice(0, MESSAGE_LENGTH_MAX);

function explainMissingResult(
  { launchers, refusal }: Observed<"launchers" | "refusal">,
  { syncError }: TrialNote,
  vmi: Vmi | undefined,
): string {
  if (vmi === undefined) {
    return refusal ?? "the trial VMI was not created";
  }
  const cause = syncError ?? readProblem(vmi, "PodScheduled") ?? findStartFailure(launchers, vmi)?.message;
  return cause === undefined
    ? `the trial VMI is ${vmi.status?.phase ?? "Pending"}, and the agent has reported no result`
    : `the trial VMI did not start: ${cause}`;
}

/** Changes when a new VMI would get another launcher or hook. */
function identifyRenewalTarget(observed: Observed): string {
  const { spec, status } = observed.scheduling.kubevirt ?? {};
  return [findHookImage(observed), spec?.imageTag, status?.observedDeploymentID].join(" ").trim();
}

/** Names what a new VMI would not have. A VMI of a release that did not record its hook has an old one. */
export function findOutdatedPart(observed: Observed, vmi: Vmi | undefined): "launcher" | "hook" | undefined {
  if (vmi?.metadata.labels?.[OUTDATED_LABEL] !== undefined) {
    return "launcher";
  }
  const isCurrent =
    vmi === undefined || vmi.metadata.annotations?.[vmiAnnotations.hookImage] === findHookImage(observed);
  return isCurrent ? undefined : "hook";
}
