/** Power actions on a ProtectedVM, shared by the CLI and the console: preconditions, prompts, patches and progress. */
import { encodeLastRequest, POWER_ERROR_ANNOTATION, powerAnnotations, requestAnnotations } from "../../api/requests.ts";
import { findDelayedReset } from "../../cluster/core/objects/delayed-reset.ts";
import {
  findMigration,
  findVmCondition,
  isStatusBehind,
  type ProtectedVmView,
} from "../../cluster/core/objects/vm-views.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { GuestChange } from "./guest-changes.ts";
import type { WaitStep } from "./requests.ts";

export type PowerAction = "start" | "stop" | "restart" | "reset" | "pause" | "resume";

type PowerRule = {
  readonly label: string;
  readonly explains: string;
  /** The state in which the action is not needed, worded to follow the VM's name. */
  readonly findReached?: (vm: ProtectedVmView) => string | undefined;
  readonly findBlocker?: (vm: ProtectedVmView) => string | undefined;
  readonly runState?: "Running" | "Stopped" | "Paused";
  /** The annotation that the operator removes when it has accepted the request. */
  readonly request?: string;
  readonly evaluate: (vm: ProtectedVmView) => WaitStep;
};

const isRunning = (vm: ProtectedVmView): boolean =>
  findVmCondition(vm, "Running")?.status === "True" && vm.status?.power === undefined;
const isPaused = ({ status }: ProtectedVmView): boolean => status?.guestState === "Paused";
const isStopped = ({ status }: ProtectedVmView): boolean => status?.power?.phase === "Stopped";
const isSetTo = ({ spec }: ProtectedVmView, runState: PowerRule["runState"]): boolean => spec?.runState === runState;
const requireRunning = (vm: ProtectedVmView): string | undefined =>
  isRunning(vm) && !isSetTo(vm, "Stopped") ? undefined : "is not running";

const done = ({ metadata }: ProtectedVmView, state: string): WaitStep => ({
  tag: "done",
  message: `${metadata.name} ${state}`,
});

/** While the VM is off, Ready continues the power message with what the operator is waiting for. */
function waiting(vm: ProtectedVmView): WaitStep {
  const ready = findVmCondition(vm, "Ready")?.message ?? "waiting for the operator";
  const power = vm.status?.power?.message ?? "";
  return { tag: "waiting", message: ready.startsWith(power) ? ready : power };
}

/** Ready says nothing about a pending pause or resume, because the VM stays protected. */
const waitingForKubeVirt = (vm: ProtectedVmView, verb: "pause" | "resume" | "reset"): WaitStep =>
  isRunning(vm) ? { tag: "waiting", message: `waiting for KubeVirt to ${verb} the VM` } : waiting(vm);

const UNACCEPTED: WaitStep = { tag: "waiting", message: "waiting for the operator" };

const explainPending = (vm: ProtectedVmView): WaitStep =>
  findDelayedReset(vm.metadata.annotations) === undefined ? UNACCEPTED : waitingForKubeVirt(vm, "reset");

function evaluateStart(vm: ProtectedVmView): WaitStep {
  const { primary, power } = vm.status ?? {};
  if (isRunning(vm)) {
    return done(vm, `runs on ${primary?.node ?? "its node"}`);
  }
  // A VM boots without its standby's node, so being stalled does not end a start that is in progress.
  const stalled = findVmCondition(vm, "Stalled");
  return stalled?.status === "True" && (power === undefined || isStopped(vm))
    ? { tag: "refused", message: `action required: ${stalled.message ?? ""}` }
    : waiting(vm);
}

const RULES: Readonly<Record<PowerAction, PowerRule>> = {
  start: {
    label: "Start",
    explains: "The VM boots from its disks, and is protected again.",
    findReached: (vm) => (requireRunning(vm) === undefined && !isPaused(vm) ? "is already running" : undefined),
    findBlocker: (vm) => (requireRunning(vm) === undefined ? "is paused: resume it" : undefined),
    runState: "Running",
    request: requestAnnotations.start,
    evaluate: evaluateStart,
  },
  stop: {
    label: "Stop",
    explains: "Its clients lose their connections. It stays off until it is started, even if its nodes reboot.",
    findReached: (vm) => (isStopped(vm) && isSetTo(vm, "Stopped") ? "is already stopped" : undefined),
    runState: "Stopped",
    evaluate: (vm) => (isStopped(vm) ? done(vm, "is stopped") : waiting(vm)),
  },
  restart: {
    label: "Restart",
    explains:
      "Its clients lose their connections. It boots in new pods, and is unprotected until its standby is in sync.",
    findBlocker: (vm) => (isStopped(vm) || isSetTo(vm, "Stopped") ? "is stopped: start it" : undefined),
    runState: "Running",
    request: powerAnnotations.restart,
    evaluate: evaluateStart,
  },
  reset: {
    label: "Reset",
    explains: "The VM reboots at once, as with a reset button. Data that the guest OS has not written to disk is lost.",
    findBlocker: (vm) => requireRunning(vm) ?? (isPaused(vm) ? "is paused: resume it first" : undefined),
    request: powerAnnotations.reset,
    evaluate: (vm) => done(vm, "was reset"),
  },
  pause: {
    label: "Pause",
    explains: "The VM stops responding until it is resumed. It keeps its memory and stays protected.",
    findReached: (vm) => (isPaused(vm) && isSetTo(vm, "Paused") ? "is already paused" : undefined),
    findBlocker: requireRunning,
    runState: "Paused",
    evaluate: (vm) => (isPaused(vm) ? done(vm, "is paused") : waitingForKubeVirt(vm, "pause")),
  },
  resume: {
    label: "Resume",
    explains: "The VM continues from where it was paused.",
    findReached: (vm) => (isRunning(vm) && !isPaused(vm) && !isSetTo(vm, "Paused") ? "is not paused" : undefined),
    findBlocker: requireRunning,
    runState: "Running",
    request: powerAnnotations.resume,
    evaluate: (vm) => (isRunning(vm) && !isPaused(vm) ? done(vm, "has resumed") : waitingForKubeVirt(vm, "resume")),
  },
};

