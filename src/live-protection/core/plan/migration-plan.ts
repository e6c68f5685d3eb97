/**
 * Planner for a pair whose guest migrates out of its unprotected VMI (live-start.ts creates such a pair):
 *
 *   described --> the target's instance --> copied --> moved --> an engine runs it --> a pair like any other
 *       |                  |                  |
 *       +------- cancelled or aborted --------+--> stayed --> another attempt, or the pair is torn down (migration-end.ts)
 *
 * The agents and the quorum decide between moved and stayed. Until they have, the operator only asks: a frozen source needs its
 * migrator and the record, and the target's instance may be all that is left of the guest.
 */
import { formatForceOwnerCommand } from "../../../api/remedies.ts";
import type { SideLiveProtection } from "../../../api/live-protection.ts";
import { isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { LOSS_GRACE_MS } from "../../../cluster/core/objects/node-eligibility.ts";
import type { GuestSource } from "../../../cluster/core/guest/guest-source.ts";
import { isLost } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, deleteInstance } from "../../../cluster/core/guest/plan-types.ts";
import { findUnmanagedVmi, planAdoption, planManualStrategy } from "../../../cluster/core/sides/adoption.ts";
import type { SidePlan } from "../../../cluster/core/sides/side-template.ts";
import { encodeLiveStatus, type LiveFindings, type LivePlan, attemptFieldsOf, reportMoved } from "./live-status.ts";
import { planMigratingPair } from "./migrating-pair.ts";
import { type MigrationContext, planMigrationTeardown, planRetry } from "./migration-end.ts";
import { type RequestResponses, planResponses, planLateResponses } from "./migration-requests.ts";
import { decideDescription, planTargetInstance } from "./migration-target.ts";
import {
  hasMoved,
  hasStayed,
  isSideUnavailable,
  isOwnedElsewhere,
  hasTargetFullCopy,
  type Migration,
} from "./migration-view.ts";
import { decideNextStep, findCancellation, findOverdue } from "./attempt-failures.ts";
import { planLauncherPods } from "../../../cluster/core/pair/launcher-pods.ts";

/** `source` is undefined if the VirtualMachine is gone, or cannot be protected any more. */
export function planMigration(context: MigrationContext, source: GuestSource | undefined): LivePlan {
  const { observed, migration } = context;
  if (hasMoved(migration) && !isAbandoned(context)) {
    return addLateResponses(context, planArrival(context, source));
  }
  const responses = planResponses(observed, migration);
  const { end } = migration.note;
  const isOver = end !== undefined || hasStayed(migration, observed.nowMs) || isAbandoned(context);
  const nextStep = end ?? (isOver ? decideNextStep(observed, migration, source) : undefined);
  const planNextStep = nextStep?.sequel === "retry" ? planRetry : planMigrationTeardown;
  const plan = nextStep === undefined ? planAttempt(context, source, responses) : planNextStep(context, nextStep);
  return { ...plan, actions: [...responses.actions, ...plan.actions], events: [...responses.events, ...plan.events] };
}

/** Deleting both the ProtectedVM and its VirtualMachine discards the guest, wherever it runs. */
const isAbandoned = ({ observed }: MigrationContext): boolean =>
  isTerminating(observed.protectedVm) && observed.virtualMachine === undefined;

function addLateResponses({ observed, identity, migration }: MigrationContext, plan: LivePlan): LivePlan {
  const responses = planLateResponses(observed, migration);
  if (responses === undefined) {
    return plan;
  }
  const { view, note } = migration;
  const { actions, events, override, rolesAt } = responses;
  const pairUpdates = planMigratingPair(identity, view, {
    notes: { ...view.notes, rolesAt, migration: note },
    override,
  });
  return { ...plan, actions: [...actions, ...pairUpdates, ...plan.actions], events: [...events, ...plan.events] };
}

/** The template is adopted at once, so that whoever starts the VirtualMachine from now on does not boot its old disks. */
function planArrival({ observed, identity, migration }: MigrationContext, source: GuestSource | undefined): LivePlan {
  const { view, note, target, sourceReport } = migration;
  const waitsFor =
    sourceReport?.phase === "Moved" || view.primary === undefined
      ? `the agent on ${target.node} to connect to the VM`
      : `the agent on ${migration.source.node} to stop the VM's original VMI`;
  const findings = { waitsFor, liveProtection: reportMoved(observed, migration) };
  if (source === undefined) {
    return { actions: [], findings, events: [] };
  }
  const unmanagedVmi = findUnmanagedVmi(observed, source, identity.guest);
  const isSecond =
    unmanagedVmi !== undefined && unmanagedVmi.metadata.uid !== note.instanceUid && !isTerminating(unmanagedVmi);
  const deletions = isSecond ? [deleteInstance(unmanagedVmi, `the VM runs on ${target.node}`)] : [];
  return { actions: [...planAdoption({ observed, source, identity }, view), ...deletions], findings, events: [] };
}

