/**
 * File systems that were frozen when the guest was taken over.
 *
 * Backup tools freeze a guest through the instance that runs it and have it thawed there, and KubeVirt thaws it there when they
 * forget. Where that instance is gone the guest goes on frozen on its other side, and nobody would ever thaw it. What is frozen soon
 * after a takeover was so before; a later freeze is left to the tool that asked for it.
 *
 * The time counts from when an operator first saw the takeover: the node that failed may have had the operator or the API server.
 */
import { type PairView } from "../guest/pair-view.ts";
import { type Action, type PlannedEvent } from "../guest/plan-types.ts";
import { planTakeoverNote } from "../guest/takeover-note.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** KubeVirt asks the agent in the guest every few seconds, and may reach the API server later than the operator does. */
const THAW_WITHIN_MS = 120_000;

export type Thaw = { readonly actions: readonly Action[]; readonly events: readonly PlannedEvent[] };

export function planThaw(view: PairView, nowMs: number): Thaw {
  const { primary } = view;
  if (primary?.vmi?.status?.fsFreezeStatus !== "frozen" || !isJustTakenOver(view, nowMs)) {
    return { actions: [], events: [] };
  }
  const message = `its file systems were frozen when it was taken over by ${primary.node}, and nobody would thaw them there`;
  return {
    actions: [{ tag: "thawInstance", name: primary.vmiName }],
    events: [{ type: "Normal", reason: "Thawed", message }],
  };
}

function isJustTakenOver(view: PairView, nowMs: number): boolean {
  const note = planTakeoverNote(view, nowMs);
  return note !== undefined && elapsedSince(Date.parse(note.seenAt), nowMs) <= THAW_WITHIN_MS;
}
