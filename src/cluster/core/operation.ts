/**
 * What all operations of the planner have in common. An operation is a pure function from facts to an outcome. Its parameter's type
 * names the facts that it reads, which include what the operations above it in operator/core/operation-table.ts have decided.
 */
import type { ReadyReason } from "../../api/conditions.ts";
import type { FaultStatus } from "../../api/fault.ts";
import type { ProtectedVmStatus, RecoveryStatus } from "../../api/protected-vm.ts";
import type { PairView, PairSide } from "./guest/pair-view.ts";
import type { Verdict } from "./guest/verdicts.ts";
import type { Action, PlannedEvent, Observed } from "./guest/plan-types.ts";
import type { Vmi, ObjectName } from "./objects/cluster-objects.ts";
import type { GuestNotes } from "../../api/notes-schema.ts";
import type { PlannedSwitchover, RolePlan } from "./pair/pair-roles.ts";
import type { GuestContext, PairChange } from "./pair/pair-spec.ts";
import type { VolumeCheckRequest } from "../../api/volume-check-request.ts";
import type { GuestPairSpec } from "../../api/guest-pair.ts";
import type { StalledProblem } from "./sides/side-template.ts";

/** What an operation forbids for the rest of the pass. The table says which operations each of these holds back. */
export type Hold =
  /** The ProtectedVM is being deleted, and its replicas are maintained only until the deletion can continue. */
  | "deletion"
  /** The VM is stopped, or being stopped. */
  | "stop"
  /** The part of a stop in which a replica still runs the VM. Afterwards moves run, to report that a maintenance needs none. */
  | "shutdown"
  /** A user is forcing a replica to be the owner, or the other replica, the loser, is being exchanged afterwards. */
  | "override"
  /** It is not certain where the VM runs, or which replica has its data. */
  | "doubt";

/** Actions, events and holds add up in the order of the table. Any other field replaces that of an earlier operation. */
export type Outcome = Partial<Planned & Decisions> & {
  /** These precede the actions of earlier operations, whose refusal would end the pass. */
  readonly firstActions?: readonly Action[];
  /** Drops the actions and events of earlier operations, which a later pass plans again. */
  readonly postponesOthers?: boolean;
};

type Planned = {
  readonly actions: readonly Action[];
  readonly events: readonly PlannedEvent[];
  readonly holds: readonly Hold[];
  /** For the status. */
  readonly findings: Partial<Findings>;
  /** For the GuestPair. Most notes last only as long as each pass repeats them. */
  readonly notes: Partial<GuestNotes>;
  readonly recheckAfterMs?: number | undefined;
};

type Result = Pick<Planned, "actions" | "events" | "findings">;

export const NOTHING_PLANNED: Planned = { actions: [], events: [], holds: [], findings: {}, notes: {} };

/** What an operation passes on to later ones, and finally to the GuestPair's encoder. */
type Decisions = Omit<PairChange, "notes" | "moved"> & {
  /** Set by a deletion: the VM has to run on this node, or have its volumes checked there, before the protection can end. */
  readonly handBack?: { readonly node: string; readonly check?: VolumeCheckRequest | undefined };
  /** Why an operation needs the VM stopped, as a phrase that completes "the VM is stopped". It boots again afterwards. */
  readonly stopFor?: string | undefined;
  /** The node that an override lets boot the VM from other volumes than it had last. */
  readonly otherVolumesOn?: string | undefined;
  readonly renewal?: RenewalState;
  readonly move: VolumeMove;
  /** The step of planned work that has the VM's turn. */
  readonly step?: WorkRequest | undefined;
  /** The trial VMI while it is needed, and the events that are sent with the step. */
  readonly trial?: { readonly vmiName?: ObjectName; readonly events?: readonly PlannedEvent[] };
  readonly switchover?: PlannedSwitchover | undefined;
  /** The sides that the GuestPair has after this pass. */
  readonly sides: GuestPairSpec["sides"];
  /** Actions that directly follow the update of the GuestPair, because a quota may refuse a later one. */
  readonly afterPair?: readonly Action[];
  /** Actions that wait for a pass without others, because their refusal would end the pass. */
  readonly whenIdle?: readonly Action[];
};

/** The facts about any ProtectedVM. */
export type VmPass = Planned & {
  readonly observed: Observed;
  /** Undefined without a GuestPair. */
  readonly view: PairView | undefined;
  /** The machine from which replicas are created. Only for the operations after `planUnusableSource`. */
  readonly readContext: () => GuestContext;
  /** Runs the table PROTECTION after `given`. */
  readonly protect: (context: GuestContext, view: PairView, given?: Outcome) => Result;
  /** Runs only the table PAIR_UPDATE after `given`. */
  readonly updatePair: (context: GuestContext, view: PairView, given: Outcome) => readonly Action[];
};
export type VmFacts<Name extends keyof VmPass> = Pick<VmPass, Name>;

/** The facts about a VM that has a GuestPair, and a machine from which replicas can be created. */
export type PairPass = Planned & Decisions & { readonly context: GuestContext; readonly view: PairView };
export type PairFacts<Name extends keyof PairPass> = Pick<PairPass, Name>;

export type OperationPlanner<Pass> = (facts: Pass) => Outcome | undefined;
export type TableRow<Pass> =
  OperationPlanner<Pass> | { readonly plan: OperationPlanner<Pass>; readonly heldBy: readonly Hold[] };

/** Runs each operation that no earlier one holds back. */
export function runOperations<Pass extends Planned>(rows: readonly TableRow<Pass>[], start: Pass): Pass {
  return rows.reduce((pass, row) => {
    const { plan, heldBy } = typeof row === "function" ? { plan: row, heldBy: [] } : row;
    const outcome = heldBy.some((hold) => pass.holds.includes(hold)) ? undefined : plan(pass);
    return outcome === undefined ? pass : addOutcome(pass, outcome);
  }, start);
}

