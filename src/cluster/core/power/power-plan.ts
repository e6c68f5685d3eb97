/**
 * Power planning: the actions for a step of the power state machine (power-state.ts), and for pause, resume and reset.
 *
 * KubeVirt talks to the guest, so that its own view stays right and a shutdown uses the guest agent if there is one. The
 * operator deletes the primary's VMI for that, once the engine knows that this is not the loss of a pod.
 */
import type { PairPower, PowerStatus } from "../../../api/power.ts";
import { findEditedDisk } from "../sides/detached-volumes.ts";
import {
  encodeLastRequest,
  isRepeatedRequest,
  POWER_ERROR_ANNOTATION,
  powerAnnotations,
  requestAnnotations,
} from "../../../api/requests.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import { type Action, deleteInstance, type Observed, type PlannedEvent } from "../guest/plan-types.ts";
import { isTerminating } from "../objects/cluster-objects.ts";
import { isUnmanagedVmi } from "../sides/adoption.ts";
import { isStartPending, readKubevirtRequest } from "./kubevirt-requests.ts";
import { listPowerEvents, reportPower } from "./power-report.ts";
import { hasLasted, hasPowerRequest, type PowerInput, stepPower } from "./power-state.ts";
import {
  findRunningSide,
  hasLiveInstance,
  hasSideStopped,
  isSideDown,
  isStopRequested,
  readPower,
  isStoppedBySpec,
} from "../guest/power-view.ts";

export type PowerPlan = {
  /** The GuestPair's spec.power. */
  readonly power: PairPower | undefined;
  /** No VMI may be created and no role changed. */
  readonly isStopping: boolean;
  readonly status: PowerStatus | undefined;
  readonly waitsFor: string | undefined;
  /** To be performed after the GuestPair is applied. */
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
};

type Outcome = { readonly action: Action; readonly event?: PlannedEvent };

/** After this time a VMI is deleted even though its agent has not ended it. */
const POWER_OFF_SECONDS = 30;

type PowerLimits = Pick<PowerInput, "hold" | "startBlocker"> & {
  /** Why the running VM could not boot again. Called only if a restart is requested. */
  readonly findRestartBlocker?: () => string | undefined;
};

function readPowerInput(
  observed: Observed,
  view: PairView,
  { hold, findRestartBlocker, ...limits }: PowerLimits,
): PowerInput {
  const given = readKubevirtRequest(observed, view);
  const wantsRestart = given.action === "restart" || hasPowerRequest(observed, powerAnnotations.restart);
  const restartBlocker =
    wantsRestart && !isStopRequested(view) ? (findRestartBlocker?.() ?? findEditedDisk(observed, view)) : undefined;
  // KubeVirt keeps virtctl's request and accepts no other, so it stays open until the VM can start.
  const { stoppedInstance } = restartBlocker === undefined ? given.seen : readPower(view);
  const request = { ...given, seen: { ...given.seen, stoppedInstance } };
  return { observed, view, request, hold, startBlocker: limits.startBlocker ?? restartBlocker };
}

export function planPower(observed: Observed, view: PairView, limits: PowerLimits): PowerPlan {
  const input = readPowerInput(observed, view, limits);
  const stepped = stepPower(input);
  const isStopping = stepped.state !== "Running";
  const pause = isStopping ? { actions: [] } : planPause(input);
  const power = { ...stepped, paused: pause.paused };
  const outcomes = [
    ...planStartRequests(input),
    ...planReset(input, isStopping),
    ...planCompleted(input, power),
    ...planRepeated(observed),
  ];
  const isUnused = view.pair.spec.power === undefined && !isStopping && pause.paused === undefined;
  const defined = Object.fromEntries(Object.entries(power).filter(([, value]) => value !== undefined)) as PairPower;
  return {
    power: isUnused ? undefined : defined,
    isStopping,
    status: reportPower(input, power),
    waitsFor: pause.waitsFor,
    actions: [
      ...pause.actions,
      ...outcomes.map(({ action }) => recordRequest(observed, action)),
      ...planInstances(input, power),
    ],
    events: [
      ...listBlockedRestart(input),
      ...listPowerEvents(input, power),
      ...outcomes.flatMap(({ event }) => event ?? []),
    ],
  };
}

/** `virtctl restart` has returned by now, so only an event can report why nothing happens. */
const listBlockedRestart = ({ request, startBlocker }: PowerInput): readonly PlannedEvent[] =>
  request.action === "restart" && startBlocker !== undefined
    ? [{ type: "Warning", reason: "PowerRefused", message: `the VM could not start again: ${startBlocker}` }]
    : [];

