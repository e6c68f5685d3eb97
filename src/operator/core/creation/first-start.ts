/**
 * Rollback of an adoption whose first start fails. The VM has never run under protection, so its own disks are current:
 *
 *   no start in time --> own VMI deleted --> pair deleted --> VirtualMachine restored and started, leftovers deleted
 *
 * Only the condition Stalled remembers the failure. It holds until the ProtectedVM's spec changes or a retry is requested,
 * because every attempt stops the VM again.
 */
import { TRY_AGAIN_ANNOTATION } from "../../../api/requests.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { findCourier, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import { ORIGINAL_ANNOTATION, readOriginalSpec } from "../../../cluster/core/guest/original-spec.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide, isStopRequested } from "../../../cluster/core/guest/power-view.ts";
import { findCondition, isTerminating, type VirtualMachine } from "../../../cluster/core/objects/cluster-objects.ts";
import { readStall } from "../../../cluster/core/guest/recorded-state.ts";
import { type FirstStartNote, readRecordedTerm } from "../../../cluster/core/objects/guest-notes.ts";
import { listOwnQuorums } from "../../../cluster/core/pair/pair-quorum.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findStartTimeoutSeconds } from "../power/power-state.ts";
import { findInstanceError } from "../../../cluster/core/sides/start-failure.ts";
import {
  findUnmanagedVmi,
  mayHaveGuest,
  mayRestart,
  patchAnyVersion,
  planVmRestore,
} from "../../../cluster/core/sides/adoption.ts";
import { planUnusedCleanup } from "../../../cluster/core/sides/object-cleanup.ts";
import { planUnstartedTeardown } from "../../../cluster/core/sides/rebound-volume.ts";
import { readRunStrategy, restartsAutomatically } from "../../../cluster/core/guest/run-strategy.ts";
import { readObject } from "../../../lib/json-merge.ts";
import type { Outcome, PairFacts, VmFacts } from "../../../cluster/core/operation.ts";
import { findAnyContext } from "../../../cluster/core/sides/pinned-context.ts";

/** An error may be transient, such as a quota that still counts the previous pod. */
const ERROR_TIMEOUT_MS = 60_000;
/** On a VirtualMachine that is being restored, if its own run strategy would not start it. */
const START_ANNOTATION = "twinrun.dev/start-on-release";

const findOwnSide = ({ sides }: PairView): PairSide | undefined => sides.find((side) => side.isVirtualMachine);

function mayHaveRun(view: PairView): boolean {
  const courier = findCourier(view);
  return (
    findRunningSide(view) !== undefined ||
    view.hasShutDown ||
    view.term > 1 ||
    readRecordedTerm(view.notes) > 0 ||
    (courier !== undefined && isSuperseded(courier))
  );
}

export function noteFirstStart({ context, view }: PairFacts<"context" | "view">): Outcome {
  return { notes: { firstStart: planFirstStartNote(context, view) } };
}

/** Undefined unless the VM waits for its first start, and would run without Twinrun. */
function planFirstStartNote({ observed, source, identity }: GuestContext, view: PairView): FirstStartNote | undefined {
  const [own, { virtualMachine }, { firstStart: before, isPending, resize }] = [findOwnSide(view), source, view.notes];
  // The note begins while the pair is pending, so a VM that has lost its note by running never gets another.
  const isWaiting = (before !== undefined || isPending === true) && !mayHaveRun(view);
  if (own === undefined || virtualMachine === undefined || !isWaiting) {
    return undefined;
  }
  const unmanagedVmi = findUnmanagedVmi(observed, source, identity.guest);
  const wasRunning =
    before?.wasRunning ?? (unmanagedVmi !== undefined && mayHaveGuest(unmanagedVmi) && mayRestart(observed));
  if (!wasRunning && !restartsAutomatically(readOriginalSpec(virtualMachine))) {
    return undefined;
  }
  // No time counts while something else keeps the VM from starting.
  const isHeld = unmanagedVmi !== undefined || isStopRequested(view) || resize?.step !== undefined;
  return { wasRunning: wasRunning || undefined, ...(isHeld ? {} : planTimes(observed, own, before)) };
}

function planTimes(observed: Observed, own: PairSide, note: FirstStartNote = {}): FirstStartNote {
  const now = new Date(observed.nowMs).toISOString();
  const isFailing = findError(observed, own) !== undefined;
  return { since: note.since ?? now, failingSince: note.failingSince ?? (isFailing ? now : undefined) };
}

function findError(observed: Observed<"launchers" | "refusal" | "virtualMachine">, own: PairSide): string | undefined {
  const { virtualMachine, refusal } = observed;
  const failure = virtualMachine && findCondition(virtualMachine, "Failure");
  return findInstanceError(observed, own) ?? (failure?.status === "True" ? failure.message : refusal);
}

/** Returns the error that ends the start. A VM that did not run before may import its disks for hours, so it has no timeout. */
function findStartError(context: GuestContext, view: PairView, own: PairSide): string | undefined {
  const { observed } = context;
  const { wasRunning, since, failingSince } = planFirstStartNote(context, view) ?? {};
  const hasLasted = (from: string | undefined, ms: number): boolean =>
    from !== undefined && elapsedSince(Math.max(Date.parse(from), observed.leadingSinceMs ?? 0), observed.nowMs) >= ms;
  const [error, timeoutMs] = [findError(observed, own), findStartTimeoutSeconds(observed) * 1_000];
  if (error !== undefined) {
    return hasLasted(failingSince, wasRunning ? ERROR_TIMEOUT_MS : timeoutMs) ? error : undefined;
  }
  const cause = own.state.blocker ?? own.report?.trouble;
  return wasRunning && hasLasted(since, timeoutMs)
    ? `it did not run on ${own.node} within ${timeoutMs / 1_000} s${cause === undefined ? "" : `: ${cause}`}`
    : undefined;
}

