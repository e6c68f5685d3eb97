/** Wait for a new protection: progress, result and suggested next commands. */
import { formatConditionText } from "../../doctor/core/guest-checks.ts";
import { isRetryRequested } from "../../../live-protection/core/plan/live-status.ts";
import { findFailedStart, awaitsRestart, isRestartAllowed } from "../../core/guest-changes.ts";
import {
  findVacatedNode,
  findLongerPauseMs,
  formatMigrationResult,
  formatMigrationProgress,
} from "../../core/live-progress.ts";
import { formatProgressStep } from "../../core/progress-step.ts";
import type { WaitStep } from "../../core/requests.ts";
import { findVmCondition, isStatusBehind, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import type { Invocation } from "../shell/command.ts";
import { formatRepeatedCommand } from "../shell/command-text.ts";
import { type VmWaitOptions, waitForVm } from "../shell/follow.ts";
import type { Session } from "../shell/session.ts";
import { formatSwitchBackHint } from "./switch-back.ts";

/** Resolves with the final message when the ProtectedVM is Ready. */
export function waitForReady(session: Session, vm: Pick<VmWaitOptions, "namespace" | "name">): Promise<string> {
  const timeoutHint = "it continues in the background; check with: kubectl twinrun status";
  return waitForVm(session, {
    ...vm,
    timeoutHint,
    decide: (current) => addCommands(decideReady(current), current, session.invocation),
  });
}

export function decideReady(vm: ProtectedVmView | undefined): WaitStep {
  if (vm === undefined) {
    return { tag: "refused", message: "the ProtectedVM was deleted meanwhile" };
  }
  const [ready, stalled] = [findVmCondition(vm, "Ready"), findVmCondition(vm, "Stalled")];
  if (ready?.status === "True") {
    return findSwitchBackStep(vm) ?? { tag: "done", message: `protected: ${formatConditionText(ready)}` };
  }
  if (stalled?.status !== "True") {
    return findStoppedStep(vm) ?? { tag: "waiting", message: formatProgress(vm) };
  }
  return isRemedyPending(vm)
    ? { tag: "waiting", message: "waiting for the operator" }
    : { tag: "refused", message: `action required: ${formatConditionText(stalled)}` };
}

/** A VM that is left stopped does not become Ready. */
const findStoppedStep = ({ spec, status }: ProtectedVmView): WaitStep | undefined =>
  spec?.runState === "Stopped" && status?.power?.phase === "Stopped"
    ? { tag: "done", message: status.power.message }
    : undefined;

function findSwitchBackStep(vm: ProtectedVmView): WaitStep | undefined {
  const { status, message = "" } = findVmCondition(vm, "Reconciling") ?? {};
  return vm.spec?.liveProtection?.switchBack === true && status === "True"
    ? { tag: "waiting", message: `protected; ${message}` }
    : undefined;
}

/** The status keeps a refusal until the operator has seen the remedy. */
function isRemedyPending(vm: ProtectedVmView): boolean {
  const live = vm.status?.liveProtection;
  const isRetried =
    live?.generation !== undefined &&
    (live.generation !== vm.metadata.generation || isRetryRequested(vm.metadata, live));
  const isStartRetried = isRetryRequested(vm.metadata, { since: findFailedStart(vm) });
  return isStatusBehind(vm) || isStartRetried || (awaitsRestart(vm) && (isRestartAllowed(vm) || isRetried));
}

function formatProgress(vm: ProtectedVmView): string {
  const message = formatMigrationProgress(vm) ?? findVmCondition(vm, "Ready")?.message;
  const current = message === undefined ? "waiting for the operator" : formatProgressStep(vm, "Ready", message);
  const migrationResult = formatMigrationResult(vm);
  return migrationResult === undefined ? current : `${current}; ${migrationResult}`;
}

/** Appends suggested commands to the final step of a live protection. */
export function addCommands(step: WaitStep, vm: ProtectedVmView | undefined, invocation: Invocation): WaitStep {
  if (vm === undefined || step.tag === "waiting") {
    return step;
  }
  const remedies = awaitsRestart(vm) ? listRemedies(invocation, findLongerPauseMs(vm)) : [];
  return {
    ...step,
    message: [step.message, ...(step.tag === "done" ? formatMigrationLines(vm, invocation) : remedies)].join("\n"),
  };
}

function formatMigrationLines(vm: ProtectedVmView, invocation: Invocation): readonly string[] {
  const [migrationResult, sourceNode] = [formatMigrationResult(vm), findVacatedNode(vm)];
  const ownNode = vm.status?.liveProtection?.sourceNode;
  const isBack = ownNode !== undefined && vm.status?.primary?.node === ownNode;
  return [
    migrationResult === undefined ? [] : `${migrationResult}${isBack ? `; it is back on ${ownNode}` : ""}`,
    sourceNode === undefined ? [] : formatSwitchBackHint(vm, sourceNode, invocation),
  ].flat();
}

/** Repeats the user's command line for each remedy. `pauseMs` is a longer pause that would help, if any. */
export function listRemedies(invocation: Invocation, pauseMs?: number): readonly string[] {
  const restart = [
    "to protect it with one restart, in which its clients lose their connections:",
    `  ${formatRepeatedCommand(invocation, { "allow-restart": true })}`,
  ];
  return pauseMs === undefined
    ? restart
    : [
        `to protect it without a restart, with a pause of about ${pauseMs} ms:`,
        `  ${formatRepeatedCommand(invocation, { "max-pause": `${pauseMs}ms` })}`,
        ...restart,
      ];
}
