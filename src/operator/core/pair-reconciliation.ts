/** Reconciliation plan for a ProtectedVM that has a GuestPair: roles, instances, planned moves and garbage collection. */
import { isTerminating, type ObjectName, type Vmi } from "../../cluster/core/objects/cluster-objects.ts";
import { findUnmanagedVmi, planAdoption } from "../../cluster/core/sides/adoption.ts";
import type { PartialPlan } from "./creation/creation.ts";
import type { GuestSource } from "../../cluster/core/guest/guest-source.ts";
import { ORIGINAL_ANNOTATION } from "../../cluster/core/guest/original-spec.ts";
import { planDrainCancelled } from "../../cluster/core/sides/cancelled-drain.ts";
import { planMetadataRepair } from "../../cluster/core/sides/object-labels.ts";
import { refuseRoleRequests, type RolePlan, planRoles } from "../../cluster/core/pair/pair-roles.ts";
import { isApplied, type GuestContext } from "../../cluster/core/pair/pair-spec.ts";
import {
  isCurrentStandbyInSync,
  isSwitchingOver,
  type PairView,
  type PairSide,
} from "../../cluster/core/guest/pair-view.ts";
import { planBlockClaimsNote, planClaimNotes } from "../../cluster/core/sides/owner-volumes.ts";
import { planPairTeardown } from "../../cluster/core/sides/rebound-volume.ts";
import { type Action, deleteInstance, type DesiredPair, type Observed } from "../../cluster/core/guest/plan-types.ts";
import {
  type Findings,
  type PairPass,
  type TableRow,
  type PairFacts,
  NOTHING_PLANNED,
  runOperations,
} from "./operation.ts";
import { planSideInstance } from "../../cluster/core/sides/side-instance.ts";
import type { SidePlan } from "../../cluster/core/sides/side-template.ts";
import { hasLeftOwnVolumes, planClaimHandover } from "./deletion/claim-handover.ts";
import { planThaw } from "./replicas/thaw.ts";
import type { GuestIdentity } from "../../cluster/core/guest/replica-template.ts";
import { pruneDetachedNodes } from "../../cluster/core/sides/detached-volumes.ts";
import { planVolumeGarbage } from "./retirement/retired-list.ts";
import { planRetiredNote } from "./retirement/retired-notes.ts";
import { findUnusableOwner } from "./power/unusable-owner.ts";
import { findGenerationConflict } from "../../cluster/core/guest/replica-conflict.ts";
import { findReleaseCommand } from "../../cluster/core/sides/override-loser.ts";
import { adviseNewerReplica } from "../../cluster/core/sides/replica-choice.ts";
import { planDisplacedVm, planOverrideNote, planLoserReplacement } from "./override/loser-replacement.ts";
import { findUnlistedOwner, findUnlistedPrimary } from "./restore/outdated-objects.ts";
import { planOverrideRequest } from "./override/override-request.ts";
import { findIdentityConflict } from "./restore/restore.ts";
import {
  findIsolatedSide,
  findMissingNode,
  findUnschedulableSide,
  buildReplacementEvent,
} from "./move/side-replacement.ts";
import { planVmUpkeep } from "./power/adopted-vm.ts";
import { planPower, type PowerPlan } from "./power/power-plan.ts";
import { readRunStrategy } from "../../cluster/core/guest/run-strategy.ts";
import { adviseOnLostOwner, findBlockedStart, planColdStart } from "./power/cold-start-plan.ts";
import { planRestart } from "./replicas/adoption-restart.ts";
import { planFirstStartNote } from "./creation/first-start.ts";
import { findStopHold } from "./stop-holds.ts";
import { isSameJson } from "../../lib/json-merge.ts";
import { addResizeActions, planResize, type ResizePlan } from "./resize/resize-plan.ts";
import { describeDiskCopy } from "../../cluster/core/guest/snapshot-needs.ts";
import { planRenewal, planStandbyRecreation } from "./renewal/renewal.ts";
import { planTrial } from "./renewal/successor-trial.ts";
import type { HandBack } from "./deletion/deletion-step.ts";
import { findRequestedCheck, planCheckEnd, planCheckNote } from "./power/volume-check.ts";
import { planRebootNote } from "../../cluster/core/pair/failed-switchovers.ts";
import { encodeNotes, NOTES_ANNOTATION } from "../../cluster/core/objects/guest-notes.ts";
import { TRIAL_LABEL } from "../../api/vmi-contract.ts";
import { encodePairUpdate } from "./pair-update.ts";
import {
  planSuccessorObjects,
  holdInDoubt,
  planVolumeMove,
  planTurn,
  planMoveSwitchover,
  planNodeReplacement,
} from "./move/moves.ts";

