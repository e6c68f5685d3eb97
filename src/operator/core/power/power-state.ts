/**
 * Power state machine of a VM. Its state is the GuestPair's spec.power, which outlives operators, agents and nodes.
 *
 *   Running --a stop or restart--> ShuttingDown --shut down, grace period over, or forced--> Off
 *      ^                                                                                      |
 *      +------------ next cycle: all is powered off, and nothing holds the VM stopped --------+
 *
 * A stop that has begun always completes, because a guest OS cannot be asked to abandon its shutdown. A restart is a stop
 * that nothing holds.
 */
import type { PairPower } from "../../../api/power.ts";
import { isRepeatedRequest, powerAnnotations, requestAnnotations } from "../../../api/requests.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { findCondition } from "../../../cluster/core/objects/cluster-objects.ts";
import { readGraceSeconds } from "../../../cluster/core/objects/grace-period.ts";
import type { KubevirtRequest } from "./kubevirt-requests.ts";
import {
  findOwnerSide,
  findRunningSide,
  hasLiveInstance,
  hasStopped,
  isSideDown,
  readPower,
  isStoppedBySpec,
  hasLasted,
} from "../../../cluster/core/guest/power-view.ts";
import { needsOpenVolumes } from "../../../cluster/core/guest/snapshot-needs.ts";
import { isCheckingVolumes } from "./volume-check.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";

/** The restart of a VM that has powered itself off; see auto-restart.ts. `when` completes "it starts again". */
export type PendingRestart =
  { readonly isDue: true } | { readonly isDue: false; readonly when: string; readonly isBackingOff?: true };

export type PowerInput = {
  readonly observed: Observed;
  readonly view: PairView;
  readonly request: KubevirtRequest;
  /** The purpose for which another operation needs the VM stopped, such as "to restore point 7". */
  readonly hold?: string | undefined;
  /** Why the operator could not create the VM's replicas. */
  readonly startBlocker?: string | undefined;
  /** A replica's volumes are to be checked; see volume-check.ts. */
  readonly checksVolumes?: boolean | undefined;
  /** A requested restart has to wait, because the VM could not start again where it runs. */
  readonly isDeferred: boolean;
  readonly autoRestart?: PendingRestart | undefined;
  /** The guest OS has shut down after the request of a site shutdown, which therefore counts as the cause. */
  readonly isStoppedForSite?: boolean | undefined;
};

/** `virtctl stop --force` sets the VMI's grace period to 0, and `virtctl restart --force` to 1. */
const FORCED_SECONDS_MAX = 1;
/** A VM that has not started by then is down. */
const START_TIMEOUT_SECONDS = 300;

export const hasPowerRequest = ({ protectedVm: { metadata } }: Observed<"protectedVm">, annotation: string): boolean =>
  metadata.annotations?.[annotation] !== undefined && !isRepeatedRequest(metadata.annotations, annotation);

export function stepPower(input: PowerInput): PairPower {
  const { observed, view, request } = input;
  const { state: before, cycle, since } = readPower(view);
  const stoppedBy = decideStoppedBy(input);
  const state = decideState(input, needsStop(input, stoppedBy));
  const sinceNow = state === before ? since : new Date(observed.nowMs).toISOString();
  if (state !== "Running") {
    const gracePeriodSeconds = state === "ShuttingDown" ? findGraceSeconds(view) : undefined;
    return { state, cycle, since: sinceNow, gracePeriodSeconds, stoppedBy, ...request.seen };
  }
  return before === "Running"
    ? { state, cycle, since: isStartOver(input) ? undefined : since, stoppedBy, ...request.seen }
    : { state, cycle: cycle + 1, since: sinceNow, stoppedBy, ...request.seen };
}

const isRestartRequested = ({ observed, request, startBlocker, isDeferred }: PowerInput): boolean =>
  startBlocker === undefined &&
  !isDeferred &&
  (request.action === "restart" || hasPowerRequest(observed, powerAnnotations.restart));

/**
 * True if the VM has to be off. A user's stop gives way to a restore and to a check of the volumes, which need a pod but do not
 * run the VM.
 */