const isPaused = ({ report }: PairSide): boolean => report?.guestState === "Paused";

const command = ({ vmiName }: PairSide, verb: "pause" | "unpause" | "reset"): Action => ({
  tag: "commandInstance",
  name: vmiName,
  verb,
});

type PausePlan = {
  readonly actions: readonly Action[];
  readonly paused?: true | undefined;
  readonly waitsFor?: string;
};

/** A pause by virtctl or by an export is lifted only on request. */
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

const clear = (annotation: string): Outcome => ({ action: { tag: "clearRequest", annotation } });

const refuse = (annotation: string, message: string): Outcome => ({
  action: { tag: "clearRequest", annotation, resultAnnotations: { [POWER_ERROR_ANNOTATION]: message } },
  event: { type: "Warning", reason: "PowerRefused", message },
});

function recordRequest({ protectedVm: { metadata } }: Observed, action: Action): Action {
  if (action.tag !== "clearRequest") {
    return action;
  }
  const last = encodeLastRequest(action.annotation, metadata.annotations?.[action.annotation] ?? "");
  return { ...action, resultAnnotations: { ...action.resultAnnotations, ...last } };
}

function planRepeated({ protectedVm: { metadata } }: Observed): readonly Outcome[] {
  return Object.values(powerAnnotations)
    .filter((each) => isRepeatedRequest(metadata.annotations, each))
    .map((each) => {
      const message = `${each} has the same value as last time, and was ignored: remove it from the manifest, or use a new value`;
      return { ...clear(each), event: { type: "Warning", reason: "PowerRefused", message } };
    });
}

/** A start that is not refused here is completed by pair-roles.ts. */
function planStartRequests({ observed, view, startBlocker }: PowerInput): readonly Outcome[] {
  const requests = [requestAnnotations.start, powerAnnotations.restart].filter((each) =>
    hasPowerRequest(observed, each),
  );
  if (isStoppedBySpec(observed)) {
    return requests.map((each) => refuse(each, "spec.runState is Stopped: set it to Running to start the VM"));
  }
  if (!requests.includes(powerAnnotations.restart)) {
    return [];
  }
  if (startBlocker !== undefined) {
    return [refuse(powerAnnotations.restart, `the VM could not start again: ${startBlocker}`)];
  }
  return isStopRequested(view) ? [clear(powerAnnotations.restart)] : [];
}

function planReset({ observed, view }: PowerInput, isStopping: boolean): readonly Outcome[] {
  const side = findRunningSide(view);
  if (!hasPowerRequest(observed, powerAnnotations.reset) || view.isInTransition) {
    return [];
  }
  if (side === undefined || isStopping) {
    return [refuse(powerAnnotations.reset, "only a running VM can be reset")];
  }
  // QEMU would return to its state before the first boot, which an engine takes for a QEMU without a guest.
  return isPaused(side) || observed.protectedVm.spec.runState === "Paused"
    ? [refuse(powerAnnotations.reset, "a paused VM cannot be reset: resume it first")]
    : [{ action: command(side, "reset") }];
}

/** Removes requests whose effect is in the GuestPair. A leftover force-stop would cut the next shutdown short. */
function planCompleted({ observed }: PowerInput, { state }: PairPower): readonly Outcome[] {
  const completed = [powerAnnotations.resume, ...(state === "ShuttingDown" ? [] : [powerAnnotations.forceStop])];
  return completed.filter((each) => hasPowerRequest(observed, each)).map(clear);
}

function planInstances(input: PowerInput, power: PairPower): readonly Action[] {
  const { observed, view } = input;
  if (power.state !== readPower(view).state || power.state === "Running") {
    return [];
  }
  if (power.state === "ShuttingDown") {
    return planShutdown(input);
  }
  return view.sides
    .filter((side) => mayDelete(input, side, power))
    .flatMap((side) => planDelete(observed, side, "the VM is stopped"));
}

function planShutdown({ observed, view }: PowerInput): readonly Action[] {
  const side = findRunningSide(view);
  if (side?.report?.power?.state !== "ShuttingDown") {
    return [];
  }
  return [
    ...(isPaused(side) ? [command(side, "unpause")] : []),
    ...planDelete(observed, side, "its guest OS is to shut down"),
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

const planDelete = ({ guest }: Observed, { vmi }: PairSide, reason: string): readonly Action[] =>
  vmi === undefined || isTerminating(vmi) || isUnmanagedVmi(vmi, guest) ? [] : [deleteInstance(vmi, reason)];
