/**
 * Thawing of file systems that were frozen during a takeover.
 *
 * Backup tools freeze and thaw a guest through its VMI, and KubeVirt thaws it there after a timeout. If that VMI is
 * lost, the guest resumes frozen on the other side and nothing would thaw it. A freeze seen soon after a takeover is
 * assumed to predate it; a later one is left to the tool that requested it.
 *
 * The window starts when an operator first saw the takeover, because the failed node may have hosted the operator or
 * the API server.
 */
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import type { PairFacts, Outcome } from "../../../cluster/core/operation.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

/** KubeVirt polls the guest agent every few seconds, and may reach the API server later than the operator does. */
const THAW_WITHIN_MS = 120_000;

type ThawFacts = PairFacts<"view"> & { readonly context: { readonly observed: Observed<"nowMs"> } };

export function planThaw({ context, view }: ThawFacts): Required<Pick<Outcome, "actions" | "events">> {
  const { primary } = view;
  if (primary?.vmi?.status?.fsFreezeStatus !== "frozen" || !isJustTakenOver(view, context.observed.nowMs)) {
    return { actions: [], events: [] };
  }
  const message = `its file systems were frozen when it failed over to ${primary.node}, so they are being thawed`;
  return {
    actions: [{ tag: "thawInstance", name: primary.vmiName }],
    events: [{ type: "Normal", reason: "Thawed", message }],
  };
}

function isJustTakenOver(view: PairView, nowMs: number): boolean {
  const note = planTakeoverNote(view, nowMs);
  return note !== undefined && elapsedSince(Date.parse(note.seenAt), nowMs) <= THAW_WITHIN_MS;
}

/**
 * Time at which an operator first saw the last takeover. This can be much later, because the failed node may have
 * hosted the operator.
 */
export function planTakeoverNote({ primary, notes }: PairView, nowMs: number): GuestNotes["takeover"] {
  const last = primary?.report?.lastTakeover;
  const { takeover: recorded, inSyncTerm = 0 } = notes;
  if (last === undefined || last.term <= (recorded?.term ?? 0)) {
    return recorded;
  }
  // If an operator of a release without this note has seen the guest protected since, the takeover is not new.
  return { term: last.term, seenAt: inSyncTerm >= last.term ? last.at : new Date(nowMs).toISOString() };
}
