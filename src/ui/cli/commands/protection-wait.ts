/** Wait for a new protection: progress, result and suggested next commands. */
import { writeCondition } from "../../doctor/core/guest-checks.ts";
import { isAskedAgain } from "../../../live-protection/core/plan/live-status.ts";
import { awaitsRestart, isRestartAllowed } from "../../core/guest-changes.ts";
import {
  findLeftNode,
  findLongerPauseMs,
  sayLeftNode,
  writeArrival,
  writeMigration,
} from "../../core/live-progress.ts";
import { type WaitStep } from "../../core/requests.ts";
import { findVmCondition, isStatusBehind, type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { type Invocation } from "../shell/command-line.ts";
import { writeRelatedCommand, writeRepetition } from "../shell/command-text.ts";
import { type Wait, waitForVm } from "../shell/follow.ts";
import { type Session } from "../shell/session.ts";

/** Resolves with the final message when the ProtectedVM is Ready. */
export function waitForReady(session: Session, vm: Pick<Wait, "namespace" | "name">): Promise<string> {
  const stays = "it continues in the background; check with: kubectl twinrun status";
  return waitForVm(session, { ...vm, stays, decide: (now) => addCommands(decideReady(now), now, session.invocation) });
}

export function decideReady(vm: ShownVm | undefined): WaitStep {
  if (vm === undefined) {
    return { tag: "refused", says: "the ProtectedVM was deleted meanwhile" };
  }
  const [ready, stalled] = [findVmCondition(vm, "Ready"), findVmCondition(vm, "Stalled")];
  if (ready?.status === "True") {
    return { tag: "done", says: `protected: ${writeCondition(ready)}` };
  }
  if (stalled?.status !== "True") {
    return { tag: "waiting", says: writeMigration(vm) ?? writeCreation(vm) };
  }
  return isRefusalAnswered(vm)
    ? { tag: "waiting", says: "waiting for the operator" }
    : { tag: "refused", says: `action required: ${writeCondition(stalled)}` };
}

/** The status keeps a refusal until the operator has seen the remedy. */
function isRefusalAnswered(vm: ShownVm): boolean {
  const live = vm.status?.liveProtection;
  const isRetried =
    live?.generation !== undefined && (live.generation !== vm.metadata.generation || isAskedAgain(vm.metadata, live));
  return isStatusBehind(vm) || (awaitsRestart(vm) && (isRestartAllowed(vm) || isRetried));
}

function writeCreation(vm: ShownVm): string {
  const says = findVmCondition(vm, "Ready")?.message ?? "waiting for the operator";
  // The disks have a percentage even while there is no standby.
  const percent = vm.status?.resync?.percent;
  const now = percent === undefined ? says : `${says} (disks ${Math.floor(percent)}%)`;
  const arrival = writeArrival(vm);
  return arrival === undefined ? now : `${arrival}; ${now}`;
}

/** Appends suggested commands to the final step of a live protection. */
export function addCommands(step: WaitStep, vm: ShownVm | undefined, invocation: Invocation): WaitStep {
  if (vm === undefined || step.tag === "waiting") {
    return step;
  }
  const remedies = awaitsRestart(vm) ? listRemedies(invocation, findLongerPauseMs(vm)) : [];
  return {
    ...step,
    says: [step.says, ...(step.tag === "done" ? listArrivalLines(vm, invocation) : remedies)].join("\n"),
  };
}

function listArrivalLines(vm: ShownVm, invocation: Invocation): readonly string[] {
  const { name, namespace = "default" } = vm.metadata;
  const [arrival, left] = [writeArrival(vm), findLeftNode(vm)];
  if (arrival === undefined || left === undefined) {
    return arrival === undefined ? [] : [arrival];
  }
  return [
    arrival,
    `${sayLeftNode(vm, left)}; to run the VM there again, after another short pause:`,
    `  ${writeRelatedCommand(invocation, ["switchover", name, "-n", namespace, "--to", left])}`,
  ];
}

/** Repeats the user's command line for each remedy. `pauseMs` is a longer pause that would help, if any. */
export function listRemedies(invocation: Invocation, pauseMs?: number): readonly string[] {
  const restart = [
    "to protect it with one restart, in which its clients lose their connections:",
    `  ${writeRepetition(invocation, { "allow-restart": true })}`,
  ];
  return pauseMs === undefined
    ? restart
    : [
        `to protect it without a restart, with a pause of about ${pauseMs} ms:`,
        `  ${writeRepetition(invocation, { "max-pause": `${pauseMs}ms` })}`,
        ...restart,
      ];
}
