/**
 * Migration of a GuestPair that was stored without `checkpoint.durableCommits`, which its engines take as false. The default is true,
 * but a change makes the primary start a new session, and the VM has no standby until that is in sync.
 *
 *   without --no session: the VM is stopped, or a replica is being replaced--> durable
 *      +------its turn (planned-work.ts)--> durable, but the reports may be those of the old session --a new report--> durable
 *
 * Nothing in the cluster shows that the old session is about to end. So a note keeps other VMs and the agent rollout waiting.
 */
import type { GuestNotes } from "../../../api/notes-schema.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { isFinal } from "../../../cluster/core/objects/cluster-objects.ts";
import { findEndingSession, readSyncChangedAt } from "../../../cluster/core/objects/pair-summary.ts";
import { findUnmetVerification } from "../../../cluster/core/objects/switchover-preconditions.ts";
import type { Outcome, PairFacts, WorkRequest } from "../../../cluster/core/operation.ts";
import { areAgentsUpgrading, isWithinTurn } from "./planned-work.ts";

const lacksDefault = ({ protectedVm }: Observed<"protectedVm">, { pair }: PairView): boolean =>
  (pair.spec.checkpoint.durableCommits ?? protectedVm.spec.checkpoint.durableCommits) === undefined;

/** KubeVirt also gives up the VMIs of a node that is only cut off from the API server, so the primary's report counts too. */
const mayHaveSession = ({ isInSync, sides }: PairView): boolean =>
  isInSync || sides.every(({ vmi }) => vmi !== undefined && !isFinal(vmi));

/** Requests the new session, unless an agent may be replaced meanwhile, or a verification would have to begin again. */
export function findDurabilityRequest(observed: Observed, view: PairView): WorkRequest | undefined {
  const isPossible =
    !areAgentsUpgrading(observed) &&
    view.sides.every(({ state }) => state.blocker === undefined) &&
    findUnmetVerification(view.primary?.report) === undefined;
  return lacksDefault(observed, view) && isPossible
    ? { tag: "restartSession", reason: "its standby is resynced to turn on durable commits" }
    : undefined;
}

export function planDurability({ context: { observed }, view, step }: PairFacts<"context" | "view" | "step">): Outcome {
  if (step?.tag === "restartSession") {
    const [at, syncChangedAt = ""] = [new Date(observed.nowMs).toISOString(), readSyncChangedAt(view.primary?.report)];
    return {
      notes: { endingSession: { at, syncChangedAt } },
      events: [{ type: "Normal", reason: "Renewing", message: step.reason }],
    };
  }
  return {
    defersDurability: lacksDefault(observed, view) && mayHaveSession(view),
    notes: { endingSession: retainNote(observed, view) },
  };
}

function retainNote({ nowMs }: Observed<"nowMs">, { pair, primary }: PairView): GuestNotes["endingSession"] {
  const note = findEndingSession(pair, primary?.report);
  return isWithinTurn(note?.at, nowMs) ? note : undefined;
}
