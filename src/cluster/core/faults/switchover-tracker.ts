/**
 * Switchover tracker: derives from a side's state transitions and reports that a switchover has failed. The source sees that it
 * keeps the VM. The target sees that it boots the VM, instead of resuming it or soon afterwards.
 */
import type { SideSwitchoverFailure } from "../../../api/switchover-failure.ts";
import type { EngineReport, EngineTransition } from "../../../replication/core/assignment.ts";
import { readSyncCause } from "../../../replication/core/engine-states.ts";

/** A state that loads can still crash QEMU once the VM runs. */
const CRASH_WITHIN_MS = 30_000;
const MESSAGE_LENGTH_MAX = 1_024;

type Attempt = { readonly term: number; readonly rolesTerm: number };

export type SwitchoverTrack =
  | (Attempt & { readonly tag: "received"; readonly resumedAtMs?: number })
  | (Attempt & { readonly tag: "failed"; readonly outcome: SideSwitchoverFailure["outcome"] })
  | undefined;

export function stepSwitchover(
  track: SwitchoverTrack,
  { from, to, term, cause }: EngineTransition,
  { rolesTerm, nowMs }: { readonly rolesTerm: number; readonly nowMs: number },
): SwitchoverTrack {
  if (from === "handingOver" && ["arbitrating", "alone"].includes(to)) {
    // A stop or the end of the protection cancels a switchover.
    return cause === "stayAsked" ? undefined : { tag: "failed", outcome: "Aborted", term, rolesTerm };
  }
  if (from === "holding" && to === "activating") {
    return { tag: "received", term, rolesTerm };
  }
  return track?.tag === "received" ? stepReceived(track, { from, to, term }, nowMs) : track;
}

function stepReceived(
  track: Extract<SwitchoverTrack, { tag: "received" }>,
  { from, to, term }: Pick<EngineTransition, "from" | "to" | "term">,
  nowMs: number,
): SwitchoverTrack {
  if (to === "protected" || to === "waiting" || nowMs - (track.resumedAtMs ?? nowMs) > CRASH_WITHIN_MS) {
    return undefined;
  }
  if (to === "coldWaiting" || to === "booting") {
    return { tag: "failed", outcome: "Rebooted", term, rolesTerm: track.rolesTerm };
  }
  return from === "activating" && to === "alone" ? { ...track, resumedAtMs: nowMs } : track;
}

type FailureContext = {
  readonly node: string;
  readonly report: Pick<EngineReport, "state" | "conditions"> | null;
  readonly before: SideSwitchoverFailure | undefined;
  readonly now: string;
};

/** Returns undefined while there is no failure, or the engine has not reported its reason yet. */
export function encodeSwitchoverFailure(
  track: SwitchoverTrack,
  { node, report, before, now }: FailureContext,
): SideSwitchoverFailure | undefined {
  if (track?.tag !== "failed") {
    return undefined;
  }
  const { outcome, term, rolesTerm } = track;
  if (outcome === "Rebooted") {
    return { outcome, at: now, term, rolesTerm, count: 1, message: `${node} could not resume the VM, and boots it` };
  }
  if (report === null || ["handingOver", "arbitrating"].includes(report.state)) {
    return undefined;
  }
  const count = (before?.outcome === outcome && before.term === term ? before.count : 0) + 1;
  const message = `the switchover failed, and the VM continues on ${node}: ${readReason(report)}`;
  return { outcome, at: now, term, rolesTerm, count, message: message.slice(0, MESSAGE_LENGTH_MAX) };
}

function readReason({ conditions }: Pick<EngineReport, "conditions">): string {
  const message = conditions.find(({ type }) => type === "InSync")?.message ?? "";
  const reason = readSyncCause(message);
  return reason === "" ? "the standby was lost" : reason;
}
