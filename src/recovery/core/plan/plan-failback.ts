/**
 * Plans the failback of a recovered guest to its source site (annotation twinrun.dev/return). The vault drives the failback and
 * holds its state (cluster-failbacks.ts). The operator polls it and records the response:
 *
 *   Asked --the vault agrees--> Sending --> Copying --> Stopping --> Finishing --> Returned
 *     +--the annotation is removed or the ProtectedVM is deleted, and the vault agrees--> CalledOff
 *     +--the guest was started elsewhere meanwhile--> Overtaken, which cannot be cancelled: the guest would run twice
 *
 * From Sending on the guest's agents send its points to that vault (pair-recovery.ts), and that is also how they
 * learn that it must pause. So that recovery spec is removed only after the vault has confirmed a cancellation: without
 * it the guest would resume here regardless of the source site.
 */
import { RECOVERY_REQUESTER_ANNOTATION } from "../../../api/recover-from.ts";
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import {
  isPausedForFailback,
  FAILBACK_ANNOTATION,
  FAILBACK_MESSAGE_LENGTH_MAX,
  type FailbackStatus,
} from "../../../api/failback.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { findCourier, findFailbackSpec, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import { findSource } from "../../../cluster/core/guest/guest-source.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import type { RecoveryStep, FailbackStepResult } from "../../../cluster/core/guest/recovery-types.ts";
import { findExclusiveOperation } from "../../../cluster/core/guest/exclusive-operation.ts";
import { findRetainedRecovery } from "../../../cluster/core/guest/superseded-guard.ts";
import { readCompletedRecovery } from "./plan-recovery.ts";
import { toDiskNames } from "./recovered-machine.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { Outcome, Findings } from "../../../cluster/core/operation.ts";

export type FailbackPlan = Required<Pick<Outcome, "actions" | "events" | "recheckAfterMs">> & {
  readonly findings: Pick<Findings, "ready" | "deleting"> & { readonly recovery: RecoveryStatus };
  /** A deletion would leave the guest running unprotected, so it waits until the failback is complete or cancelled. */
  readonly blocksDeletion: boolean;
};

type Intent = "failBack" | "stay" | "abandon";
type FailbackContext = {
  readonly observed: Observed;
  readonly view: PairView | undefined;
  readonly recovery: RecoveryStatus;
  readonly intent: Intent;
};
type State = Omit<FailbackStatus, "message">;
type Transition = { readonly state: State; readonly step?: RecoveryStep; readonly pollInMs?: number };

const POLL_INTERVAL_MS = 2_000;
/** Back off, because an unresponsive vault blocks the operator's other work on this guest. */
const POLL_BACKOFF_MS = 15_000;
const REQUEUE_MS = 100;

/** For a guest whose recovery is complete. Undefined if no failback was ever requested. */
export function planFailback({ observed, view }: Pick<FailbackContext, "observed" | "view">): FailbackPlan | undefined {
  const recovery = readCompletedRecovery(observed);
  if (recovery?.use !== "Takeover") {
    return undefined;
  }
  const context = { observed, view, recovery, intent: readIntent(observed) };
  const current = findCurrent(context);
  return current && encodePlan(context, isTerminal(current) ? { state: current } : advance(context, current));
}

const isTerminal = ({ phase }: Pick<State, "phase">): boolean => ["Returned", "CalledOff", "Overtaken"].includes(phase);

function readIntent({ protectedVm: { metadata } }: Observed<"protectedVm">): Intent {
  const value = metadata.annotations?.[FAILBACK_ANNOTATION];
  if (value === "abandon") {
    return "abandon";
  }
  return value === "true" && metadata.deletionTimestamp === undefined ? "failBack" : "stay";
}

/**
 * The failback in the GuestPair's recovery spec takes precedence over the status. The next one starts after that is removed.
 */
function findCurrent({ observed, recovery, intent }: FailbackContext): State | undefined {
  const { nowMs, protectedVm, pair } = observed;
  const [state, spec] = [recovery.return, findFailbackSpec(pair)];
  const since = encodeTime(nowMs);
  if (spec !== undefined) {
    return state?.id === spec.guest.uid ? state : { id: spec.guest.uid, phase: "Sending", since, vault: spec.vault };
  }
  const isNew = intent === "failBack" && (state === undefined || state.phase === "CalledOff");
  return isNew
    ? { id: `return-${protectedVm.metadata.uid ?? ""}-${nowMs.toString(36)}`, phase: "Asked", since }
    : state;
}

