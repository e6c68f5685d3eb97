/**
 * Replicas that the scheduler refuses, for a reason that placement cannot foresee, such as a lack of free memory. Only the
 * scheduler's verdict counts here, so a replica that runs is never moved.
 */
import { elapsedSince } from "../../../lib/elapsed.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { findCondition, isFinal, isTerminating, type Vmi } from "../objects/cluster-objects.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

/** A refusal may be brief: a volume is being provisioned, or an earlier pod is terminating. */
const GRACE_MS = 60_000;
/** A node that has refused a replica is not tried again for this long, so that the other nodes get their turn. */
const AVOIDED_FOR_MS = 900_000;

type SchedulerRefusal = { readonly message: string; readonly isLasting: boolean };

const awaitsNode = (vmi: Vmi): boolean => vmi.status?.nodeName === undefined && !isFinal(vmi) && !isTerminating(vmi);

/** A resize has its own timeout, after which it restores the previous hardware. */
export function findSchedulerRefusal(
  { nowMs }: Observed<"nowMs">,
  { notes }: PairView,
  { vmi }: PairSide,
): SchedulerRefusal | undefined {
  if (vmi === undefined || !awaitsNode(vmi) || notes.resize?.step !== undefined) {
    return undefined;
  }
  const { status, message = "", lastTransitionTime } = findCondition(vmi, "PodScheduled") ?? {};
  const sinceMs = Date.parse(String(lastTransitionTime ?? vmi.metadata.creationTimestamp));
  return status === "False" ? { message, isLasting: elapsedSince(sinceMs, nowMs) >= GRACE_MS } : undefined;
}

export const listRefusingNodes = ({ nowMs }: Observed<"nowMs">, { notes }: PairView): readonly string[] =>
  Object.entries(notes.unschedulable ?? {})
    .filter(([, at]) => elapsedSince(Date.parse(at), nowMs) < AVOIDED_FOR_MS)
    .map(([node]) => node);

/** `replaced` is the side that leaves its node in this pass. */
export function planUnschedulableNote(
  observed: Observed<"nowMs">,
  view: PairView,
  replaced: PairSide | undefined,
): GuestNotes["unschedulable"] {
  if (replaced === undefined || findSchedulerRefusal(observed, view, replaced) === undefined) {
    return view.isInSync ? undefined : view.notes.unschedulable;
  }
  return { ...view.notes.unschedulable, [replaced.node]: new Date(observed.nowMs).toISOString() };
}
