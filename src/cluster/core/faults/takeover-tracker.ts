/**
 * Takeover tracker: derives the cause and duration of a takeover from a side's state transitions. The duration runs
 * from detection until the guest resumes, and excludes the detection timeout.
 */
import type { EngineTransition } from "../../../replication/core/assignment.ts";

export type PendingTakeover = {
  readonly cause: string;
  readonly sinceMs: number;
} | null;

export type RecordedTakeover = {
  readonly cause: string;
  readonly durationMs: number;
  readonly term: number;
  readonly epoch: number;
};

export type TakeoverStep = {
  readonly pending: PendingTakeover;
  readonly takeover?: RecordedTakeover;
};

/** The cause recorded for a switchover. */
export const SWITCHOVER_CAUSE = "handed over as planned";

export function stepTakeover(pending: PendingTakeover, transition: EngineTransition, nowMs: number): TakeoverStep {
  const { from, to, term, epoch } = transition;
  if (to === "asking" || (to === "activating" && from === "holding")) {
    // A repeated quorum request belongs to the same takeover.
    return { pending: pending ?? { cause: formatCause(transition), sinceMs: nowMs } };
  }
  if (to === "activating") {
    return { pending };
  }
  if (from === "activating" && pending !== null && to === "alone") {
    const durationMs = Math.max(0, Math.round(nowMs - pending.sinceMs));
    return {
      pending: null,
      takeover: { cause: pending.cause, durationMs, term, epoch },
    };
  }
  return { pending: null };
}

function formatCause({ to, cause }: EngineTransition): string {
  if (to === "activating") {
    return SWITCHOVER_CAUSE;
  }
  return cause === "received" ? "the primary's QEMU died" : "the primary fell silent";
}