export function planPaired(context: GuestContext, view: PairView): PartialPlan {
  const teardown = planPairTeardown(context, view);
  if (teardown !== undefined) {
    return { actions: teardown.actions, findings: { waitsFor: teardown.waitsFor }, events: [] };
  }
  // A VM in conflict keeps its standby, because it may be the right one.
  const plan = planSteadyState(context, view);
  const conflict = findGenerationConflict(view);
  const stalled =
    findIdentityConflict(context.observed) ??
    findUnlistedOwner(view) ??
    (conflict && { ...conflict, message: `${conflict.message}; ${adviseNewerReplica(context, view)}` }) ??
    findUnusableOwner(context, view);
  if (stalled === undefined) {
    return plan;
  }
  const ready = { status: "False", reason: "Stalled", message: stalled.message } as const;
  return { ...plan, findings: { ...plan.findings, stalled, ready } };
}

/** With `handBack` the pair is kept only until the guest runs on that node, or its volumes there are checked. */
export function planSteadyState(context: GuestContext, view: PairView, handBack?: HandBack): PartialPlan {
  const { observed } = context;
  const { node: handBackTo, check } = handBack ?? { check: findRequestedCheck(observed, view) };
  const { power, isStopping, switchoverCause, status, autoRestart, ...own } = planPower(observed, view, {
    hold: findStopHold(context, view),
    checksVolumes: check !== undefined,
  });
  const resize = planResize(context, view);
  const { actions, findings, events } = planReplicas(context, view, {
    resize,
    handBackTo,
    power,
    isStopping,
    switchoverCause,
    autoRestart,
    volumeCheck: check && planCheckNote(observed, view, power, check),
  });
  // The requests come right after the pair, because a quota may refuse a later action.
  const afterPair = actions.findIndex(({ tag }) => tag === "applyPair") + 1;
  return {
    actions: addResizeActions(
      [
        ...actions.toSpliced(afterPair, 0, ...own.actions, ...planCheckEnd(observed, view)),
        ...planVmUpkeep(observed, view, actions),
      ],
      resize,
    ),
    findings: {
      ...findings,
      waitsFor: findings.waitsFor ?? describeDiskCopy(observed) ?? own.waitsFor,
      power: hasStartFailed(status, findings) ? undefined : status,
      hardware: resize.status,
      ...reportAutoRestart(autoRestart),
    },
    events: [...own.events, ...events],
  };
}

const RESTART_RECHECK_MS = 5_000;

const reportAutoRestart = ({ pending }: PowerPlan["autoRestart"]): Pick<Findings, "settlesInMs" | "isBackingOff"> =>
  pending?.isDue === false ? { settlesInMs: RESTART_RECHECK_MS, isBackingOff: pending.isBackingOff } : {};

/** A VM that needs user action to boot is down. It does boot without a standby. */
const hasStartFailed = (status: Findings["power"], { stalled }: PartialPlan["findings"]): boolean =>
  status?.phase === "Starting" && stalled !== undefined && !["NodesMissing", "Isolated"].includes(stalled.reason);