function advance(context: FailbackContext, current: State): Transition {
  const { observed, intent } = context;
  const blocked = intent === "failBack" && current.phase === "Asked" ? findStartBlocker(context, current) : undefined;
  if (blocked !== undefined) {
    return blocked;
  }
  const step = encodeStep(context, current);
  const response = findResponse(observed, current, step);
  if (response === undefined) {
    return { state: current, step };
  }
  const state =
    response.tag === "told"
      ? applyResponse(context, current, response)
      : applyFailure(intent, current, response.message);
  const pollInMs =
    (response.tag === "told" ? POLL_INTERVAL_MS : POLL_BACKOFF_MS) - elapsedSince(response.atMs, observed.nowMs);
  if (isTerminal(state)) {
    return { state, pollInMs: REQUEUE_MS };
  }
  return pollInMs > 0 ? { state, pollInMs } : { state, step };
}

/**
 * Checks the preconditions of a failback. A CRD of an earlier release drops the failback from the status
 * (crd-compatibility.ts), hiding it from users and from the next operator. So it must be stored first.
 */
function findStartBlocker(context: FailbackContext, current: State): Transition | undefined {
  const refusal = findRefusal(context);
  if (refusal !== undefined) {
    return { state: { ...current, obstacle: refusal } };
  }
  const stored = context.observed.protectedVm.status?.recovery?.return;
  return stored?.id === current.id ? undefined : { state: current, pollInMs: POLL_INTERVAL_MS };
}

function findResponse(
  { recovery: observedRecovery }: Observed<"recovery">,
  { id }: State,
  { tag }: RecoveryStep,
): FailbackStepResult | undefined {
  const response = observedRecovery?.failbackResult;
  return response?.id === id && response.step === tag ? response : undefined;
}

function encodeStep({ recovery, intent }: FailbackContext, { id }: State): RecoveryStep {
  const { uid, generation = 0 } = recovery;
  const ids = recovery.disks.map(({ name }) => name);
  const disks = toDiskNames(ids).map((sentAs, index) => ({ id: ids[index] ?? "", sentAs }));
  return intent === "failBack"
    ? { tag: "followReturn", id, uid, generation, disks }
    : { tag: "callOffReturn", id, uid };
}

/** Agents connect to one vault only. During a failback they would miss that a DRPolicy's vault has started the guest. */
function findRefusal({ observed, view }: FailbackContext): string | undefined {
  if (observed.protectedVm.spec.disasterRecovery === undefined && findRetainedRecovery(observed) === undefined) {
    const other = findExclusiveOperation(observed, view);
    return other === undefined || other.kind === "Failback" ? undefined : `${other.message}: the failback follows`;
  }
  const courier = findCourier(view);
  return courier !== undefined && isSuperseded(courier)
    ? "the VM was started at a third site through its DRPolicy: fail it back here first"
    : "a VM cannot use a DRPolicy during a failback: remove spec.disasterRecovery";
}

function applyResponse(
  context: FailbackContext,
  current: State,
  { progress, vault }: Extract<FailbackStepResult, { tag: "told" }>,
): State {
  const { phase, readBytes: crossedBytes } = progress;
  const state = { ...current, phase, vault, crossedBytes, obstacle: undefined };
  const needsGuest = !isTerminal(state) && !isPausedForFailback(state);
  return { ...state, obstacle: (needsGuest ? findLocalBlocker(context) : undefined) ?? progress.obstacle };
}

function findLocalBlocker({ view, observed }: FailbackContext): string | undefined {
  if (view?.hasShutDown === true) {
    return "the VM is shut down, and must run to send its disks: run kubectl twinrun start";
  }
  const problem = findFailbackSpec(observed.pair) && findCourier(view)?.trouble;
  return problem === undefined || ["Superseded", "LinkTooSlow", "LogFull"].includes(problem.reason)
    ? undefined
    : `the VM's points do not reach the vault: ${problem.message}`;
}

