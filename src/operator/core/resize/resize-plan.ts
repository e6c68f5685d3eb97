/**
 * Resize: carries out `spec.hardware`. A disk grows while the VM runs (claim-growth.ts). Any other change waits for a stop:
 *
 *   pending --restartAt, or any stop--> Stopping --> Applying --> Starting --> applied, or rolled back (restart-state.ts)
 *
 * The restart waits while the change fails a check (pending-change.ts), a new claim is missing, a replica's node is down, or another
 * operation has the disks (`isUnblocked`). At `restartAt` it also needs a standby that is in sync.
 */
import type { HardwareStatus } from "../../../api/hardware-spec.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { listAttachedClaims, buildResizedSpec, planVmRewrite } from "../../../cluster/core/guest/resized-spec.ts";
import { listWritableVolumes } from "../../../cluster/core/guest/guest-source.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { parseResizeNote, type ResizeNote } from "../../../api/resize-notes.ts";
import { readHardware, readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { isPoweredOff, isStopRequested } from "../../../cluster/core/guest/power-view.ts";
import { checkRestart } from "../../../cluster/core/sides/start-check.ts";
import { type GrowthPlan, planGrowth, readDiskBytes } from "./claim-growth.ts";
import { findPendingChange } from "./pending-change.ts";
import { findRestartDelayMs, type RestartInput, stepRestart } from "./restart-state.ts";
import type { PairFacts, Outcome } from "../../../cluster/core/operation.ts";
import { asText } from "../../../lib/json-merge.ts";

type Progress = Pick<HardwareStatus, "phase" | "message">;

const AT_RESTART = "this takes effect when the VM is next stopped or restarted (kubectl twinrun restart)";

function readInput(context: GuestContext, view: PairView): RestartInput {
  const { observed } = context;
  const note = view.notes.resize ?? {};
  const pending = findPendingChange(context, view);
  const hasPlannedEdit = isEditPlanned(context, view, note);
  const check = hasPlannedEdit ? checkRestart(observed, view) : undefined;
  const problem = pending.problem ?? (check?.tag === "blocked" ? check.message : undefined);
  return { observed, view, note, pending: { ...pending, problem }, hasPlannedEdit };
}

/** True if an edited template waits for `restartAt`. The editor of an adopted VirtualMachine may not know of that field. */
const isEditPlanned = ({ observed, source, pendingEdit }: GuestContext, view: PairView, note: ResizeNote): boolean =>
  pendingEdit !== undefined &&
  source.virtualMachine === undefined &&
  !isStopRequested(view) &&
  (note.step === "Stopping" || findRestartDelayMs(observed, note) !== undefined);

const STOP_PURPOSES: Readonly<Record<string, string>> = {
  Stopping: "to change its hardware",
  Applying: "to change its hardware",
  Aborting: "to restore its previous hardware",
  Reverting: "to restore its previous hardware",
};

export function planResize({ context, view, stopFor }: PairFacts<"context" | "view" | "stopFor">): Outcome {
  const input = readInput(context, view);
  const growth = planGrowth(context, view);
  const note = { ...stepRestart(input), expanded: growth.expanded };
  const { phase, message } =
    reportFailedEdit(context, { ...input, note }, growth) ??
    reportRestart(view, note) ??
    reportRequest(context, { ...input, note }, growth);
  const progress = { phase, ...omitUndefined({ message: message?.slice(0, 2_048) }) };
  return {
    stopFor: STOP_PURPOSES[note.step ?? ""] ?? stopFor,
    diskSizes: growth.diskSizes.length === 0 ? undefined : [...growth.diskSizes],
    whenIdle: listActions(input, growth),
    notes: { resize: parseResizeNote(note) },
    findings: { hardware: { ...progress, ...describeHardware(context, view, growth) } },
  };
}

function listActions({ observed, view, note, pending }: RestartInput, growth: GrowthPlan): readonly Action[] {
  if (note.step === "Applying" || note.step === "Reverting") {
    return planVmRewrite(observed, note.applied);
  }
  return note.step === undefined || isPoweredOff(view) ? [...growth.actions, ...pending.actions] : [];
}

/** Reports the rollback of an edited template, unless a resize is still open: commands wait for the phase of that. */
function reportFailedEdit(
  { pin = {} }: GuestContext,
  { note, pending }: RestartInput,
  growth: GrowthPlan,
): Progress | undefined {
  const failure = pin.fallback?.failure;
  const isResizing =
    pending.changes.length + growth.messages.length > 0 || (pending.problem ?? growth.problem) !== undefined;
  if (failure === undefined || (isResizing && note.failed === undefined)) {
    return undefined;
  }
  const resize = note.failed === undefined ? "" : `; spec.hardware is rolled back too: ${note.failed.message}`;
  return {
    phase: pin.hasRun === true ? "RolledBack" : "RollingBack",
    message: `${failure}; correct or revert the edit${resize}`,
  };
}

function reportRestart(view: PairView, { step, since, failed }: ResizeNote): Progress | undefined {
  if (failed !== undefined) {
    const phase = step === undefined ? "RolledBack" : "RollingBack";
    return {
      phase,
      message: `the VM did not start with the new hardware, and keeps the previous one: ${failed.message}`,
    };
  }
  const staysStopped = step === "Starting" && since === undefined && isStopRequested(view);
  if (step === undefined || staysStopped) {
    return undefined;
  }
  const message = step === "Stopping" ? "the VM is shutting down" : "the VM is starting with its new hardware";
  return { phase: "Restarting", message };
}

const findProblem = (input: RestartInput, growth: GrowthPlan): string | undefined =>
  input.pending.problem ??
  growth.problem ??
  (listActions(input, growth).length > 0 ? input.observed.refusal : undefined);

function reportRequest({ pendingEdit }: GuestContext, input: RestartInput, growth: GrowthPlan): Progress {
  const { pending } = input;
  const problem = findProblem(input, growth);
  if (problem !== undefined) {
    return { phase: "Refused", message: problem };
  }
  const restart = pending.changes.length === 0 ? [] : [`${pending.changes.join(", ")}; ${formatRestartTime(input)}`];
  const when = input.hasPlannedEdit ? formatRestartTime(input) : AT_RESTART;
  const edit = pendingEdit === undefined ? [] : [`the template's ${pendingEdit.fields.join(", ")} changed; ${when}`];
  const message = [...growth.messages, ...restart, ...edit].join("; ");
  return message === ""
    ? { phase: "Applied" }
    : { phase: growth.messages.length > 0 ? "Growing" : "RestartRequired", message };
}

function formatRestartTime({ observed, note }: RestartInput): string {
  const delayMs = findRestartDelayMs(observed, note);
  if (delayMs === undefined) {
    return AT_RESTART;
  }
  return delayMs > 0
    ? `the VM restarts at ${observed.protectedVm.spec.hardware?.restartAt ?? ""}`
    : "the VM restarts as soon as both replicas are ready";
}

function describeHardware(
  context: GuestContext,
  view: PairView,
  { limits }: GrowthPlan,
): Omit<HardwareStatus, keyof Progress> {
  const { observed, source } = context;
  const { cpus, memory, disks, nics } = readHardware({ template: { spec: source.spec } });
  const growable = listWritableVolumes(source).map(readItemName);
  const instancetype =
    source.expansion && asText(buildResizedSpec(observed, view.notes.resize?.applied).instancetype?.name);
  const bytesOf = (name: string): number | undefined =>
    growable.includes(name) ? readDiskBytes(context, view, name) : undefined;
  const attached = listAttachedClaims(view.notes.resize?.applied);
  const claimOf = (name: string): string | undefined => attached.find(({ disk }) => disk === name)?.claim;
  return {
    cpus,
    ...omitUndefined({ memory: memory === "" ? undefined : memory, instancetype }),
    disks: disks.map(({ name }) => ({
      name,
      ...omitUndefined({ claimName: claimOf(name), bytes: bytesOf(name), limit: limits.get(name) }),
    })),
    interfaces: [...nics],
  };
}

export function listResizeEvents(before: Progress | undefined, now: Progress | undefined): readonly PlannedEvent[] {
  if (now === undefined || now.phase === (before?.phase ?? "Applied") || now.phase === "RolledBack") {
    return [];
  }
  const { phase, message = "the VM has the requested hardware" } = now;
  return ["Refused", "RollingBack"].includes(phase)
    ? [{ type: "Warning", reason: "ResizeFailed", message }]
    : [{ type: "Normal", reason: phase === "Applied" ? "Resized" : "Resizing", message }];
}