/** A VM whose source has become unusable can still be stopped, paused and reset. */
export function planPowerOnly(
  observed: Observed,
  view: PairView,
  stalled: NonNullable<Findings["stalled"]>,
): PartialPlan {
  const { power, status, autoRestart, actions, events } = planPower(observed, view, { startBlocker: stalled.message });
  const {
    apiVersion,
    kind,
    metadata: { name, namespace, labels, annotations },
    spec,
  } = view.pair;
  // A pause of planned work concerns all VMs, so it must begin and end here too.
  const planned = { ...view.notes, reboot: planRebootNote(observed, view), autoRestart: autoRestart.note };
  const isNoted =
    isSameJson(planned.reboot, view.notes.reboot) && isSameJson(planned.autoRestart, view.notes.autoRestart);
  const notes = isNoted ? undefined : encodeNotes(planned, view.pair);
  const noted = notes === undefined ? annotations : { ...annotations, [NOTES_ANNOTATION]: notes };
  const pair = {
    apiVersion,
    kind,
    metadata: { name, namespace, labels, annotations: noted },
    spec: { ...spec, power },
  };
  const isCurrent = isSameJson(spec.power, power) && notes === undefined;
  const update: readonly Action[] = isCurrent ? [] : [{ tag: "applyPair", pair }];
  const trials = observed.vmis.filter((vmi) => isTrial(vmi) && !isTerminating(vmi));
  const garbage = trials.map((vmi) => deleteInstance(vmi, TRIAL_OVER));
  return { actions: [...update, ...actions, ...garbage], findings: { stalled, power: status }, events };
}

const TRIAL_OVER = "the trial is over";
const isTrial = ({ metadata }: Vmi): boolean => metadata.labels?.[TRIAL_LABEL] !== undefined;

type ReplicaGoal = Pick<PowerPlan, "power" | "isStopping" | "switchoverCause" | "autoRestart"> & {
  readonly handBackTo: string | undefined;
  readonly resize: ResizePlan;
  readonly volumeCheck: PairView["notes"]["volumeCheck"];
};

type RoleChanges = PairPass & { readonly rolePlan: RolePlan; readonly otherVolumesOn?: string | undefined };

function planRoleChanges(context: GuestContext, view: PairView, goal: ReplicaGoal): RoleChanges {
  const { handBackTo, isStopping, switchoverCause: cause } = goal;
  const start = { ...NOTHING_PLANNED, context, view };
  if (isStopping) {
    // Without a primary nothing moves, but a node's maintenance still needs to know that.
    const moves = handBackTo === undefined && view.primary === undefined ? runOperations(MOVES, start) : start;
    return { ...moves, rolePlan: refuseRoleRequests(context.observed, view) };
  }
  const override = planOverrideRequest(context, view);
  if (override !== undefined) {
    const { replacement } = override;
    return { ...start, ...override, events: replacement === undefined ? [] : [buildReplacementEvent(replacement)] };
  }
  const { move, switchover, deferred } = planLoserReplacement(context, view) ?? {};
  if (move !== undefined || switchover !== undefined) {
    return { ...start, move: move ?? {}, rolePlan: planRoles(context.observed, view, { switchover }) };
  }
  const before: PairPass = {
    ...start,
    findings: { deferred },
    switchover: cause === undefined ? undefined : { cause, reason: "Evacuating" },
  };
  const moves =
    handBackTo === undefined
      ? runOperations(MOVES, before)
      : { ...before, move: planClaimHandover(context, view) ?? {} };
  return { ...moves, rolePlan: planRoles(context.observed, view, { handBackTo, switchover: moves.switchover }) };
}

