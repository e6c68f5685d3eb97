/**
 * Takeover tracker: derives the cause and duration of a takeover from a side's state transitions. The duration runs
 * from detection until the guest resumes, and the detection is the primary's silence before that.
 */
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import type { EngineTransition } from "../../../replication/core/assignment.ts";

export type PendingTakeover = {
  readonly cause: string;
  readonly detectionMs?: number | undefined;
  readonly sinceMs: number;
} | null;

export type RecordedTakeover = {
  readonly cause: string;
  readonly detectionMs?: number | undefined;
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
    return { pending: pending ?? beginTakeover(transition, nowMs) };
  }
  if (to === "activating") {
    return { pending };
  }
  if (from === "activating" && pending !== null && to === "alone") {
    const { sinceMs, ...detected } = pending;
    const durationMs = Math.max(0, Math.round(nowMs - sinceMs));
    return {
      pending: null,
      takeover: { ...detected, durationMs, term, epoch },
    };
  }
  return { pending: null };
}

function beginTakeover(transition: EngineTransition, sinceMs: number): PendingTakeover {
  const detectionMs = transition.to === "asking" ? transition.peerSilentMs : undefined;
  return { cause: formatCause(transition), sinceMs, ...omitUndefined({ detectionMs }) };
}

function formatCause({ to, cause }: EngineTransition): string {
  if (to === "activating") {
    return SWITCHOVER_CAUSE;
  }
  return cause === "received" ? "the primary's QEMU died" : "the primary fell silent";
}
