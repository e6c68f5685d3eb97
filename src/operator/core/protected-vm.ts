/**
 * ProtectedVM planner: maps observed state to actions, status and events. It covers a new guest, one that lost a
 * node and one that is being deleted; an operator that restarts at any point computes the same plan again.
 *
 *   no pair --a placement--> pair --agents ask for instances--> Creating --> Synchronising --> Protected
 *                             |                                                 ^      |
 *                             |                                                 +------+ a side is lost, or moves
 *                             +--deletion--> (handed back, released) --> nothing left
 *
 * A VirtualMachine that runs migrates into its pair first; see live-protection/core/plan/migration-plan.ts.
 *
 * A failover needs none of this: agents and quorum perform it, and it is only reported here. The operator provides
 * their resources: two nodes, two sets of volumes, two VMIs, and replacements for lost ones.
 */
import { hasShutdownRequest } from "../../api/site-shutdown.ts";
import type { ObjectMeta } from "../../api/object-meta.ts";
import { isTerminating } from "../../cluster/core/objects/cluster-objects.ts";
import { isReserved, patchVirtualMachine } from "../../cluster/core/sides/adoption.ts";
import { type PartialPlan, planCreation, planUnprotectable } from "./creation/creation.ts";
import {
  findAnySource,
  findSource,
  findSourceBlocker,
  type GuestSource,
  type SourceChoice,
} from "../../cluster/core/guest/guest-source.ts";
import { hasJustLostPair, isPairLost, describePairLoss } from "../../cluster/core/guest/lost-pair.ts";
import { pinRunningMachine } from "../../cluster/core/guest/machine-pinning.ts";
import { listUnknownContentNodes } from "./status/replica-status.ts";
import { pinContext } from "../../cluster/core/sides/pinned-context.ts";
import { planMigration } from "../../live-protection/core/plan/migration-plan.ts";
import { hasArrived, type Migration, viewMigration } from "../../live-protection/core/plan/migration-view.ts";
import { findUnusableOwner } from "./power/unusable-owner.ts";
import { planRoles } from "../../cluster/core/pair/pair-roles.ts";
import { isApplied, type GuestContext } from "../../cluster/core/pair/pair-spec.ts";
import { listFaults, type PairView, viewPair } from "../../cluster/core/guest/pair-view.ts";
import { findReturnRecheck } from "./move/preferred-node.ts";
import { findReportExpiry } from "../../cluster/core/guest/stale-report.ts";
import { planOverrideExpiry } from "../../cluster/core/guest/superseded-guard.ts";
import { planFailedStart } from "./creation/first-start.ts";
import { planClear } from "./status/fault-report.ts";
import { planRecovery } from "../../recovery/core/plan/plan-recovery.ts";
import { planFailback, type FailbackPlan } from "../../recovery/core/plan/plan-failback.ts";
import { planDeletion, FINALIZER } from "./deletion/protected-vm-deletion.ts";
import {
  type Action,
  limitActions,
  type Observed,
  type Plan,
  type PlannedEvent,
} from "../../cluster/core/guest/plan-types.ts";
import { reportRecovery } from "../../recovery/core/plan/recovery-report.ts";
import type { Findings } from "./operation.ts";
import { planStatus, planStatusEvents } from "./status/protected-vm-status.ts";
import type { GuestIdentity } from "../../cluster/core/guest/replica-template.ts";
import { identifyGuest } from "../../cluster/core/guest/guest-identity.ts";
import { encodeId, ID_ANNOTATION } from "../../cluster/core/objects/vm-identity.ts";
import { applyReferenceGrace } from "./status/reference-grace.ts";
import { planFieldRelease } from "../../cluster/core/guest/overridden-fields.ts";
import { restoreOverrides } from "../../cluster/core/guest/resized-spec.ts";
import { diffJson } from "../../lib/json-merge.ts";
import { planReportWait } from "./restore/outdated-objects.ts";
import { planRestore } from "./restore/restore.ts";
import { findNetworkProblem, reportConnections } from "../../cluster/core/guest/guest-networks.ts";
import { exemptNeededHosts } from "./move/needed-hosts.ts";
import { planPaired, planPowerOnly, planSteadyState } from "./pair-reconciliation.ts";
import { planDeletedVmInstance } from "./power/kubevirt-requests.ts";
import { findExpansionProblem } from "../../cluster/core/guest/guest-presets.ts";
import { addStaleClaims } from "./status/stale-claims.ts";
import { addRetiredVolumes } from "./retirement/volume-release.ts";
import { addSnapshotPlan } from "../../recovery/core/plan/plan-snapshots.ts";
import { encodePairUpdate } from "./pair-update.ts";