const GRACEFUL =
  "The guest OS is asked to shut down, and is powered off if it has not done so within its grace period.";
const FORCED = "The VM is powered off at once. Data that the guest OS has not written to disk is lost.";

export const explainStop = (isForced: boolean): string => (isForced ? FORCED : GRACEFUL);

/** `isReached`: the action is refused only because the VM is in that state already. */
export function offerPower(
  vm: ProtectedVmView,
  action: PowerAction,
  { isForced = false }: { readonly isForced?: boolean } = {},
): GuestChange & { readonly isReached: boolean } {
  const { name } = vm.metadata;
  const rule = RULES[action];
  const stops = action === "stop" || action === "restart";
  const { refused, isReached } = checkPreconditions(vm, rule);
  return {
    refused: refused === undefined ? undefined : `${name} ${refused}`,
    isReached,
    confirmation: {
      explains: [...(stops ? [explainStop(isForced)] : []), rule.explains],
      asks: `${rule.label} ${name}?`,
    },
    patch: encodePatch(vm, rule, stops && isForced),
    evaluate: (current) =>
      findInterruption(current, rule) ?? (isPending(current, rule) ? explainPending(current) : rule.evaluate(current)),
  };
}

function checkPreconditions(vm: ProtectedVmView, rule: PowerRule): { refused: string | undefined; isReached: boolean } {
  const reached = rule.findReached?.(vm);
  return { refused: reached ?? findUnmanaged(vm) ?? rule.findBlocker?.(vm), isReached: reached !== undefined };
}

/** Why no power action applies to the VM, worded to follow its name. */
export function findUnmanaged(vm: ProtectedVmView): string | undefined {
  if (vm.spec?.recoverFrom?.use === "Test") {
    return "is a recovery test: delete it to stop it";
  }
  return findMigration(vm) !== undefined ||
    ["RestartNeeded", "StartFailed"].includes(findVmCondition(vm, "Stalled")?.reason ?? "")
    ? "does not run under Twinrun yet: wait until it is protected, or use virtctl"
    : undefined;
}

function encodePatch({ metadata, spec }: ProtectedVmView, { runState, request }: PowerRule, isForced: boolean): Json {
  const obsolete =
    runState === "Stopped" ? [requestAnnotations.start, powerAnnotations.restart, powerAnnotations.reset] : [];
  const annotations = {
    ...Object.fromEntries([POWER_ERROR_ANNOTATION, ...obsolete].map((name) => [name, null])),
    ...(request === undefined ? {} : { [request]: "true", ...encodeLastRequest(request, null) }),
    ...(isForced ? { [powerAnnotations.forceStop]: "true" } : {}),
  };
  const isChanged = runState !== undefined && runState !== (spec?.runState ?? "Running");
  return { metadata: { uid: metadata.uid, annotations }, ...(isChanged ? { spec: { runState } } : {}) };
}

function findInterruption({ metadata, spec }: ProtectedVmView, { runState }: PowerRule): WaitStep | undefined {
  const current = spec?.runState ?? "Running";
  const reverted =
    (runState ?? current) === current
      ? undefined
      : `spec.runState is ${current} again; if a GitOps tool manages it, change it in Git`;
  const message = metadata.annotations?.[POWER_ERROR_ANNOTATION] ?? reverted;
  return message === undefined ? undefined : { tag: "refused", message };
}

/** The request for a start stays until the VM runs, so it does not show whether the operator has seen it. */
const isPending = (vm: ProtectedVmView, { request = requestAnnotations.start }: PowerRule): boolean =>
  isStatusBehind(vm) || (request !== requestAnnotations.start && vm.metadata.annotations?.[request] !== undefined);

/** The time by which a shutdown in progress may prolong a wait. Windows preferences allow an hour. */
export const findStopAllowanceMs = (vm: ProtectedVmView | undefined): number =>
  (vm?.status?.power?.gracePeriodSeconds ?? 0) * 1_000;