function planReplicas(context: GuestContext, view: PairView, goal: ReplicaGoal): PartialPlan {
  const { observed } = context;
  const pass = planRoleChanges(context, view, goal);
  const { replacement, move, rolePlan, otherVolumesOn } = pass;
  const renewal = planStandbyRecreation(pass);
  const thaw = planThaw(view, observed.nowMs);
  const retained = view.sides.filter(({ node }) => node !== replacement?.lost.node);
  // Reinstated volumes stay different from the recorded ones, so that the VM does not boot from them before the override.
  const exchanged = move.isHandover === true ? undefined : move.moved?.node;
  const recorded = retained.filter(({ node }) => node !== exchanged || node === otherVolumesOn);
  const claims = planClaimNotes(context, view, recorded);
  const leaving = view.sides.filter(({ node }) => node === replacement?.lost.node || node === exchanged);
  const retired = planRetiredNote(context, view, leaving);
  const desired = encodePairUpdate(context, view, {
    rolePlan,
    intent: "Protect",
    replacement,
    moved: move.moved,
    heirNode: move.isHandover === true ? move.moved?.node : undefined,
    power: goal.power,
    resize: { ...goal.resize, note: pruneDetachedNodes(context, goal.resize.note, retired) },
    retired,
    override: planOverrideNote(context, view, { ...move, replacement, otherVolumesOn }),
    work: { ...pass.notes, settledFor: pass.settledFor },
    claims,
    blockClaims: planBlockClaimsNote(context, view),
    firstStart: planFirstStartNote(context, view),
    coldStart: planColdStart(context, view, goal.power),
    volumeCheck: goal.volumeCheck,
    autoRestart: goal.autoRestart.note,
  });
  const sides = retained
    .filter(({ node }) => node !== move.retiredNode)
    .map((side) => addReleaseHint(context, view, side, planSide(context, view, side, goal)));
  const error = sides.find((side) => side.problem !== undefined)?.problem;
  const missing = (): Findings["stalled"] =>
    isSwitchingOver(view)
      ? undefined
      : (findIsolatedSide(context, view, replacement) ??
        findMissingNode(context, view, replacement) ??
        findUnschedulableSide(context, view, replacement) ??
        findUnusableOwner(context, view) ??
        findBlockedStart(context, view));
  return {
    actions: [
      ...rolePlan.actions, // First: a request that was answered must not be taken for a new one.
      ...planCopyGarbage(context, view, desired),
      ...(isApplied(view.pair, desired) ? [] : [{ tag: "applyPair", pair: desired } as const]),
      ...sides.flatMap(({ actions }) => actions),
      ...retained.flatMap((side) => [...planRepair(context, view, side), ...planDrainCancelled(side)]),
      ...planDisplacedVm(context, view),
      ...(renewal.actions ?? []),
      ...planGarbageCollection(context, view, desired, pass),
      ...thaw.actions,
      ...(planSuccessorObjects(pass).actions ?? []),
    ],
    findings: {
      stalled: error ?? missing(),
      remedy: adviseOnLostOwner(context, view),
      waitsFor: sides.find(({ waitsFor }) => waitsFor !== undefined)?.waitsFor,
      moving: rolePlan.message,
      ...pass.findings,
    },
    events: [...rolePlan.events, ...pass.events, ...(renewal.events ?? []), ...thaw.events],
  };
}

/** The claims that a VirtualMachine takes over must not get the guest's label again, by which the cleanup would delete them. */
const planRepair = (context: GuestContext, view: PairView, side: PairSide): readonly Action[] =>
  isTerminating(context.observed.protectedVm) && hasLeftOwnVolumes(context.observed, view)
    ? []
    : planMetadataRepair(context, side);

/** A node may have no space for new volumes beside its retired ones. */
function addReleaseHint({ observed }: GuestContext, view: PairView, side: PairSide, plan: SidePlan): SidePlan {
  const isWaiting = plan.waitsFor !== undefined && side !== view.primary && side.vmi?.status?.phase !== "Running";
  const command = isWaiting ? findReleaseCommand(observed, view, side.node) : undefined;
  return command === undefined
    ? plan
    : {
        ...plan,
        waitsFor: `${plan.waitsFor ?? ""}; to reuse the space of the retired volumes on ${side.node}, run ${command}`,
      };
}

