/**
 * ProtectedVM planner: maps observed state to actions, status and events, by running the operations in operation-table.ts. An
 * operator that restarts at any point computes the same plan again.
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
import { patchVirtualMachine } from "../../cluster/core/sides/adoption.ts";
import type { GuestContext } from "../../cluster/core/pair/pair-spec.ts";
import { listFaults, type PairView, viewPair } from "../../cluster/core/guest/pair-view.ts";
import { findReturnRecheck } from "./move/preferred-node.ts";
import { findReportExpiry } from "../../cluster/core/guest/stale-report.ts";
import { limitActions, type Observed, type Plan, patchesVm } from "../../cluster/core/guest/plan-types.ts";
import { reportRecovery } from "../../recovery/core/plan/recovery-report.ts";
import {
  type Findings,
  type VmPass,
  NOTHING_PLANNED,
  runOperations,
  type TableRow,
  type PairPass,
  type Outcome,
} from "../../cluster/core/operation.ts";
import { planStatus, planStatusEvents } from "./status/protected-vm-status.ts";
import { applyReferenceGrace } from "./creation/creation.ts";
import { restoreAppliedHardware } from "../../cluster/core/guest/resized-spec.ts";
import { diffJson } from "../../lib/json-merge.ts";
import { exemptNeededHosts } from "./move/side-replacement.ts";
import { present } from "../../lib/assert.ts";
import { findAnyContext } from "../../cluster/core/sides/pinned-context.ts";
import { EXCLUSIVE, FIRST, LAST, PAIR_UPDATE, PROTECTION, AMENDMENTS } from "./operation-table.ts";
import { findForeignSide } from "./restore/foreign-replica.ts";
import { retainRoles } from "../../cluster/core/pair/pair-roles.ts";

/** A condition that changes only with time is checked again after this interval. */
const RECHECK_MS = 5_000;
const QUEUED_RECHECK_MS = 1_000;
const STALLED_RECHECK_MS = 30_000;

/** A reapplied manifest may undo a resize for a moment. That is repaired first, or the added disks would be retired. */
export function planProtectedVm(observed: Observed): Plan {
  const [{ virtualMachine }, spec] = [observed, restoreAppliedHardware(observed)];
  if (virtualMachine === undefined || spec === undefined || findForeignSide(observed) !== undefined) {
    return planObserved(observed);
  }
  const plan = planObserved({ ...observed, virtualMachine: { ...virtualMachine, spec } });
  const patch = patchVirtualMachine(virtualMachine, { spec: diffJson(virtualMachine.spec ?? {}, spec) });
  return { ...plan, actions: [patch, ...plan.actions] };
}

function planObserved(observed: Observed): Plan {
  const view = observed.pair && exemptNeededHosts(observed, viewPair(observed, observed.pair));
  const readContext = (): GuestContext => present(findAnyContext(observed, view), "a usable source");
  const facts: VmPass = { ...NOTHING_PLANNED, observed, view, readContext, protect, updatePair };
  const known = { guest: observed.guest, view, faults: view?.faults ?? listFaults(observed, []) };
  for (const { plan, before = [], after = [], isAlone = false } of EXCLUSIVE) {
    const outcome = plan(facts);
    if (outcome !== undefined) {
      const rows = [...FIRST, ...before, () => (isAlone ? { ...outcome, actions: [] } : outcome), ...after, ...LAST];
      const pass = runOperations(rows, { ...facts, findings: { ...known, ...outcome.findings } });
      const finished = buildPlan(pass, applyReferenceGrace(observed, { ...known, ...pass.findings }));
      return isAlone ? { ...finished, actions: outcome.actions ?? [] } : finished;
    }
  }
  throw new Error("a VM is either created or protected");
}

/** Begins with the GuestPair as it is. These notes outlast a pass in which their operation does not run. */
export function runPairOperations(
  rows: readonly TableRow<PairPass>[],
  context: GuestContext,
  view: PairView,
  given: Outcome,
): PairPass {
  const { claims, resize, retired = [], override, checkCycle, volumeCheck, cdDrive } = view.notes;
  const { sides, diskSizes } = view.pair.spec;
  const notes = { claims, resize, override, checkCycle, volumeCheck, cdDrive, ...(retired.length > 0 && { retired }) };
  const unchanged = { intent: "Protect", rolePlan: retainRoles(view), move: {}, sides, diskSizes, notes } as const;
  return runOperations(rows, { ...NOTHING_PLANNED, ...unchanged, ...given, context, view });
}

const updatePair: VmPass["updatePair"] = (context, view, given) =>
  runPairOperations(PAIR_UPDATE, context, view, given).actions;

const protect: VmPass["protect"] = (context, view, given = {}) => {
  const pass = runPairOperations(PROTECTION, context, view, given);
  const { actions, afterPair = [], whenIdle = [], events, findings } = pass;
  const ordered = actions.toSpliced(actions.findIndex(({ tag }) => tag === "applyPair") + 1, 0, ...afterPair);
  // A resize does not wait for a patch of the VirtualMachine, which may be refused because of the hardware that it rolls back.
  const others = whenIdle.some(patchesVm) ? ordered.filter((action) => !patchesVm(action)) : ordered;
  return { actions: others.length === 0 ? whenIdle : others, events, findings };
};

function buildPlan(pass: VmPass, findings: Findings): Plan {
  const [{ observed }, { view }] = [pass, findings];
  const recovery = reportRecovery(observed, view);
  const recheckAfterMs = [
    findings.settlesInMs ?? decideRecheck(findings),
    decideResizeRecheck(findings),
    hasShutdownRequest(observed.protectedVm) ? RECHECK_MS : undefined,
    recovery?.settlesInMs,
    findReportExpiry(view, observed.nowMs),
    findReturnRecheck(observed, view),
  ].reduce(minDelay);
  const actions = limitActions(pass.actions);
  const amended = runOperations(AMENDMENTS, { ...pass, view, actions, findings, recheckAfterMs });
  const status = planStatus(observed, amended.findings, recovery);
  return {
    actions: amended.actions,
    status,
    events: amended.events,
    changes: planStatusEvents(observed, status),
    recheckAfterMs: minDelay(amended.recheckAfterMs, pass.recheckAfterMs),
  };
}

const minDelay = (left: number | undefined, right: number | undefined): number | undefined =>
  left === undefined || right === undefined ? (left ?? right) : Math.min(left, right);

/** Rechecks an open resize: it waits for a time, or for claims whose changes do not requeue the VM. */
const decideResizeRecheck = ({ hardware }: Findings): number | undefined =>
  hardware === undefined || ["Applied", "RolledBack"].includes(hardware.phase) ? undefined : RECHECK_MS;

function decideRecheck(findings: Findings): number | undefined {
  const { power, stalled, waitsFor, moving, work, deleting, view, faults } = findings;
  if (power !== undefined && power.phase !== "Stopped") {
    return RECHECK_MS;
  }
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