/** A condition that changes only with time is checked again after this interval. */
const RECHECK_MS = 5_000;
const QUEUED_RECHECK_MS = 1_000;
const STALLED_RECHECK_MS = 30_000;

/** A reapplied manifest may undo a resize for a moment. No planner must see that, or it would retire the added disks. */
export function planProtectedVm(observed: Observed): Plan {
  const [{ virtualMachine }, spec] = [observed, restoreOverrides(observed)];
  if (virtualMachine === undefined || spec === undefined) {
    return planObserved(observed);
  }
  const plan = planObserved({ ...observed, virtualMachine: { ...virtualMachine, spec } });
  const patch = patchVirtualMachine(virtualMachine, { spec: diffJson(virtualMachine.spec ?? {}, spec) });
  return { ...plan, actions: [patch, ...plan.actions] };
}

function planObserved(observed: Observed): Plan {
  const view = observed.pair === undefined ? undefined : exemptNeededHosts(observed, viewPair(observed, observed.pair));
  const restore = planRestore(observed, identifyGuest(observed), view);
  if (restore !== undefined) {
    // The pair's reports are left out, because they may be those of the backup.
    const findings = { guest: observed.guest, view: undefined, faults: [], ...restore.findings };
    return buildPlan(observed, restore.actions, findings, restore.events);
  }
  const wait = view && planReportWait(observed, view);
  if (view !== undefined && wait !== undefined) {
    const findings = { guest: observed.guest, view, faults: view.faults, ...wait.findings };
    // A plan also adds the actions of snapshots and retired volumes.
    return { ...buildPlan(observed, [], findings, wait.events), actions: wait.actions };
  }
  const migration = view && viewMigration(view);
  return migration === undefined || hasArrived(migration)
    ? planGuest(observed, view)
    : planMigrating(observed, migration);
}

/** During a migration the pair has no roles, terms or faults, so the status is that of a guest being created. */
function planMigrating(observed: Observed, migration: Migration): Plan {
  const identity = identifyGuest(observed);
  const choice = findSource(observed);
  const source = choice.tag === "found" ? pinRunningMachine(choice.source, migration.view.notes.running) : undefined;
  const { actions, findings, events } = planMigration({ observed, identity, migration }, source);
  const message = `waiting for ${findings.waitsFor ?? "the end of the migration"}`;
  const deleting = isTerminating(observed.protectedVm) ? message : undefined;
  const all = { guest: identity.guest, view: undefined, faults: listFaults(observed, []), deleting, ...findings };
  const plan = buildPlan(
    observed,
    [...planFinalizer(observed.protectedVm.metadata, identity), ...actions],
    all,
    events,
  );
  return { ...plan, recheckAfterMs: minDelay(plan.recheckAfterMs, RECHECK_MS) };
}

function planGuest(observed: Observed, view: PairView | undefined): Plan {
  const { metadata } = observed.protectedVm;
  const identity = identifyGuest(observed);
  const contextOf = (source: GuestSource): GuestContext => pinContext({ observed, source, identity }, view);
  const faults = listVmFaults(observed, view);
  const finalizer = planFinalizer(metadata, identity);
  const recovery = planRecovery(observed, identity);
  if (recovery !== undefined) {
    const findings = { guest: identity.guest, view, faults, ...recovery.findings };
    return buildPlan(observed, [...finalizer, ...recovery.actions], findings, recovery.events);
  }
  const failback = planFailback(observed, view);
  if (shouldFinalize(observed, failback)) {
    const known = findAnySource(observed);
    return planFinalization(observed, view, known.tag === "found" ? contextOf(known.source) : undefined);
  }
  const base = { guest: identity.guest, view, faults };
  const failed = planFailedStart(observed, view, contextOf);
  if (failed !== undefined) {
    return buildPlanWithFailback(observed, { ...failed, findings: { ...base, ...failed.findings } }, failback);
  }
  const choice = findLostPair(observed, identity.guest) ?? findSource(observed);
  if (choice.tag === "stalled") {
    const plan = planStalled(observed, identity, view, { reason: choice.reason, message: choice.message });
    return buildPlanWithFailback(observed, { ...plan, findings: { ...base, ...plan.findings } }, failback);
  }
  const context = contextOf(choice.source);
  const plan = view === undefined ? planCreation(context) : planPaired(context, view);
  const warning = findNetworkProblem(observed, context.source) ?? findExpansionProblem(observed);
  const unknownContentOn = view && listUnknownContentNodes(context, view);
  const [actions, findings] = [
    [...finalizer, ...plan.actions],
    { ...base, ...plan.findings, warning, unknownContentOn, connections: reportConnections(observed, context.source) },
  ];
  return buildPlanWithFailback(observed, { actions, findings, events: plan.events }, failback);
}