function planAttempt(
  context: MigrationContext,
  source: GuestSource | undefined,
  { override, rolesAt }: RequestResponses,
): LivePlan {
  const { observed, identity, migration } = context;
  const { view, note } = migration;
  const described = decideDescription(migration);
  const known = note.callOff ?? findCancellation(observed, migration, source) ?? described.failure;
  const target = planTarget(context, known === undefined ? source : undefined);
  const waitsFor = target.problem?.message ?? target.waitsFor;
  const callOff = known ?? (waitsFor === undefined ? undefined : findOverdue(observed, migration, waitsFor));
  const notes = {
    ...view.notes,
    ...(callOff === undefined ? described.notes : {}),
    rolesAt,
    launcherPods: planLauncherPods(view, observed.nowMs),
    migration: { ...note, callOff },
  };
  return {
    actions: [
      ...enforceManualStrategy(context),
      ...planMigratingPair(identity, view, { notes, override }),
      ...target.actions,
    ],
    findings: reportAttempt(context, callOff === undefined ? target : cancellationPlan(migration, callOff.message)),
    events: [],
  };
}

/** Plans nothing without a source, or once the copy has begun. */
function planTarget({ observed, identity, migration }: MigrationContext, source: GuestSource | undefined): SidePlan {
  if (source === undefined || (migration.sourceReport?.phase ?? "Waiting") !== "Waiting") {
    return { actions: [] };
  }
  const plan = planTargetInstance({ observed, source, identity }, migration);
  return { ...plan, waitsFor: plan.waitsFor ?? "the agents to begin the copy" };
}

/** A GitOps tool or a user may restore the previous runStrategy. */
function enforceManualStrategy({
  observed: { virtualMachine },
  migration: { instance },
}: MigrationContext): readonly Action[] {
  const isStopped = virtualMachine?.spec?.["runStrategy"] === "Halted";
  return virtualMachine === undefined || instance === undefined || isStopped ? [] : planManualStrategy(virtualMachine);
}

const cancellationPlan = ({ source }: Migration, why: string): SidePlan => ({
  actions: [],
  waitsFor: `the agent on ${source.node} to abort the migration, because ${why}`,
});

const COPIES = { Disks: "the copy of the disks", Memory: "the copy of the memory", Switch: "the switch" } as const;

const isCopying = (phase: SideLiveProtection["phase"] | undefined): phase is keyof typeof COPIES =>
  phase !== undefined && phase in COPIES;

function reportAttempt({ observed, migration }: MigrationContext, plan: SidePlan): LiveFindings {
  const { phase: reported, percent, leftBytes, secondsLeft } = migration.sourceReport ?? {};
  const phase = isCopying(reported) ? reported : "Preparing";
  const waitsFor = isOwnedElsewhere(migration) ? formatOwnedElsewhere(migration) : formatAwaited(migration, plan);
  const message = waitsFor === undefined ? undefined : `waiting for ${waitsFor}`;
  const status = { phase, ...attemptFieldsOf(migration), percent, leftBytes, secondsLeft, message } as const;
  return {
    liveProtection: encodeLiveStatus(observed, status),
    stalled: findLostSource(migration, observed) ?? plan.problem,
    waitsFor,
  };
}

const formatOwnedElsewhere = ({ target }: Migration): string =>
  `${target.node} to run the VM, because the quorum's record gives it to that node (OwnedElsewhere); its copy is kept`;

/** The text has no numbers, so that conditions change only with the phase. */
function formatAwaited(
  { source, target, sourceReport, targetReport }: Migration,
  { waitsFor }: SidePlan,
): string | undefined {
  if (isSideUnavailable(source)) {
    return `node ${source.node}, which ran the VM: ${source.state.blocker ?? "it is unavailable"}`;
  }
  const { phase, message = targetReport?.message } = sourceReport ?? {};
  // During the switch the guest is paused, and the agent's message has the user's options.
  if (!isCopying(phase) || (waitsFor !== undefined && phase !== "Switch")) {
    return waitsFor;
  }
  return `${COPIES[phase]} from ${source.node} to ${target.node}${message === undefined ? "" : `: ${message}`}`;
}

function findLostSource(
  migration: Migration,
  { protectedVm, nowMs }: MigrationContext["observed"],
): SidePlan["problem"] {
  const { source, target } = migration;
  const remedy = hasTargetFullCopy(migration)
    ? `resume the VM from its copy, which may be older (${formatForceOwnerCommand(protectedVm.metadata, target.node)}); ` +
      "deleting its Node discards that copy"
    : "delete its Node";
  const message =
    `${source.node} ran the VM in its original VMI, and has been unavailable for more than ${LOSS_GRACE_MS / 1_000} s; ` +
    `bring it back, or, if it is permanently off, ${remedy}`;
  return isLost(source, nowMs) ? { reason: "NodesMissing", message } : undefined;
}
