/**
 * Planner for a pair whose guest migrates out of its unprotected VMI (live-beginning.ts creates such a pair):
 *
 *   described --> the target's instance --> copied --> moved --> an engine runs it --> a pair like any other
 *       |                  |                  |
 *       +------- cancelled or aborted --------+--> stayed --> another attempt, or the pair is torn down (migration-end.ts)
 *
 * The agents and the quorum decide between moved and stayed. Until they have, the operator only asks: a frozen source needs its
 * migrator and the record, and the target's instance may be all that is left of the guest.
 */
import { type SideLiveProtection } from "../../../api/live-protection.ts";
import { isGoing } from "../../../cluster/core/objects/cluster-objects.ts";
import { LOSS_GRACE_MS } from "../../../cluster/core/objects/node-fitness.ts";
import { type GuestSource } from "../../../cluster/core/guest/guest-source.ts";
import { isLost } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { findStranger, planAdoption, planHold } from "../../../cluster/core/sides/adoption.ts";
import { type SidePlan } from "../../../cluster/core/sides/side-template.ts";
import { encodeLiveStatus, type LiveFindings, type LivePlan, nameAttempt, reportMoved } from "./live-status.ts";
import { planMigratingPair } from "./migrating-pair.ts";
import { type Migrating, planDismantling, planRetry } from "./migration-end.ts";
import { type RequestAnswers, planAnswers, planLateAnswers } from "./migration-requests.ts";
import { decideDescription, planTargetInstance } from "./migration-target.ts";
import { hasMoved, hasStayed, isAway, isOwnedElsewhere, isTargetHolding, type Migration } from "./migration-view.ts";
import { decideSequel, findCallOff, findOverdue } from "./attempt-failures.ts";
import { planLauncherPods } from "../../../cluster/core/pair/launcher-pods.ts";

/** `source` is undefined if the VirtualMachine is gone, or cannot be protected any more. */
export function planMigration(given: Migrating, source: GuestSource | undefined): LivePlan {
  const { observed, migration } = given;
  if (hasMoved(migration) && !isAbandoned(given)) {
    return addLateAnswers(given, planArrival(given, source));
  }
  const answers = planAnswers(observed, migration);
  const { end } = migration.note;
  const isOver = end !== undefined || hasStayed(migration, observed.nowMs) || isAbandoned(given);
  const sequel = end ?? (isOver ? decideSequel(observed, migration, source) : undefined);
  const planSequel = sequel?.sequel === "retry" ? planRetry : planDismantling;
  const plan = sequel === undefined ? planAttempt(given, source, answers) : planSequel(given, sequel);
  return { ...plan, actions: [...answers.actions, ...plan.actions], events: [...answers.events, ...plan.events] };
}

/** Deleting both the ProtectedVM and its VirtualMachine discards the guest, wherever it runs. */
const isAbandoned = ({ observed }: Migrating): boolean =>
  isGoing(observed.protectedVm) && observed.virtualMachine === undefined;

function addLateAnswers({ observed, identity, migration }: Migrating, plan: LivePlan): LivePlan {
  const answers = planLateAnswers(observed, migration);
  if (answers === undefined) {
    return plan;
  }
  const { view, note } = migration;
  const { actions, events, override, rolesAt } = answers;
  const asking = planMigratingPair(identity, view, { notes: { ...view.notes, rolesAt, migration: note }, override });
  return { ...plan, actions: [...actions, ...asking, ...plan.actions], events: [...events, ...plan.events] };
}

/** The template is adopted at once, so that whoever starts the VirtualMachine from now on does not boot its old disks. */
function planArrival({ observed, identity, migration }: Migrating, source: GuestSource | undefined): LivePlan {
  const { view, note, target, ofSource } = migration;
  const waitsFor =
    ofSource?.phase === "Moved" || view.primary === undefined
      ? `an engine to attach to the VM on ${target.node}`
      : `the agent on ${migration.source.node} to stop the VM's original VMI`;
  const findings = { waitsFor, liveProtection: reportMoved(observed, migration) };
  if (source === undefined) {
    return { actions: [], findings, events: [] };
  }
  const stranger = findStranger(observed, source, identity.guest);
  const isSecond = stranger !== undefined && stranger.metadata.uid !== note.instanceUid && !isGoing(stranger);
  const ends = isSecond ? [deleteInstance(stranger, `the VM runs on ${target.node}`)] : [];
  return { actions: [...planAdoption({ observed, source, identity }, view), ...ends], findings, events: [] };
}

