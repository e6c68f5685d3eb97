/**
 * Moves: a replica leaves its node or its volumes, while the VM runs on the other one.
 *
 *   to another node:   requested --its turn--> a switchover, if it runs the VM --> the GuestPair names the new node --> resync
 *   to other volumes:  see volume-move.ts
 *
 * Maintenance, failing hardware, an edited placement or class, and the preferred node request a move. Each costs the VM its
 * protection until a resync ends, so VMs take turns (planned-work.ts). A lost replica's replacement needs no turn
 * (side-replacement.ts). The successor is the new replica that is to take the old one's place.
 *
 * A move's progress is not stored, only its turn. One that another operation holds back therefore just ends, and begins again if it
 * is still requested. What remains of it depends on how far it got:
 *
 *   - A successor that the GuestPair does not name yet becomes garbage. The old replica stays, and gets a VMI again if it has none.
 *   - A successor that the GuestPair names is a replica like any other, and its resync continues.
 *   - A switchover completes if the primary has begun it, and is withdrawn otherwise.
 *
 * A deletion does not wait for a move: it holds all moves for good, even the replacement of a lost replica. It works with the
 * replicas that the GuestPair names (deletion/protected-vm-deletion.ts).
 */
import type { PairFacts, Outcome } from "../../../cluster/core/operation.ts";
import { findGenerationConflict, findOutdatedRecord } from "../../../cluster/core/guest/replica-conflict.ts";
import { findUnusableOwner } from "../power/cold-start-plan.ts";
import { isCheckingVolumes } from "../power/volume-check.ts";
import { findUnlistedPrimary } from "../restore/outdated-objects.ts";
import { findVolumeMove } from "./volume-move.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { findMisplacement } from "./misplacement.ts";
import { viewGroup, findGroupSwitchoverReason, planGroupNote } from "../../../cluster/core/pair/guest-group.ts";
import { findDurabilityRequest } from "./durable-commits.ts";
import { planWork } from "./planned-work.ts";
import { findSubstitute, findReturnRequest, findReplacement, buildReplacementEvent } from "./side-replacement.ts";
import { shouldAvoidStandby, planEvacuationNote } from "./degraded-nodes.ts";
import { planExemptionsNote } from "../../../cluster/core/pair/spec-difference.ts";
import { listDrained } from "../../../cluster/core/guest/pair-view.ts";
import { planUnschedulableNote } from "../../../cluster/core/pair/unschedulable.ts";
import { planPreferredNote } from "./preferred-node.ts";

/** Holds all moves while it is not certain which replica the VM needs: one that is replaced loses its volumes. */
export function holdInDoubt({ context, view }: PairFacts<"context" | "view">): Outcome | undefined {
  const problem = findGenerationConflict(view) ?? findOutdatedRecord(view) ?? findUnusableOwner(context, view);
  // A check of the volumes copies nothing to a new standby, and may show that the present one has the only copy.
  if (problem !== undefined || isCheckingVolumes(view)) {
    return { holds: ["doubt"] };
  }
  const deferred = findUnlistedPrimary(context.observed, view);
  return deferred === undefined ? undefined : { holds: ["doubt"], findings: { deferred } };
}

export function planVolumeMove({ context, view }: PairFacts<"context" | "view">): Outcome {
  const move = findVolumeMove(context, view);
  return { move, findings: omitUndefined({ deferred: move.deferred }) };
}

/** Queues the most urgent request of a move or a renewal, and passes it on as the step once it is the VM's turn. */
export function planTurn(facts: PairFacts<"context" | "view" | "move" | "renewal">): Outcome {
  const { context, view, move, renewal = {} } = facts;
  const { observed } = context;
  const misplaced = findMisplacement(observed, view, viewGroup(observed));
  const { request, turnAt, message, settledFor } = planWork(observed, view, {
    misplaced,
    substitute: renewal.retainsStandby === true ? undefined : findSubstitute(context, view, misplaced),
    move: move.request,
    renewal: renewal.request,
    returning: misplaced === undefined ? findReturnRequest(context, view) : undefined,
    durability: findDurabilityRequest(observed, view),
    isTrialFutile: renewal.isTrialFutile,
  });
  return { step: request, settledFor, notes: { turnAt }, findings: { work: message } };
}

/** Requests a switchover for the VM's group, which needs no turn, or for the step. */
export function planMoveSwitchover(facts: PairFacts<"context" | "view" | "step" | "switchover">): Outcome | undefined {
  const { context, view, step, switchover } = facts;
  const { observed } = context;
  if (switchover !== undefined) {
    return undefined;
  }
  const cause = shouldAvoidStandby(observed, view) ? undefined : findGroupSwitchoverReason(viewGroup(observed), view);
  if (cause !== undefined) {
    return { switchover: { cause, reason: "Following" } };
  }
  return step?.tag === "switchover" ? { switchover: { cause: step.reason, reason: "Evacuating" } } : undefined;
}

/** Gives the standby's place to another node, if it is lost or that step has the VM's turn. A move to other volumes then ends. */
export function planNodeReplacement(facts: PairFacts<"context" | "view" | "step" | "renewal">): Outcome | undefined {
  const { context, view, step, renewal } = facts;
  const hasTurn = step?.tag === "relocateStandby";
  const replacement = renewal?.awaitsTrial === true && !hasTurn ? undefined : findReplacement(context, view, hasTurn);
  return replacement && { replacement, move: {}, events: [buildReplacementEvent(replacement)] };
}

/** Creates or deletes the objects of a successor or a trial. This comes late in a pass, because a quota may refuse it. */
export function planSuccessorObjects({ step, move }: PairFacts<"step" | "move">): Outcome {
  if (step === undefined) {
    return { actions: move.actions ?? [] };
  }
  return { actions: step.tag === "prepare" ? step.actions : [] };
}

/** Notes what later passes need to know about nodes: which the VM has left and why, and which rules it is exempt from. */
export function notePlacement(facts: PairFacts<"context" | "view" | "rolePlan" | "replacement">): Outcome {
  const { context, view, rolePlan, replacement } = facts;
  const { observed } = context;
  return {
    notes: {
      exemptions: planExemptionsNote(observed, view),
      drained: listDrained(view),
      group: planGroupNote(viewGroup(observed), view.pair.metadata.name),
      unschedulable: planUnschedulableNote(observed, view, replacement?.lost),
      fled: planEvacuationNote(observed, view, rolePlan, replacement?.lost),
      preferred: planPreferredNote(observed, view, { rolePlan, replacement }),
    },
  };
}