function addOutcome<Pass extends Planned>(pass: Pass, outcome: Outcome): Pass {
  const { actions, events } = outcome.postponesOthers === true ? NOTHING_PLANNED : pass;
  return {
    ...pass,
    ...outcome,
    actions: (outcome.firstActions ?? []).concat(actions, outcome.actions ?? []),
    events: events.concat(outcome.events ?? []),
    holds: pass.holds.concat(outcome.holds ?? []),
    findings: { ...pass.findings, ...outcome.findings },
    notes: { ...pass.notes, ...outcome.notes },
  };
}

/** The outcome of an operation that decides the roles. */
export function adoptRolePlan(rolePlan: RolePlan): Result & Pick<Decisions, "rolePlan"> {
  return { rolePlan, actions: rolePlan.actions, events: rolePlan.events, findings: { moving: rolePlan.message } };
}

/** A step that leaves the VM unprotected for a while, and so waits for the VM's turn; see operator/core/move/planned-work.ts. */
export type WorkRequest = WorkStep & {
  readonly reason: string;
  /** The step gives up a replica whose successor may be unable to run the VM; see operator/core/renewal/successor-trial.ts. */
  readonly needsTrial?: boolean;
};

type WorkStep =
  /** Starts a replica's successor, or a trial of one. */
  | { readonly tag: "prepare"; readonly actions: readonly Action[] }
  /** An urgent one waits for its turn, but not for work on other nodes. One that a user has asked for bypasses the queue. */
  | { readonly tag: "switchover"; readonly isUrgent?: boolean; readonly isManual?: boolean }
  /** Moves the standby to another node, although it is in sync. */
  | { readonly tag: "relocateStandby" }
  /** Resyncs the standby in its VMI; see operator/core/move/durable-commits.ts. */
  | { readonly tag: "restartSession" }
  /** Recreates the standby's VMI. */
  | { readonly tag: "renew"; readonly vmi: Vmi };

export type RenewalState = {
  readonly request?: WorkRequest | undefined;
  /** A trial has just failed, or the agents are being upgraded. */
  readonly isTrialFutile?: boolean;
  /** The standby is outdated and in sync, and is replaced only in the VM's turn, which includes a trial. */
  readonly awaitsTrial?: boolean;
  /** A trial has failed and cannot be repeated yet, so no other node is sought for the standby. */
  readonly retainsStandby?: boolean;
};

/** The exchange of a replica for another one on the same node, by a move, an override or a deletion. */
export type VolumeMove = {
  /** The future replica, whose instance and volumes are not garbage. */
  readonly successor?: PairSide;
  /** The next step, if it needs the VM's turn. */
  readonly request?: WorkRequest;
  readonly actions?: readonly Action[];
  /** The node whose old replica gets no new instance. */
  readonly retiredNode?: string;
  /** The replica that the GuestPair names from now on. */
  readonly moved?: PairSide;
  /** `moved` is to give way to the present replica's volumes again; see operator/core/override/loser-replacement.ts. */
  readonly isStandIn?: boolean;
  /** `moved` has the present replica's volumes; see operator/core/deletion/claim-handover.ts. */
  readonly isHandover?: boolean;
  /** The reason why the move is deferred. */
  readonly deferred?: string;
};

/** What the operations have found, from which the status is derived. */
export type Findings = {
  readonly guest: string;
  readonly view: PairView | undefined;
  readonly faults: readonly FaultStatus[];
  readonly stalled?: StalledProblem | undefined;
  /** The nodes whose agents report no content, or that of claims which their side no longer has. */
  readonly unknownContentOn?: readonly string[] | undefined;
  /** What a user can do while no replica runs the VM. */
  readonly remedy?: string | undefined;
  /** The pending step of a creation, as a phrase that follows "waiting for". */
  readonly waitsFor?: string | undefined;
  /** The waiting ends after this time, even if nothing else happens. */
  readonly settlesInMs?: number | undefined;
  /** An intended stop, or the start after it. */
  readonly power?: ProtectedVmStatus["power"];
  /** The VM keeps powering itself off, and waits for its next restart. */
  readonly isBackingOff?: boolean | undefined;
  /** Message about a switchover in progress. */
  readonly moving?: string | undefined;
  /** Planned work on this guest that waits for its turn. */
  readonly work?: string | undefined;
  /** Work that cannot proceed now. The VM counts as settled, because the wait may have no end. */
  readonly deferred?: string | undefined;
  /** Why the VM stays on an outdated launcher or hook, with the fix. */
  readonly renewalBlocked?: string | undefined;
  /** Set while automatic work on all VMs is paused because of this one. */
  readonly pause?: string | undefined;
  /** Warning about networks that cannot fail over with the VM, with the fix. */
  readonly warning?: string | undefined;
  /** Omitted to retain the previous line. */
  readonly connections?: string | undefined;
  /** Message about the progress of the deletion. */
  readonly deleting?: string | undefined;
  /** Omitted if no recovery is in progress. */
  readonly recovery?: RecoveryStatus | undefined;
  /** Omitted to retain the previous hardware status. */
  readonly hardware?: ProtectedVmStatus["hardware"];
  /** Omitted to retain the previous migration status. */
  readonly liveProtection?: ProtectedVmStatus["liveProtection"];
  /** The condition Ready of a guest that is not meant to be protected. */
  readonly ready?: Verdict<ReadyReason> | undefined;
} & Pick<ProtectedVmStatus, "retiredVolumes" | "volumeRelease" | "staleClaims" | "snapshots">;