const listVmFaults = (observed: Observed, view: PairView | undefined): Findings["faults"] =>
  view?.faults ?? listFaults(observed, []);

function planStalled(
  observed: Observed,
  identity: GuestIdentity,
  view: PairView | undefined,
  stalled: NonNullable<Findings["stalled"]>,
): PartialPlan {
  const known = findAnySource(observed);
  if (stalled.reason !== "NotProtectable" || known.tag !== "found") {
    return view === undefined
      ? { actions: [], findings: { stalled }, events: [] }
      : planPowerOnly(observed, view, stalled);
  }
  const context = { observed, source: known.source, identity };
  return view === undefined
    ? planUnprotectable(context, stalled)
    : planRefusedEdit(pinContext(context, view), view, stalled);
}

/** If only an edit that waits or is rolled back cannot be protected, the machine that runs still gets its replicas. */
function planRefusedEdit(
  context: GuestContext,
  view: PairView,
  stalled: NonNullable<Findings["stalled"]>,
): PartialPlan {
  const { observed, source, pendingEdit, pin } = context;
  if ((pendingEdit ?? pin?.fallback?.failure) === undefined || findSourceBlocker(observed, source) !== undefined) {
    return planPowerOnly(observed, view, stalled);
  }
  const plan = planPaired(context, view);
  const refused = { ...stalled, message: `correct or revert the edit of the template, with which ${stalled.message}` };
  const unknownContentOn = listUnknownContentNodes(context, view);
  return { ...plan, findings: { ...plan.findings, unknownContentOn, stalled: plan.findings.stalled ?? refused } };
}

/** Deletion depends on the status, so it also waits until the status has the outcome of a failback. */
function shouldFinalize({ protectedVm, previous }: Observed, failback: FailbackPlan | undefined): boolean {
  const isDeletionBlocked =
    failback !== undefined &&
    (failback.blocksDeletion || failback.findings.recovery.return?.phase !== previous?.recovery?.return?.phase);
  return protectedVm.metadata.deletionTimestamp !== undefined && !isDeletionBlocked;
}

/** Vault requests come last, because they may block. */
function buildPlanWithFailback(
  observed: Observed,
  { actions, findings, events }: Pick<Plan, "actions" | "events"> & { readonly findings: Findings },
  failback: FailbackPlan | undefined,
): Plan {
  if (failback === undefined) {
    return buildPlan(observed, actions, findings, events);
  }
  const isDeletionBlocked = observed.protectedVm.metadata.deletionTimestamp !== undefined;
  const deleting = isDeletionBlocked ? { deleting: "waiting for the vault to cancel the VM's failback" } : {};
  const all = { ...findings, ...failback.findings, ...deleting };
  const plan = buildPlan(observed, [...actions, ...failback.actions], all, [...events, ...failback.events]);
  return { ...plan, recheckAfterMs: minDelay(plan.recheckAfterMs, failback.recheckAfterMs) };
}

/** The operator itself deletes the pair of a reserved VirtualMachine, which has never run; see rebound-volume.ts. */
function findLostPair(observed: Observed, guest: string): SourceChoice | undefined {
  const isGone = isPairLost(observed, guest) || hasJustLostPair(observed, guest);
  return isGone && !isReserved(observed) ? { tag: "stalled", ...describePairLoss(observed, guest) } : undefined;
}

/** No finalizer can be added to an object that is being deleted. */
function planFinalizer(metadata: ObjectMeta, { uid }: GuestIdentity): readonly Action[] {
  const { finalizers = [], annotations = {}, deletionTimestamp } = metadata;
  const id = encodeId(metadata, uid);
  const isDone = finalizers.includes(FINALIZER) && annotations[ID_ANNOTATION] === id;
  return isDone || deletionTimestamp !== undefined
    ? []
    : [{ tag: "applyFinalizer", annotations: { [ID_ANNOTATION]: id } }];
}