/** Until the vault accepts, the agents have no recovery spec, so no other site can have received the guest. */
function applyFailure(intent: Intent, current: State, message: string): State {
  if (intent === "failBack") {
    return { ...current, obstacle: message };
  }
  if (intent === "abandon" || current.phase === "Asked") {
    return { ...current, phase: "CalledOff", obstacle: undefined };
  }
  const remedy = `if the vault is lost and the VM does not run at its source site, annotate it with ${FAILBACK_ANNOTATION}=abandon`;
  return { ...current, obstacle: `only the vault can cancel the failback, but ${message}; ${remedy}` };
}

const PHASE_MESSAGES: Readonly<Record<FailbackStatus["phase"], (site: string) => string>> = {
  Asked: (site) => `waiting for the vault to accept the failback to ${site}`,
  Sending: () => "the VM runs here, and sends its changes since the recovery to the vault",
  Copying: (site) => `the VM runs here, and ${site} brings its disks up to date`,
  Stopping: () => "the VM is stopped here, and sends its last point",
  Finishing: (site) => `the VM is paused here, and ${site} receives the remaining changes`,
  Returned: (site) =>
    `the VM has failed back to ${site} with all its data; it stays stopped here, and nothing is deleted`,
  CalledOff: (site) => `the failback to ${site} is cancelled, and the VM stays here`,
  Overtaken: (site) =>
    `the failback to ${site} has ended, because the VM was started elsewhere meanwhile; it stays stopped here, and deleting ` +
    "the ProtectedVM releases it as Halted, with its disks",
};

function encodePlan({ observed, recovery }: FailbackContext, { state, step, pollInMs }: Transition): FailbackPlan {
  const { id, phase, since, vault, crossedBytes, obstacle } = state;
  const message = PHASE_MESSAGES[phase](recovery.site);
  const status: FailbackStatus = {
    id,
    phase,
    message,
    since,
    ...(obstacle === undefined ? {} : { obstacle: obstacle.slice(0, FAILBACK_MESSAGE_LENGTH_MAX) }),
    ...omitUndefined({ vault, crossedBytes }),
  };
  return {
    actions: [
      ...planClearRequester(observed, status),
      ...(step === undefined ? [] : [{ tag: "recover", step } as const]),
    ],
    events: listEvents(recovery.return, status),
    findings: { recovery: { ...recovery, return: status }, ...encodeProgress(observed, status) },
    blocksDeletion: phase === "CalledOff" ? isSpecRemovalPending(observed) : !isTerminal(state),
    recheckAfterMs: step === undefined ? pollInMs : REQUEUE_MS,
  };
}

/** The pair of a guest without a source is not reconciled, so its recovery spec would never be removed. */
const isSpecRemovalPending = (observed: Observed): boolean =>
  findFailbackSpec(observed.pair) !== undefined && findSource(observed).tag === "found";

/** A deletion that does not have to wait for the failback reports its own progress instead. */
function encodeProgress({ protectedVm }: Observed, status: FailbackStatus): Pick<Findings, "ready" | "deleting"> {
  if (protectedVm.metadata.deletionTimestamp !== undefined) {
    return { deleting: "waiting for the vault to cancel the VM's failback" };
  }
  return isPausedForFailback(status)
    ? { ready: { status: "False", reason: "NotRunning", message: status.message } }
    : {};
}

/** Removes the requester's name once the vault has it, unless it belongs to the next failback request. */
function planClearRequester({ protectedVm: { metadata } }: Observed, { phase }: FailbackStatus): readonly Action[] {
  const { [RECOVERY_REQUESTER_ANNOTATION]: requester, [FAILBACK_ANNOTATION]: requested } = metadata.annotations ?? {};
  const isNeeded = requested === "true" && (phase === "Asked" || phase === "CalledOff");
  return requester === undefined || isNeeded
    ? []
    : [{ tag: "clearRequest", annotation: RECOVERY_REQUESTER_ANNOTATION }];
}

function listEvents(
  before: FailbackStatus | undefined,
  { phase, message, obstacle }: FailbackStatus,
): readonly PlannedEvent[] {
  const reason = phase === "Returned" ? "Returned" : isTerminal({ phase }) ? "ReturnCalledOff" : "Returning";
  return [
    ...(before?.phase === phase ? [] : [{ type: "Normal", reason, message } as const]),
    ...(obstacle === undefined || before?.obstacle === obstacle
      ? []
      : [{ type: "Warning", reason: "ReturnWaits", message: obstacle } as const]),
  ];
}
