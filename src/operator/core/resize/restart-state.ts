/**
 * State machine of a hardware change that needs a restart. Its state is in the GuestPair's notes, and each step is recorded before
 * it has any effect.
 *
 *   (none) --restartAt, or any stop--> Stopping --powered off--> Applying --> Starting --the guest runs--> (none)
 *                                                                    |            |
 *                                                                    +--failure---+--> Aborting --powered off--> Reverting --> (none)
 *
 * The VM is held stopped in every step but Starting. A guest that has run with the new hardware is never rolled back.
 */
import { elapsedSince } from "../../../lib/elapsed.ts";
import { isSameJson } from "../../../lib/json-merge.ts";
import { findExclusiveOperation } from "../../../cluster/core/guest/exclusive-operation.ts";
import { findExpansionProblem } from "../../../cluster/core/guest/guest-presets.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { planVmRewrite } from "../../../cluster/core/guest/resized-spec.ts";
import { findQuorumFailure } from "../../../cluster/core/objects/switchover-preconditions.ts";
import type { ResizeNote } from "../../../api/resize-notes.ts";
import {
  findOwnerSide,
  findRunningSide,
  hasStopped,
  isPoweredOff,
  isSideDown,
  isStopRequested,
} from "../../../cluster/core/guest/power-view.ts";
import { findStartTimeoutSeconds } from "../power/power-state.ts";
import { findInstanceError } from "../../../cluster/core/sides/start-failure.ts";
import type { PendingChange } from "./pending-change.ts";

/** A restart that was planned for the night must not happen at noon. */
const RESTART_WINDOW_MS = 3_600_000;
/** An error may be transient, such as a quota that still counts the previous pods. */
const ERROR_TIMEOUT_MS = 60_000;

export type RestartInput = {
  readonly observed: Observed;
  readonly view: PairView;
  readonly note: ResizeNote;
  readonly pending: PendingChange;
  /** An edit of the template waits for `restartAt`. It needs only the stop, and has its own rollback (edit-rollback.ts). */
  readonly hasPlannedEdit: boolean;
};

export function stepRestart(input: RestartInput): ResizeNote {
  const { observed, view, note } = input;
  const isRewritten = (): boolean => planVmRewrite(observed, note.applied).length === 0;
  switch (note.step) {
    case undefined:
      return stepIdle(input);
    case "Stopping":
      return isStopRequested(view) ? stepStopping(input) : awaitStop(input);
    case "Applying": {
      const error = findExpansionProblem(observed);
      return isRewritten() && error === undefined ? enter(input, "Starting") : checkTimeout(input, error);
    }
    case "Starting":
      return stepStarting(input);
    case "Aborting":
      return hasStopped(view) ? { ...enter(input, "Reverting"), applied: note.previous } : note;
    case "Reverting":
      return isRewritten() ? finish(note) : note;
  }
}

const enter = ({ note, observed }: RestartInput, step: ResizeNote["step"]): ResizeNote => ({
  ...note,
  step,
  since: new Date(observed.nowMs).toISOString(),
});

const finish = (note: ResizeNote): ResizeNote => ({ ...note, step: undefined, since: undefined, previous: undefined });

/** The time until `restartAt`, negative within its window; undefined if it allows no restart. */
export function findRestartDelayMs({ protectedVm, nowMs }: Observed, note: ResizeNote): number | undefined {
  const { restartAt } = protectedVm.spec.hardware ?? {};
  const delayMs = Date.parse(restartAt ?? "") - nowMs;
  return restartAt !== note.restartedAt && delayMs > -RESTART_WINDOW_MS ? delayMs : undefined;
}

const needsRestart = ({ pending, hasPlannedEdit }: RestartInput): boolean =>
  pending.changes.length > 0 || hasPlannedEdit;

const canApply = (input: RestartInput): boolean => needsRestart(input) && isUnblocked(input);

/** True if nothing keeps the restart waiting. A replica on an unavailable node could come back with the old hardware. */
const isUnblocked = ({ observed, view, pending }: RestartInput): boolean =>
  pending.problem === undefined &&
  pending.actions.length === 0 &&
  !view.sides.some(isSideDown) &&
  (findExclusiveOperation(observed, view)?.kind ?? "Resize") === "Resize";

