/**
 * Power: stop, start, restart, pause, resume and reset. power-state.ts has the states.
 *
 *   Running --a stop, a restart, or another operation's `stopFor`--> ShuttingDown --> Off --nothing needs it stopped--> Running
 *
 * A restart, and a stop for another operation, wait for these in turn:
 *
 *   1. A node on which the VM is known to start again (cluster/core/sides/start-check.ts). If that is the other node, the VM switches
 *      over first. If there is none, a restart is refused, and another operation waits. A switchover or failover that is under way
 *      has to end before this check.
 *   2. The guest OS, until its grace period is over, and then both engines.
 *   3. Each operation that needs the VM stopped: a resize, the rollback of an edit, a snapshot or a site shutdown (shutdown-hold.ts).
 *   4. A node that takes the start (cold-start-plan.ts), and the VMs that are earlier in the start order.
 *
 * None of this is planned during a restore from a backup, a wait for the agents' reports or a live protection.
 *
 * KubeVirt talks to the guest, so that its own view stays right and a shutdown uses the guest agent if there is one. The
 * operator deletes the primary's VMI for that, once the engine knows that this is not the loss of a pod.
 */
import { type PairPower, type PowerStatus, stopCauses } from "../../../api/power.ts";
import {
  encodeLastRequest,
  isRepeatedRequest,
  POWER_ERROR_ANNOTATION,
  powerAnnotations,
  requestAnnotations,
} from "../../../api/requests.ts";
import {
  type DelayedReset,
  findDelayedReset,
  RESET_DELAY_SECONDS_MAX,
} from "../../../cluster/core/objects/delayed-reset.ts";
import type { PairSide, PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { checkRestart, type RestartCheck } from "../../../cluster/core/sides/start-check.ts";
import { planManagedEnd } from "../../../cluster/core/sides/adoption.ts";
import { isStartPending, readKubevirtRequest } from "./kubevirt-requests.ts";
import {
  hasLasted,
  findRunningSide,
  hasLiveInstance,
  hasSideStopped,
  isSideDown,
  isStopRequested,
  readPower,
  isStoppedBySpec,
  isPoweredOff,
  listPoweredSides,
} from "../../../cluster/core/guest/power-view.ts";
import { hasPowerRequest, type PowerInput, stepPower } from "./power-state.ts";
import { type AutoRestart, planAutoRestart } from "./auto-restart.ts";
import { isResetObsolete, planLivenessReset, planLivenessNote } from "./liveness-reset.ts";
import { planShutdownHold } from "./shutdown-hold.ts";
import { type PairFacts, adoptRolePlan, type Hold, type Outcome } from "../../../cluster/core/operation.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { findSnapshotHold, describeDiskCopy } from "../../../cluster/core/guest/snapshot-needs.ts";
import { findRollbackHold } from "../../../cluster/core/sides/edit-rollback.ts";
import { findRequestedCheck, planCheckNote, planCheckEnd, isCheckingVolumes } from "./volume-check.ts";
import { refuseRoleRequests } from "../../../cluster/core/pair/pair-roles.ts";
import { planColdStart } from "./cold-start-plan.ts";
import { planStartAt } from "../../../cluster/core/pair/start-order.ts";

type PowerPlan = {
  /** The GuestPair's spec.power. */
  readonly power: PairPower | undefined;
  /** No VMI may be created and no role changed. */
  readonly isStopping: boolean;
  /** Set while a restart waits for the VM to move to its other node. */
  readonly switchoverCause: string | undefined;
  readonly status: PowerStatus | undefined;
  readonly autoRestart: AutoRestart;
  readonly waitsFor: string | undefined;
  /** To be performed after the GuestPair is applied. */
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
};

export const RESET_EVENT: PlannedEvent = { type: "Normal", reason: "Reset", message: "the VM was reset" };

type PowerStep = { readonly action: Action; readonly event?: PlannedEvent };

/** After this time a VMI is deleted even though its agent has not ended it. */
const POWER_OFF_SECONDS = 30;

type PowerLimits = Pick<PowerInput, "hold" | "startBlocker" | "checksVolumes">;

type CheckedInput = PowerInput & { readonly check: RestartCheck };

/** Reads the requests. A restart or another operation's stop is deferred until the VM is known to start again. */
function readPowerInput(observed: Observed, view: PairView, { hold, ...limits }: PowerLimits): CheckedInput {
  const given = readKubevirtRequest(observed, view);
  const isAnnotated = hasPowerRequest(observed, powerAnnotations.restart);
  const impliesStart = hold !== undefined || given.action === "restart" || isAnnotated;
  const check: RestartCheck = impliesStart ? checkRestart(observed, view) : { tag: "possible" };
  const isDeferred = check.tag !== "possible";
  // KubeVirt keeps virtctl's request, so it stays open for as long as it cannot be carried out.
  const staysOpen =
    given.action === "restart" ? isDeferred && !isAnnotated : given.action === "stop" && hasStartRequest(observed);
  const { stoppedInstance } = staysOpen ? readPower(view) : given.seen;
  const request = { ...given, seen: { ...given.seen, stoppedInstance } };
  return { observed, view, request, ...limits, hold: isDeferred ? undefined : hold, isDeferred, check };
}

const awaitsMove = ({ tag }: RestartCheck): boolean => tag === "needsSwitchover" || tag === "moving";

const START_REQUESTS = [requestAnnotations.start, powerAnnotations.restart];

const hasStartRequest = (observed: Observed): boolean => START_REQUESTS.some((each) => hasPowerRequest(observed, each));

function explainRefusedRestart({ startBlocker, check }: CheckedInput): string | undefined {
  if (startBlocker !== undefined) {
    return `the VM could not start again: ${startBlocker}`;
  }
  return check.tag === "blocked" ? check.message : undefined;
}

export function stopForSnapshot({ context }: PairFacts<"context">): Outcome {
  return omitUndefined({ stopFor: findSnapshotHold(context.observed) });
}

export function stopForRollback({ context, view }: PairFacts<"context" | "view">): Outcome {
  return omitUndefined({ stopFor: findRollbackHold(context, view) });
}

const BACKOFF_RECHECK_MS = 5_000;

export function planPower(facts: PairFacts<"context" | "view" | "stopFor" | "handBack">): Outcome {
  const { context, view, stopFor, handBack } = facts;
  const { observed } = context;
  const check = handBack === undefined ? findRequestedCheck(observed, view) : handBack.check;
  const plan = decidePower(observed, view, { hold: stopFor, checksVolumes: check !== undefined });
  const {
    power,
    switchoverCause: cause,
    autoRestart: { note: autoRestart, pending },
  } = plan;
  const volumeCheck = check && planCheckNote(observed, view, power, check);
  const refusal = plan.isStopping ? adoptRolePlan(refuseRoleRequests(observed, view)) : undefined;
  const stopHolds: readonly Hold[] = view.primary === undefined ? ["stop"] : ["stop", "shutdown"];
  return {
    ...refusal,
    power,
    holds: plan.isStopping ? stopHolds : [],
    // A restart that needs the other node does not wait for the VM's turn.
    switchover: cause === undefined ? undefined : { cause, reason: "Evacuating" },
    afterPair: [...plan.actions, ...planCheckEnd(observed, view)],
    events: [...plan.events, ...(refusal?.events ?? [])],
    // Agents read only the cycle of a check.
    notes: {
      autoRestart,
      coldStart: planColdStart(context, view, power),
      ...(volumeCheck && { volumeCheck, checkCycle: volumeCheck.cycle }),
    },
    findings: {
      power: plan.status,
      waitsFor: describeDiskCopy(observed) ?? plan.waitsFor,
      ...(pending?.isDue === false && { settlesInMs: BACKOFF_RECHECK_MS, isBackingOff: pending.isBackingOff }),
    },
  };
}

export function noteStart({ context: { observed, source }, view }: PairFacts<"context" | "view">): Outcome {
  const { followsRunStrategy } = view.notes;
  return {
    notes: {
      startAt: planStartAt(observed, view),
      followsRunStrategy,
      liveness: planLivenessNote(observed, source, view),
    },
  };
}

/** Needs no source, so that a VM whose spec has become unusable can still be stopped. */
export function decidePower(observed: Observed, view: PairView, limits: PowerLimits): PowerPlan {
  const autoRestart = planAutoRestart(observed, view);
  const requested = { ...readPowerInput(observed, view, limits), autoRestart: autoRestart.pending };
  const shutdown = planShutdownHold(requested);
  const { until, isStoppedForSite } = shutdown;
  const hold = until === undefined ? requested.hold : `until its nodes have rebooted, or else until ${until}`;
  const input = { ...requested, hold, isStoppedForSite };
  const stepped = stepPower(input);
  const isStopping = stepped.state !== "Running";
  const pause = isStopping ? { actions: [] } : planPause(input);
  const power = { ...stepped, paused: pause.paused };
  const steps = [
    ...planStartRequests(input),
    ...planReset(input, isStopping),
    ...planCompleted(input, power),
    ...planRepeated(observed),
    ...shutdown.outcomes,
    ...(isStopping ? [] : planLivenessReset(observed, view)),
  ];
  const isUnused = view.pair.spec.power === undefined && !isStopping && pause.paused === undefined;
  const defined = Object.fromEntries(Object.entries(power).filter(([, value]) => value !== undefined)) as PairPower;
  return {
    power: isUnused ? undefined : defined,
    isStopping,
    switchoverCause: input.check.tag === "needsSwitchover" ? input.check.cause : undefined,
    status: reportPower(input, power, until),
    autoRestart,
    waitsFor: shutdown.waitsFor ?? pause.waitsFor ?? explainResetWait(observed),
    actions: [
      ...pause.actions,
      ...planRetainedRestart(input),
      ...steps.map(({ action }) => recordRequest(observed, action)),
      ...planVmiDeletions(input, power),
    ],
    events: [
      ...listBlockedRestart(input),
      ...listPowerEvents(input, power),
      ...autoRestart.events,
      ...steps.flatMap(({ event }) => event ?? []),
    ],
  };
}

/** Reports a refused `virtctl restart`. That command has returned by now, so only an event can say why nothing happens. */
function listBlockedRestart(input: CheckedInput): readonly PlannedEvent[] {
  const message = input.request.action === "restart" ? explainRefusedRestart(input) : undefined;
  return message === undefined ? [] : [{ type: "Warning", reason: "PowerRefused", message }];
}

/** Turns `virtctl restart` into an annotation before a switchover, because KubeVirt drops the request with the VMI. */
function planRetainedRestart({ observed, request, check }: CheckedInput): readonly Action[] {
  const isAtRisk = request.action === "restart" && awaitsMove(check);
  const resultAnnotations = { [powerAnnotations.restart]: new Date(observed.nowMs).toISOString() };
  return isAtRisk && !hasPowerRequest(observed, powerAnnotations.restart)
    ? [{ tag: "clearRequest", annotation: POWER_ERROR_ANNOTATION, resultAnnotations }]
    : [];
}

const isPaused = ({ report }: PairSide): boolean => report?.guestState === "Paused";

const command = ({ vmiName }: PairSide, verb: "pause" | "unpause"): Action => ({
  tag: "commandInstance",
  name: vmiName,
  verb,
});

type PausePlan = {
  readonly actions: readonly Action[];
  readonly paused?: true | undefined;
  readonly waitsFor?: string;
};

/** Pauses or resumes the VM as its spec says. A pause by virtctl or by an export is lifted only on request. */
function planPause({ observed, view }: PowerInput): PausePlan {
  const side = findRunningSide(view);
  if (observed.protectedVm.spec.runState === "Paused") {
    return side === undefined || isPaused(side)
      ? { actions: [], paused: true }
      : { actions: [command(side, "pause")], paused: true, waitsFor: "KubeVirt to pause the VM" };
  }
  if (readPower(view).paused !== true && !hasPowerRequest(observed, powerAnnotations.resume)) {
    return { actions: [] };
  }
  if (side === undefined) {
    return { actions: [], paused: true };
  }
  // Also sent to a VM that seems to run, because the report of its pause may be on its way.
  const actions = [command(side, "unpause")];
  return isPaused(side) ? { actions, paused: true, waitsFor: "KubeVirt to resume the VM" } : { actions };
}

const clear = (annotation: string): PowerStep => ({ action: { tag: "clearRequest", annotation } });

const refuse = (annotation: string, message: string): PowerStep => ({
  action: { tag: "clearRequest", annotation, resultAnnotations: { [POWER_ERROR_ANNOTATION]: message } },
  event: { type: "Warning", reason: "PowerRefused", message },
});

function recordRequest({ protectedVm: { metadata } }: Observed<"protectedVm">, action: Action): Action {
  if (action.tag !== "clearRequest") {
    return action;
  }
  const last = encodeLastRequest(action.annotation, metadata.annotations?.[action.annotation] ?? "");
  return { ...action, resultAnnotations: { ...action.resultAnnotations, ...last } };
}

function planRepeated({ protectedVm: { metadata } }: Observed<"protectedVm">): readonly PowerStep[] {
  return Object.values(powerAnnotations)
    .filter((each) => isRepeatedRequest(metadata.annotations, each))
    .map((each) => {
      const message = `${each} has the same value as last time, and was ignored: remove it from the manifest, or use a new value`;
      return { ...clear(each), event: { type: "Warning", reason: "PowerRefused", message } };
    });
}

/** Refuses or closes requests for a start or restart. pair-roles.ts completes a start that is not refused here. */
function planStartRequests(input: CheckedInput): readonly PowerStep[] {
  const { observed, view, request } = input;
  const requests = START_REQUESTS.filter((each) => hasPowerRequest(observed, each));
  if (request.action === "stop") {
    return requests.map(clear); // They would undo the stop in the next pass.
  }
  if (isStoppedBySpec(observed)) {
    return requests.map((each) => refuse(each, "spec.runState is Stopped: set it to Running to start the VM"));
  }
  if (!requests.includes(powerAnnotations.restart)) {
    return [];
  }
  const refusal = explainRefusedRestart(input);
  if (refusal !== undefined) {
    return [refuse(powerAnnotations.restart, refusal)];
  }
  return isStopRequested(view) ? [clear(powerAnnotations.restart)] : [];
}

function planReset({ observed, view }: PowerInput, isStopping: boolean): readonly PowerStep[] {
  const [side, { reset }] = [findRunningSide(view), powerAnnotations];
  if (!hasPowerRequest(observed, reset) || view.isInTransition) {
    return [];
  }
  if (isResetObsolete(observed, view)) {
    return [clear(reset)];
  }
  if (side === undefined || isStopping) {
    return [refuse(reset, "only a running VM can be reset")];
  }
  // QEMU would return to its state before the first boot, which an engine takes for a QEMU without a guest.
  if (isPaused(side) || observed.protectedVm.spec.runState === "Paused") {
    return [refuse(reset, "a paused VM cannot be reset: resume it first")];
  }
  const since = new Date(observed.nowMs).toISOString();
  const current: DelayedReset = { since, vmiName: side.vmiName.name, resetsCount: side.report?.resetsCount ?? 0 };
  const delayed = findDelayedReset(observed.protectedVm.metadata.annotations);
  if (delayed === undefined) {
    return [{ action: { tag: "commandInstance", name: side.vmiName, verb: "reset", delayed: current } }];
  }
  if (current.vmiName === delayed.vmiName && current.resetsCount > delayed.resetsCount) {
    return [{ ...clear(reset), event: RESET_EVENT }];
  }
  const message = `no reset was seen within ${RESET_DELAY_SECONDS_MAX} s; if the VM hangs, use kubectl twinrun restart --force`;
  return hasLasted(delayed.since, RESET_DELAY_SECONDS_MAX, observed) ? [refuse(reset, message)] : [];
}

const explainResetWait = ({ protectedVm }: Observed<"protectedVm">): string | undefined =>
  findDelayedReset(protectedVm.metadata.annotations) === undefined ? undefined : "KubeVirt to reset the VM";

/** Removes requests whose effect is in the GuestPair. A leftover force-stop would cut the next shutdown short. */
function planCompleted({ observed, check }: CheckedInput, { state }: PairPower): readonly PowerStep[] {
  const isStopAhead = state === "ShuttingDown" || awaitsMove(check);
  const completed = [powerAnnotations.resume, ...(isStopAhead ? [] : [powerAnnotations.forceStop])];
  return completed.filter((each) => hasPowerRequest(observed, each)).map(clear);
}

function planVmiDeletions(input: PowerInput, power: PairPower): readonly Action[] {
  const { observed, view } = input;
  if (power.state !== readPower(view).state || power.state === "Running") {
    return [];
  }
  if (power.state === "ShuttingDown") {
    return planShutdown(input);
  }
  return view.sides
    .filter((side) => mayDelete(input, side, power))
    .flatMap((side) => planManagedEnd(side.vmi, observed.guest, "the VM is stopped"));
}

function planShutdown({ observed, view }: PowerInput): readonly Action[] {
  const side = findRunningSide(view);
  if (side?.report?.power?.state !== "ShuttingDown") {
    return [];
  }
  return [
    ...(isPaused(side) ? [command(side, "unpause")] : []),
    ...planManagedEnd(side.vmi, observed.guest, "its guest OS is to shut down"),
  ];
}

function mayDelete({ observed, view }: PowerInput, side: PairSide, { since, stoppedBy }: PairPower): boolean {
  const isOverdue = hasLasted(since, POWER_OFF_SECONDS, observed);
  if (hasLiveInstance(side) && isStartPending(observed, side)) {
    return false;
  }
  // The pod's log may explain why the guest OS has shut down.
  return stoppedBy === "GuestOS"
    ? hasLiveInstance(side) && isOverdue
    : hasSideStopped(view, side) || isSideDown(side) || isOverdue;
}

/** Completes "the VM is stopped". */
function formatCause({ observed, hold }: PowerInput, { stoppedBy }: PairPower): string {
  if (hold !== undefined) {
    return hold;
  }
  if (stoppedBy !== undefined) {
    return stoppedBy === "GuestOS" ? stopCauses.guestOs : stopCauses.virtualMachine;
  }
  return isStoppedBySpec(observed) ? "because spec.runState is Stopped" : "for a restart";
}

/** `until` is that of a site shutdown which holds the VM. */
function reportPower(input: PowerInput, power: PairPower, until: string | undefined): PowerStatus | undefined {
  const { state, since, gracePeriodSeconds } = power;
  if (state === "Running" && input.checksVolumes === true) {
    return { phase: "Stopped", message: "the VM is stopped, and its disks are being checked" };
  }
  if (state === "Running") {
    return since === undefined ? undefined : { phase: "Starting", message: "the VM is starting" };
  }
  const cause = formatCause(input, power);
  if (!isPoweredOff(input.view)) {
    const message = `the VM is being stopped ${cause}${formatWait(input, power)}`;
    return { phase: "Stopping", message, ...omitUndefined({ gracePeriodSeconds, until }) };
  }
  return {
    phase: "Stopped",
    message: `the VM is stopped ${cause}${formatNextStart(input)}`,
    ...omitUndefined({ until }),
  };
}

function formatNextStart({ observed, hold, autoRestart }: PowerInput): string {
  const { name, namespace = "" } = observed.protectedVm.metadata;
  if (hold !== undefined || autoRestart?.isDue === true) {
    return "";
  }
  return autoRestart === undefined
    ? `; to start it: kubectl twinrun start ${name} -n ${namespace}`
    : `; it starts again ${autoRestart.when}`;
}

/** A current agent confirms a request well within this time. */
const CONFIRMATION_SECONDS = 10;

function formatWait({ view, observed }: PowerInput, { state, since, gracePeriodSeconds = 0 }: PairPower): string {
  if (state === "Off") {
    const down = listPoweredSides(view).find(isSideDown);
    return down === undefined ? "" : `; ${down.node} is unavailable and has not confirmed the stop`;
  }
  const report = findRunningSide(view)?.report;
  return hasLasted(since, CONFIRMATION_SECONDS, observed) && report !== undefined && report.power === undefined
    ? `; waiting for the agent on ${report.node}, which has to be of the operator's release`
    : `; its guest OS has ${gracePeriodSeconds} s to shut down`;
}

function listPowerEvents(input: PowerInput, power: PairPower): readonly PlannedEvent[] {
  const { observed, view, request } = input;
  const before = readPower(view).state;
  const events: PlannedEvent[] = [];
  if (before === "Running" && power.state !== "Running" && !isCheckingVolumes(view)) {
    // Nobody may have intended a shutdown from inside: a kernel panic can end in one.
    const type = power.stoppedBy === "GuestOS" ? "Warning" : "Normal";
    events.push({ type, reason: "Stopping", message: `the VM is being stopped ${formatCause(input, power)}` });
  }
  if (before !== "Off" && power.state === "Off" && findRunningSide(view) !== undefined) {
    events.push({
      type: "Warning",
      reason: "PoweredOff",
      message: "the VM is powered off before its guest OS has shut down",
    });
  }
  if (request.action === "start" && isStoppedBySpec(observed)) {
    const message = "the VirtualMachine cannot start the VM while spec.runState is Stopped: use kubectl twinrun start";
    events.push({ type: "Warning", reason: "PowerRefused", message });
  }
  return events;
}