function planAttempt(
  given: Migrating,
  source: GuestSource | undefined,
  { override, rolesAt }: RequestAnswers,
): LivePlan {
  const { observed, identity, migration } = given;
  const { view, note } = migration;
  const described = decideDescription(migration);
  const known = note.callOff ?? findCallOff(observed, migration, source) ?? described.setback;
  const target = planTarget(given, known === undefined ? source : undefined);
  const waitsFor = target.trouble?.message ?? target.waitsFor;
  const callOff = known ?? (waitsFor === undefined ? undefined : findOverdue(observed, migration, waitsFor));
  const notes = {
    ...view.notes,
    ...(callOff === undefined ? described.notes : {}),
    rolesAt,
    launcherPods: planLauncherPods(view),
    migration: { ...note, callOff },
  };
  return {
    actions: [...keepHold(given), ...planMigratingPair(identity, view, { notes, override }), ...target.actions],
    findings: reportAttempt(given, callOff === undefined ? target : sayCalledOff(migration, callOff.message)),
    events: [],
  };
}

/** Plans nothing without a source, or once the copy has begun. */
function planTarget({ observed, identity, migration }: Migrating, source: GuestSource | undefined): SidePlan {
  if (source === undefined || (migration.ofSource?.phase ?? "Waiting") !== "Waiting") {
    return { actions: [] };
  }
  const plan = planTargetInstance({ observed, source, identity }, migration);
  return { ...plan, waitsFor: plan.waitsFor ?? "the agents to begin the copy" };
}

/** A GitOps tool or a user may restore the previous runStrategy. */
function keepHold({ observed: { virtualMachine }, migration: { instance } }: Migrating): readonly Action[] {
  const isStopped = virtualMachine?.spec?.["runStrategy"] === "Halted";
  return virtualMachine === undefined || instance === undefined || isStopped ? [] : planHold(virtualMachine);
}

const sayCalledOff = ({ source }: Migration, why: string): SidePlan => ({
  actions: [],
  waitsFor: `the agent on ${source.node} to abort the migration, because ${why}`,
});

const COPIES = { Disks: "the copy of the disks", Memory: "the copy of the memory", Switch: "the switch" } as const;

const isCopying = (phase: SideLiveProtection["phase"] | undefined): phase is keyof typeof COPIES =>
  phase !== undefined && phase in COPIES;

function reportAttempt({ observed, migration }: Migrating, plan: SidePlan): LiveFindings {
  const { phase: reported, percent, leftBytes, secondsLeft } = migration.ofSource ?? {};
  const phase = isCopying(reported) ? reported : "Preparing";
  const waitsFor = isOwnedElsewhere(migration) ? sayOwnedElsewhere(migration) : sayAwaited(migration, plan);
  const message = waitsFor === undefined ? undefined : `waiting for ${waitsFor}`;
  const status = { phase, ...nameAttempt(migration), percent, leftBytes, secondsLeft, message } as const;
  return {
    liveProtection: encodeLiveStatus(observed, status),
    stalled: findLostSource(migration, observed.nowMs) ?? plan.trouble,
    waitsFor,
  };
}

const sayOwnedElsewhere = ({ target }: Migration): string =>
  `${target.node} to run the VM, because the quorum's record gives it to that node (OwnedElsewhere); its copy is kept`;

/** The text has no numbers, so that conditions change only with the phase. */
function sayAwaited({ source, target, ofSource, ofTarget }: Migration, { waitsFor }: SidePlan): string | undefined {
  if (isAway(source)) {
    return `node ${source.node}, which ran the VM: ${source.state.obstacle ?? "it is unavailable"}`;
  }
  const { phase, message = ofTarget?.message } = ofSource ?? {};
  // During the switch the guest is paused, and the agent's message has the user's options.
  if (!isCopying(phase) || (waitsFor !== undefined && phase !== "Switch")) {
    return waitsFor;
  }
  return `${COPIES[phase]} from ${source.node} to ${target.node}${message === undefined ? "" : `: ${message}`}`;
}

function findLostSource(migration: Migration, nowMs: number): SidePlan["trouble"] {
  const { source, target } = migration;
  const remedy = isTargetHolding(migration)
    ? `resume the VM from its copy, which may be older (kubectl twinrun failover --force-owner ${target.node}); ` +
      "deleting its Node discards that copy"
    : "delete its Node";
  const message =
    `${source.node} ran the VM in its original VMI, and has been unavailable for more than ${LOSS_GRACE_MS / 1_000} s; ` +
    `bring it back, or, if it is permanently off, ${remedy}`;
  return isLost(source, nowMs) ? { reason: "NodesMissing", message } : undefined;
}