function needsStop(input: PowerInput, stoppedBy: PairPower["stoppedBy"]): boolean {
  const { observed, view, hold, checksVolumes = false } = input;
  const isStopped = stoppedBy !== undefined || isStoppedBySpec(observed);
  if (isCheckingVolumes(view)) {
    return !(checksVolumes && isStopped); // A start needs a new cycle.
  }
  const needsPod = needsOpenVolumes(observed) || (checksVolumes && readPower(view).state === "Off");
  return hold !== undefined || (!needsPod && (isStopped || isRestartRequested(input)));
}

/** Returns who has stopped the VM. With runState Stopped that is nobody, so that a change to Running starts the VM. */
function decideStoppedBy(input: PowerInput): PairPower["stoppedBy"] {
  const { observed, view, request } = input;
  if (isStoppedBySpec(observed)) {
    return undefined;
  }
  if (request.action === "stop") {
    return "VirtualMachine";
  }
  const isStarted = request.action === "start" || hasPowerRequest(observed, requestAnnotations.start);
  const startsByItself = input.isStoppedForSite === true || input.autoRestart?.isDue === true;
  if (isStarted || startsByItself || isRestartRequested(input)) {
    return undefined;
  }
  return hasShutItselfDown(view) ? "GuestOS" : readPower(view).stoppedBy;
}

/**
 * True if the guest OS has shut down on its own. One that was shut down with its node has to boot with it; the kubelet marks the
 * node as not Ready beforehand.
 */
export function hasShutItselfDown(view: PairView): boolean {
  const { state, cycle } = readPower(view);
  const owner = findOwnerSide(view);
  const { report } = owner;
  if (state !== "Running" || !view.hasShutDown || report?.role !== "ended" || isSideDown(owner)) {
    return false;
  }
  return (report.power?.cycle ?? 0) === cycle && Date.parse(report.reportedAt) >= readReadySinceMs(owner.state.node);
}

const readReadySinceMs = (node: Observed["nodes"][number] | undefined): number =>
  Date.parse((node && findCondition(node, "Ready")?.lastTransitionTime) ?? "");

function decideState(input: PowerInput, isHeld: boolean): PairPower["state"] {
  const { view, startBlocker } = input;
  const { state } = readPower(view);
  if (state === "Off") {
    return hasStopped(view) && !isHeld && startBlocker === undefined ? "Running" : "Off";
  }
  if (state === "Running" && !isHeld) {
    return "Running";
  }
  return hasNoGuest(view) || isGraceOver(input) ? "Off" : "ShuttingDown";
}

/** True if no guest OS is left to shut down. A missing primary proves nothing: an engine may be restarting, or taking over. */
const hasNoGuest = (view: PairView): boolean =>
  view.isNew || view.hasShutDown || isCheckingVolumes(view) || isAboutToBoot(view) || !view.sides.some(hasLiveInstance);

/** False while the owner still gives a standby the time to take over with the VM's memory. */
function isAboutToBoot(view: PairView): boolean {
  const { primary, notes } = view;
  if (primary?.report?.state !== "coldWaiting") {
    return primary?.report?.state === "booting";
  }
  return (
    notes.coldStart !== undefined ||
    primary.report.wantedShape !== undefined ||
    evaluateSideCopy(view, primary) === "unusable"
  );
}

/** True if the VM may be powered off. The time counts from the request to the guest OS, so a slow agent does not shorten it. */
function isGraceOver({ observed, view }: PowerInput): boolean {
  const { state, since } = readPower(view);
  const seconds = findGraceSeconds(view);
  if (seconds <= FORCED_SECONDS_MAX || hasPowerRequest(observed, powerAnnotations.forceStop)) {
    return true;
  }
  const vmi = findRunningSide(view)?.vmi;
  return (
    state === "ShuttingDown" && hasLasted(vmi === undefined ? since : vmi.metadata.deletionTimestamp, seconds, observed)
  );
}

const findGraceSeconds = (view: PairView): number =>
  readGraceSeconds(
    view.sides.map(({ vmi }) => vmi),
    readPower(view).gracePeriodSeconds,
  );

/** Includes the time that the VM may wait for those before it in the start order. */
export function findStartTimeoutSeconds({ protectedVm }: Observed<"protectedVm">): number {
  const { order, waitSeconds } = protectedVm.spec.start;
  return START_TIMEOUT_SECONDS + (order > 0 ? waitSeconds : 0);
}

const isStartOver = ({ observed, view }: PowerInput): boolean =>
  findRunningSide(view) !== undefined || hasLasted(readPower(view).since, findStartTimeoutSeconds(observed), observed);
