/**
 * Takeover tracker: derives the cause and duration of a takeover from a side's state transitions. The duration runs
 * from detection until the guest resumes, and excludes the detection timeout.
 */
import type { EngineTransition } from "../../../replication/core/assignment.ts";

export type TakeoverTrack = {
  readonly cause: string;
  readonly sinceMs: number;
} | null;

export type RecordedTakeover = {
  readonly cause: string;
  readonly durationMs: number;
  readonly term: number;
  readonly epoch: number;
};

export type TrackStep = {
  readonly track: TakeoverTrack;
  readonly takeover?: RecordedTakeover;
};

/** The cause recorded for a switchover. */
export const PLANNED = "handed over as planned";

export function stepTakeover(track: TakeoverTrack, transition: EngineTransition, nowMs: number): TrackStep {
  const { from, to, term, epoch } = transition;
  if (to === "asking" || (to === "activating" && from === "holding")) {
    // A repeated quorum request belongs to the same takeover.
    return { track: track ?? { cause: formatCause(transition), sinceMs: nowMs } };
  }
  if (to === "activating") {
    return { track };
  }
  if (from === "activating" && track !== null && to === "alone") {
    const durationMs = Math.max(0, Math.round(nowMs - track.sinceMs));
    return {
      track: null,
      takeover: { cause: track.cause, durationMs, term, epoch },
    };
  }
  return { track: null };
}

function formatCause({ to, cause }: EngineTransition): string {
  if (to === "activating") {
    return PLANNED;
  }
  return cause === "received" ? "the primary's QEMU died" : "the primary fell silent";
}
