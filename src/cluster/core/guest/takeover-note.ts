/** When an operator first saw a guest's last takeover. That may be much later: the node that failed may have had the operator. */
import { type GuestNotes } from "../objects/guest-notes.ts";
import { type PairView } from "./pair-view.ts";

export function planTakeoverNote({ primary, notes }: PairView, nowMs: number): GuestNotes["takeover"] {
  const last = primary?.report?.lastTakeover;
  const { takeover: noted, inSyncTerm = 0 } = notes;
  if (last === undefined || last.term <= (noted?.term ?? 0)) {
    return noted;
  }
  // If an operator of a release without this note has seen the guest protected since, the takeover is no news.
  return { term: last.term, seenAt: inSyncTerm >= last.term ? last.at : new Date(nowMs).toISOString() };
}
