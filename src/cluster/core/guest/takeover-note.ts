/**
 * Time at which an operator first saw the last takeover. This can be much later, because the failed node may have
 * hosted the operator.
 */
import type { GuestNotes } from "../objects/guest-notes.ts";
import type { PairView } from "./pair-view.ts";

export function planTakeoverNote({ primary, notes }: PairView, nowMs: number): GuestNotes["takeover"] {
  const last = primary?.report?.lastTakeover;
  const { takeover: recorded, inSyncTerm = 0 } = notes;
  if (last === undefined || last.term <= (recorded?.term ?? 0)) {
    return recorded;
  }
  // If an operator of a release without this note has seen the guest protected since, the takeover is not new.
  return { term: last.term, seenAt: inSyncTerm >= last.term ? last.at : new Date(nowMs).toISOString() };
}
