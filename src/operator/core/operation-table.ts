/**
 * The operations on a ProtectedVM, in their order. cluster/core/operation.ts has what they read and return, and explains each hold.
 * Most have a folder here. The main file of each begins with its states, and docs/development/architecture.md names that file.
 * One pass of the planner runs FIRST, one row of EXCLUSIVE, LAST and AMENDMENTS.
 *
 * A new operation goes into EXCLUSIVE if the replicas must be left alone meanwhile, into AMENDMENTS if it has to respond in every
 * state of the VM, and otherwise into PROTECTION. If it needs the VM stopped, it returns `stopFor` above `planPower`. If it costs the
 * VM its standby, it passes a request to `planTurn` and is held by NO_MOVES, like `planRenewal`. If it stores state, it returns
 * `notes` above PAIR_UPDATE in every pass. If it lasts for many passes and takes over the disks, add it to `findExclusiveOperation`
 * (cluster/core/guest/exclusive-operation.ts), and call that before it begins.
 */
import type { VmPass, TableRow, PairPass, Hold, OperationPlanner } from "../../cluster/core/operation.ts";
import { planForeignReplica } from "./restore/foreign-replica.ts";
import { planRestore, noteIdentity } from "./restore/restore.ts";
import { planSummary } from "./restore/replica-summary.ts";
import { planOmittedClaims } from "./restore/restored-claims.ts";
import { planReportWait } from "./restore/outdated-objects.ts";
import { planLiveProtection, planCreation } from "./creation/creation.ts";
import { planFinalizer, planDeletion } from "./deletion/protected-vm-deletion.ts";
import { planRecovery } from "../../recovery/core/plan/plan-recovery.ts";
import { planFailedStart, noteFirstStart } from "./creation/first-start.ts";
import { planFailback } from "../../recovery/core/plan/plan-failback.ts";
import { planUnusableSource, reportSource, planProtection } from "./replicas/protection.ts";
import { noteMachine, noteOrigin, noteRoles, planPairUpdate, planRoleChange } from "./replicas/pair-update.ts";
import {
  notePlacement,
  holdInDoubt,
  planVolumeMove,
  planTurn,
  planMoveSwitchover,
  planNodeReplacement,
  planSuccessorObjects,
} from "./move/moves.ts";
import { planDurability } from "./move/durable-commits.ts";
import { noteStart, stopForSnapshot, stopForRollback, planPower } from "./power/power-plan.ts";
import { planResize } from "./resize/resize-plan.ts";
import { planCdChange } from "./cd/cd-plan.ts";
import { planOverride } from "./override/override-request.ts";
import { planLoserReplacement, noteOverride, planDisplacedVm } from "./override/loser-replacement.ts";
import { planClaimHandover } from "./deletion/claim-handover.ts";
import { planRenewal, planStandbyRecreation } from "./renewal/renewal.ts";
import { planTrial } from "./renewal/successor-trial.ts";
import { planRetirement } from "./retirement/retired-notes.ts";
import { planInstances, planGarbage } from "./replicas/instances.ts";
import { planThaw } from "./replicas/thaw.ts";
import { planVmUpkeep, planFieldRelease } from "./power/adopted-vm.ts";
import { planFaultClearing } from "./status/fault-report.ts";
import { planDeletedVmInstance } from "./deletion/joint-deletion.ts";
import { planAbandonExpiry } from "../../cluster/core/guest/superseded-guard.ts";
import { planVolumeRelease } from "./retirement/volume-release.ts";
import { reportStaleClaims } from "./status/stale-claims.ts";
import { planSnapshots } from "../../recovery/core/plan/plan-snapshots.ts";

type ExclusiveRow = {
  readonly plan: OperationPlanner<VmPass>;
  readonly before?: readonly OperationPlanner<VmPass>[];
  readonly after?: readonly OperationPlanner<VmPass>[];
  /** Not even the operations that belong to every pass may act. */
  readonly isAlone?: true;
};

/** The first operation that applies has the pass, together with those that its row names. */
export const EXCLUSIVE: readonly ExclusiveRow[] = [
  { plan: planForeignReplica, isAlone: true },
  { plan: planRestore },
  { plan: planReportWait, isAlone: true },
  { plan: planLiveProtection, before: [planFinalizer] },
  { plan: planRecovery, before: [planFinalizer] },
  { plan: planDeletion }, // Waits for a failback. Runs PROTECTION with the hold "deletion" until the VM can be released.
  { plan: planFailedStart, after: [planFailback] },
  { plan: planUnusableSource, after: [planFailback] },
  { plan: planCreation, before: [planFinalizer], after: [reportSource, planFailback] },
  { plan: planProtection, before: [planFinalizer], after: [reportSource, planFailback] }, // Runs PROTECTION.
];

/** Each update of a GuestPair, also during a restore or a release. */
export const PAIR_UPDATE: readonly TableRow<PairPass>[] = [
  ...[noteIdentity, noteMachine, noteOrigin, noteRoles, notePlacement, noteStart, planDurability],
  planPairUpdate,
];

const NO_MOVES: readonly Hold[] = ["deletion", "shutdown", "override", "doubt"];

/** All of these run in each pass over a protected VM, unless an earlier one has returned a hold that their row names. */
export const PROTECTION: readonly TableRow<PairPass>[] = [
  ...[stopForSnapshot, stopForRollback, planResize], // The last that needs the VM stopped gives the reason.
  planPower, // Holds: stop, shutdown. A stop that implies a start waits until the VM is known to start again.
  planCdChange,
  { plan: planOverride, heldBy: ["stop"] }, // Holds: override.
  { plan: planLoserReplacement, heldBy: ["stop", "override"] }, // Holds: override.
  { plan: planClaimHandover, heldBy: ["stop", "override"] }, // Only during a deletion.
  { plan: holdInDoubt, heldBy: NO_MOVES }, // Holds: doubt.
  { plan: planRenewal, heldBy: NO_MOVES },
  { plan: planVolumeMove, heldBy: NO_MOVES },
  { plan: planTurn, heldBy: NO_MOVES }, // Selects one request: maintenance, failing hardware, a move, a renewal or a return.
  { plan: planTrial, heldBy: NO_MOVES },
  { plan: planMoveSwitchover, heldBy: NO_MOVES },
  { plan: planRoleChange, heldBy: ["stop", "override"] }, // Precedence: a start, a deletion, a user, a drain, planned work.
  { plan: planNodeReplacement, heldBy: NO_MOVES },
  ...[planRetirement, noteOverride, noteFirstStart],
  ...PAIR_UPDATE,
  { plan: planOmittedClaims, heldBy: ["stop", "override"] },
  ...[planInstances, planDisplacedVm, planStandbyRecreation, planGarbage, planThaw, planSuccessorObjects, planVmUpkeep],
];

/** These belong to every pass, before and after the exclusive operation. */
export const FIRST: readonly OperationPlanner<VmPass>[] = [planSummary, planFaultClearing];
export const LAST: readonly OperationPlanner<VmPass>[] = [planDeletedVmInstance, planAbandonExpiry, planFieldRelease];

/** These store their state in the status, and end every pass. A release of volumes postpones all actions above. */
export const AMENDMENTS: readonly OperationPlanner<VmPass>[] = [planVolumeRelease, reportStaleClaims, planSnapshots];