function planSide(context: GuestContext, view: PairView, side: PairSide, { isStopping }: ReplicaGoal): SidePlan {
  const { observed, source, identity } = context;
  const unmanagedVmi = side.isVirtualMachine ? findUnmanagedVmi(observed, source, identity.guest) : undefined;
  if (unmanagedVmi !== undefined) {
    return planRestart(context, view, unmanagedVmi);
  }
  if (!isStopping) {
    return planSideInstance(context, view, side);
  }
  // Halted agrees with a stop, so it is left to whoever wrote it, once no start can boot the VM without the hook.
  const { spec, metadata } = source.virtualMachine ?? {};
  const staysHalted = readRunStrategy(spec) === "Halted" && metadata?.annotations?.[ORIGINAL_ANNOTATION] !== undefined;
  return { actions: side.isVirtualMachine && !staysHalted ? planAdoption(context, view) : [] };
}

const MOVES: readonly TableRow<PairPass>[] = [
  holdInDoubt,
  ...[planRenewal, planVolumeMove, planTurn, planTrial, planMoveSwitchover, planNodeReplacement].map((plan) => ({
    plan,
    heldBy: ["doubt"] as const,
  })),
];

/** Comes before the pair leaves the shared namespace, because nothing shows afterwards that there are copies. */
function planCopyGarbage({ identity }: GuestContext, { pair }: PairView, desired: DesiredPair): readonly Action[] {
  const isShared = ({ spec }: DesiredPair): boolean =>
    spec.sides.some(({ vmi }) => vmi.namespace !== identity.namespace);
  return isShared(pair) && !isShared(desired) ? [{ tag: "deleteCopies", guest: identity.guest }] : [];
}

/** Removes objects of sides that the pair does not have any more. Volumes are removed last, when both sides are in sync. */
function planGarbageCollection(
  context: GuestContext,
  view: PairView,
  desired: DesiredPair,
  { move: { successor }, trial }: PairFacts<"move" | "trial">,
): readonly Action[] {
  const { observed, source, identity } = context;
  if (findUnlistedPrimary(observed, view) !== undefined) {
    return [];
  }
  const successors = successor === undefined ? [] : [successor];
  const nodes = desired.spec.sides.map(({ node }) => node);
  const others = [successor?.vmiName, trial?.vmiName].filter((name): name is ObjectName => name !== undefined);
  const names = [...desired.spec.sides.map(({ vmi }) => vmi), ...others].map(
    ({ namespace, name }) => `${namespace}/${name}`,
  );
  const instances = observed.vmis.filter(
    (vmi) => !names.includes(`${vmi.metadata.namespace ?? ""}/${vmi.metadata.name}`) && isOurs(vmi, source, identity),
  );
  const reports = (view.pair.status?.sides ?? []).map(({ node }) => node).filter((node) => !nodes.includes(node));
  const isComplete = isCurrentStandbyInSync(view) && view.sides.every(({ node }) => nodes.includes(node));
  return [
    ...(reports.length === 0 ? [] : [{ tag: "forgetReports", nodes: reports } as const]),
    ...instances
      .filter(({ metadata }) => metadata.deletionTimestamp === undefined)
      .map((vmi) => deleteInstance(vmi, isTrial(vmi) ? TRIAL_OVER : "its node has no replica of the VM any more")),
    ...(isComplete ? planVolumeGarbage(context, view, successors) : []),
  ];
}

const isOurs = ({ metadata }: Vmi, { virtualMachine }: GuestSource, { namespace, guest }: GuestIdentity): boolean =>
  metadata.labels?.["twinrun.dev/guest"] === guest &&
  !(metadata.name === virtualMachine?.metadata.name && metadata.namespace === namespace);