function stepIdle(input: RestartInput): ResizeNote {
  const { observed, view, note } = input;
  const { hardware = {} } = observed.protectedVm.spec;
  if (isSameJson(note.failed?.request, hardware)) {
    return note;
  }
  const isDue = (findRestartDelayMs(observed, note) ?? Infinity) <= 0;
  const used = { failed: undefined, restartedAt: isDue ? hardware.restartAt : note.restartedAt };
  if (canApply(input) && mayStop(view, isDue)) {
    return { ...enter(input, "Stopping"), ...used };
  }
  return needsRestart(input) ? { ...note, failed: undefined } : { ...note, ...used };
}

/** True if the VM is stopped anyway, or its restart is due. One that has never started needs no standby: it may be too large. */
const mayStop = (view: PairView, isDue: boolean): boolean =>
  isStopRequested(view) || (isDue && (view.isRedundant || view.isNew));

/** Waits for the switchover before the stop. If the stop has to be given up, `restartAt` is still unused. */
function awaitStop(input: RestartInput): ResizeNote {
  const unused = { ...finish(input.note), restartedAt: undefined };
  return canApply(input) && findRestartDelayMs(input.observed, unused) !== undefined ? input.note : unused;
}

function stepStopping(input: RestartInput): ResizeNote {
  const { observed, view, note, pending } = input;
  if (!isPoweredOff(view)) {
    // An override of a lost owner needs the other side's engine.
    return view.sides.some(({ isUnresponsive }) => isUnresponsive) ? finish(note) : note;
  }
  if (canApply(input)) {
    const previous = note.previous ?? note.applied ?? {};
    return { ...enter(input, "Applying"), applied: observed.protectedVm.spec.hardware, previous };
  }
  // The restart is not wasted because an agent is being replaced.
  const isBrief = pending.changes.length > 0 && view.sides.some(isSideDown) && elapsedMs(input) < ERROR_TIMEOUT_MS;
  return isBrief ? note : finish(note);
}

/** True while a restore writes to the disks. Before that it waits for a pod, which it may get only after a rollback. */
const isCopyingDisks = ({ report }: PairSide): boolean => report?.snapshots?.task?.step === "Disks";

/** True if the owner's node or the quorum prevents the start, so that the previous hardware would not start either. */
function isOwnerBlocked(view: PairView): boolean {
  const { state, report } = findOwnerSide(view);
  return state.blocker !== undefined || findQuorumFailure(report) !== undefined;
}

function stepStarting(input: RestartInput): ResizeNote {
  const { observed, view, note } = input;
  if (findRunningSide(view) !== undefined) {
    return finish(note);
  }
  if (isPoweredOff(view) && canApply(input)) {
    return stepStopping(input);
  }
  if (isStopRequested(view) || view.sides.some(isSideDown) || view.sides.some(isCopyingDisks) || isOwnerBlocked(view)) {
    return { ...note, since: undefined };
  }
  const errors = view.sides.flatMap((side) => findInstanceError(observed, side) ?? []);
  return note.since === undefined ? enter(input, "Starting") : checkTimeout(input, errors[0]);
}

/** Returns the time in this step. Nothing starts without an operator, so the time without one does not count. */
const elapsedMs = ({ observed: { nowMs, leadingSinceMs = 0 }, note }: RestartInput): number =>
  elapsedSince(Math.max(Date.parse(note.since ?? ""), leadingSinceMs), nowMs);

function checkTimeout(input: RestartInput, found: string | undefined): ResizeNote {
  const { observed, note } = input;
  const error = found ?? observed.refusal;
  const timeoutMs = error === undefined ? findStartTimeoutSeconds(observed) * 1_000 : ERROR_TIMEOUT_MS;
  const message = (error ?? `it did not run within ${timeoutMs / 1_000} s`).slice(0, 1_024);
  return elapsedMs(input) < timeoutMs
    ? note
    : { ...enter(input, "Aborting"), failed: { request: note.applied ?? {}, message } };
}