function findRecordedFailure({ previous, protectedVm: { metadata } }: Observed): string | undefined {
  const since = previous?.conditions?.find(({ type }) => type === "Stalled")?.lastTransitionTime;
  const isCurrent =
    previous?.observedGeneration === metadata.generation && metadata.annotations?.[TRY_AGAIN_ANNOTATION] !== since;
  return isCurrent ? readStall({ previous }, "StartFailed")?.message : undefined;
}

const formatFailure = (error: string, name: string): string =>
  `the VM did not start under protection, so its VirtualMachine is restored to run unprotected: ${error.slice(0, 1_024)}; ` +
  `fix that, and repeat kubectl twinrun protect ${name} --allow-restart`;

/** Undefined unless the first start has failed. */
export function planFailedStart({ observed, view }: VmFacts<"observed" | "view">): Outcome | undefined {
  const recorded = findRecordedFailure(observed);
  const isConcerned = (view === undefined ? recorded : view.notes.firstStart) !== undefined;
  const context = isConcerned ? findAnyContext(observed, view) : undefined;
  const { virtualMachine } = observed;
  if (context === undefined || virtualMachine === undefined || isTerminating(virtualMachine)) {
    return undefined;
  }
  if (view === undefined) {
    return report(recorded ?? "", planRelease(context, virtualMachine));
  }
  const own = findOwnSide(view);
  if (own === undefined || mayHaveRun(view) || isInDoubt(view, own)) {
    return undefined;
  }
  const error = findStartError(context, view, own);
  const message = recorded ?? (error === undefined ? undefined : formatFailure(error, virtualMachine.metadata.name));
  return message === undefined ? undefined : report(message, planTeardown(context, view, own, virtualMachine));
}

/** True if the VM may have started, and even failed over, without a report. A pending pair has no engines. */
const isInDoubt = ({ notes, sides }: PairView, own: PairSide): boolean =>
  notes.isPending !== true &&
  (own.state.unavailableSinceMs !== undefined ||
    sides.some(({ vmi }) => vmi !== undefined && findCondition(vmi, "Ready")?.status === "True"));

const report = (message: string, actions: readonly Action[]): Outcome => ({
  actions,
  findings: { stalled: { reason: "StartFailed", message }, settlesInMs: actions.length === 0 ? undefined : 1_000 },
});

/** Removes the pair. Its notes end with it, so the VirtualMachine is first marked if it has to be started. */
function planTeardown(
  context: GuestContext,
  view: PairView,
  own: PairSide,
  virtualMachine: VirtualMachine,
): readonly Action[] {
  const needsMark =
    view.notes.firstStart?.wasRunning === true &&
    readRunStrategy(readOriginalSpec(virtualMachine)) === "Manual" &&
    virtualMachine.metadata.annotations?.[START_ANNOTATION] === undefined;
  return needsMark
    ? [patchAnyVersion(virtualMachine, { metadata: { annotations: { [START_ANNOTATION]: "true" } } })]
    : planUnstartedTeardown(context, view, own, "the VM did not start under protection");
}

function planRelease(context: GuestContext, virtualMachine: VirtualMachine): readonly Action[] {
  const { observed, identity } = context;
  const cleanup = planUnusedCleanup(observed, "the VM did not start under protection")?.actions ?? [];
  if (virtualMachine.metadata.annotations?.[ORIGINAL_ANNOTATION] === undefined) {
    return cleanup;
  }
  // The record comes last, because the start may have failed for lack of a quorum.
  const record: Action = { tag: "deleteRecord", guest: identity.guest, quorums: listOwnQuorums(observed) };
  return [...planStartAndRestore(context, virtualMachine), record];
}

/**
 * Restores and starts the VirtualMachine. The operator may not call KubeVirt's start, so one with runStrategy Manual has Once
 * until its VMI exists.
 */
function planStartAndRestore(context: GuestContext, virtualMachine: VirtualMachine): readonly Action[] {
  const { observed, source, identity } = context;
  const { spec = {}, metadata } = virtualMachine;
  if (metadata.annotations?.[START_ANNOTATION] === undefined) {
    return planVmRestore(observed, identity.guest);
  }
  if (findUnmanagedVmi(observed, source, identity.guest) !== undefined) {
    return [patchAnyVersion(virtualMachine, { metadata: { annotations: { [START_ANNOTATION]: null } } })];
  }
  const [restore] = readRunStrategy(spec) === "Once" ? [] : planVmRestore(observed, identity.guest);
  if (restore?.tag !== "patchObject") {
    return [];
  }
  // A merge would drop the patch's null values.
  const { patch } = restore;
  const original = { [ORIGINAL_ANNOTATION]: JSON.stringify({ runStrategy: "Manual" }) };
  const annotations = { ...readObject(patch, "metadata", "annotations"), ...original };
  const once = {
    metadata: { ...readObject(patch, "metadata"), annotations },
    spec: { ...readObject(patch, "spec"), runStrategy: "Once" },
  };
  return [{ ...restore, patch: once }];
}