function buildPlan(
  observed: Observed,
  actions: readonly Action[],
  found: Findings,
  events: readonly PlannedEvent[] = [],
): Plan {
  const findings = applyReferenceGrace(observed, found);
  const recovery = reportRecovery(observed, findings.view);
  const status = planStatus(observed, findings, recovery);
  const clear = planClear(observed, findings.faults);
  const plan = {
    actions: limitActions([
      ...clear.actions,
      ...actions,
      ...planDeletedVmInstance(observed),
      ...planOverrideExpiry(observed, findings.view),
      ...planFieldRelease(observed, actions),
    ]),
    status,
    events: [...clear.events, ...events],
    changes: planStatusEvents(observed, status),
    recheckAfterMs: [
      decideRecheck(findings),
      decideResizeRecheck(findings),
      hasShutdownRequest(observed.protectedVm) ? RECHECK_MS : undefined,
      recovery?.settlesInMs,
      findReportExpiry(findings.view, observed.nowMs),
      findReturnRecheck(observed, findings.view),
    ].reduce(minDelay),
  };
  const { view } = findings;
  return addSnapshotPlan(addStaleClaims(addRetiredVolumes(plan, observed, view), observed, view), observed, view);
}

const minDelay = (left: number | undefined, right: number | undefined): number | undefined =>
  left === undefined || right === undefined ? (left ?? right) : Math.min(left, right);

/** A resize waits for a time, or for claims whose changes do not requeue the VM. */
const decideResizeRecheck = ({ hardware }: Findings): number | undefined =>
  hardware === undefined || ["Applied", "RolledBack"].includes(hardware.phase) ? undefined : RECHECK_MS;

function decideRecheck({ settlesInMs, ...findings }: Findings): number | undefined {
  const isPowerChanging = findings.power !== undefined && findings.power.phase !== "Stopped";
  return settlesInMs ?? (isPowerChanging ? RECHECK_MS : decideUsualRecheck(findings));
}

function decideUsualRecheck(findings: Omit<Findings, "settlesInMs">): number | undefined {
  const { stalled, waitsFor, moving, work, deleting, view, faults } = findings;
  if (stalled !== undefined) {
    return STALLED_RECHECK_MS;
  }
  if (work !== undefined) {
    return QUEUED_RECHECK_MS;
  }
  const isWaiting = [waitsFor, moving, deleting, findings.deferred, findings.renewalBlocked].some(
    (each) => each !== undefined,
  );
  const isNodeUnavailable = view?.sides.some(({ state }) => state.unavailableSinceMs !== undefined) === true;
  if (isWaiting || isNodeUnavailable || view?.isInTransition === true) {
    return RECHECK_MS;
  }
  // No event signals the recovery of a node that no longer hosts a side.
  return faults.some(({ repairedAt }) => repairedAt === undefined) ? STALLED_RECHECK_MS : undefined;
}

/** Whatever blocks the guest's move back also blocks the deletion. A stopped guest waits only for its start. */
function handBackFindings(
  message: string,
  view: PairView,
  { stalled, waitsFor, power }: PartialPlan["findings"],
): Pick<Findings, "stalled" | "deleting" | "power"> {
  return {
    power,
    stalled,
    deleting: waitsFor === undefined || view.hasShutDown ? message : `${message} (waiting for ${waitsFor})`,
  };
}

/** `context` is undefined if the guest's source no longer exists. */
function planFinalization(observed: Observed, view: PairView | undefined, context: GuestContext | undefined): Plan {
  const { guest } = identifyGuest(observed);
  const step = planDeletion(observed, guest, view, context);
  const findings = { guest, view, faults: listVmFaults(observed, view), deleting: step.message };
  if (step.tag === "remove") {
    return buildPlan(observed, step.actions, { ...findings, stalled: step.stalled }, step.events);
  }
  if (view === undefined || context === undefined) {
    return buildPlan(observed, [], findings);
  }
  if (step.tag === "handBack") {
    const { actions, events, findings: found } = planSteadyState(context, view, step);
    const stalled = found.stalled ?? findUnusableOwner(context, view);
    return buildPlan(
      observed,
      actions,
      { ...findings, ...handBackFindings(step.message, view, { ...found, stalled }) },
      events,
    );
  }
  const desired = encodePairUpdate(context, view, {
    rolePlan: planRoles(observed, view, { handBackTo: view.primary?.node ?? "" }),
    intent: "Release",
    replacement: undefined,
    work: {},
    claims: view.notes.claims,
  });
  const actions: readonly Action[] = isApplied(view.pair, desired) ? [] : [{ tag: "applyPair", pair: desired }];
  return buildPlan(observed, actions, findings);
}
