/**
 * How long everything waits, derived from the one number a user sets: the detection timeout.
 *
 * The order that matters: a living primary that lost its standby asks the quorum before the standby does, so its silence
 * limit is the shorter one, and the standby waits a grace on top. From the loss of a host to the standby's request it is at
 * most `standbySilenceMs` + `graceMs`.
 *
 * Where both live and only the links are cut, the healthier side should go on, and nobody can ask the other one any more. So each
 * waits by what it knows of itself; in the order in which they ask, with a detection time of 600 ms, after silence:
 *
 *   primary, healthy    390 ms     its guest need not move
 *   standby, healthy    600 ms
 *   primary, impaired   840 ms     lets a healthy standby go first, which asks twice; if that is gone, clients wait 450 ms longer
 *   standby, impaired   1098 ms
 *
 * This decides who is likely to win, never who may: that is the quorum's.
 *
 * In HighAvailability output passes by a lease of `leaseMs`, counted from when the primary sent what the standby's last heartbeat
 * echoes. So the standby asks no sooner than `graceLeasedMs` after it heard the primary last, on whichever link: the lease is over by
 * then, by a quarter of the timeout. After a silence of all links that is no wait at all.
 */
import { type LostBy, type TimerName } from "./side-state.ts";

export type Timing = {
  readonly heartbeatMs: number;
  readonly primarySilenceMs: number;
  readonly standbySilenceMs: number;
  readonly graceSilentMs: number;
  /** All links were closed by the other side: its process died, or a living one asks within a few milliseconds. */
  readonly graceClosedMs: number;
  /** The grace periods of an impaired standby, and how long an impaired primary lets the standby go first. */
  readonly graceSilentImpairedMs: number;
  readonly graceClosedImpairedMs: number;
  readonly yieldSilentMs: number;
  readonly yieldClosedMs: number;
  /** How long a standby waits after the last sign of a primary whose output passes by a lease. */
  readonly graceLeasedMs: number;
  readonly leaseMs: number;
  /** How long an acknowledgement may take, from when its epoch has left whole or gets no further on its way. */
  readonly ackOverdueMs: number;
  readonly heldTooLongMs: number;
  readonly coldGraceMs: number;
  readonly retryFirstMs: number;
  readonly retryMaxMs: number;
  readonly lookMs: number;
};

/** The detection timeout when the user sets none. */
export const DETECTION_TIMEOUT_MS = 600;

export function planTiming(detectionTimeoutMs: number = DETECTION_TIMEOUT_MS): Timing {
  return {
    heartbeatMs: Math.max(10, Math.round(detectionTimeoutMs / 7)),
    primarySilenceMs: Math.round(detectionTimeoutMs * 0.65),
    standbySilenceMs: Math.round(detectionTimeoutMs * 0.83),
    graceSilentMs: Math.round(detectionTimeoutMs * 0.17),
    graceClosedMs: 15,
    graceSilentImpairedMs: Math.round(detectionTimeoutMs * 0.5) + 300,
    graceClosedImpairedMs: 300,
    yieldSilentMs: Math.round(detectionTimeoutMs * 0.5) + 150,
    yieldClosedMs: 150,
    graceLeasedMs: Math.round(detectionTimeoutMs * 0.83),
    leaseMs: Math.round(detectionTimeoutMs * 0.6),
    ackOverdueMs: Math.max(1000, detectionTimeoutMs * 2),
    heldTooLongMs: 2_000,
    coldGraceMs: 5_000,
    retryFirstMs: 20,
    retryMaxMs: 1_000,
    lookMs: 1_000,
  };
}

/** How long to arm `timer`; `attempt` counts retries since the last answer, from 0. */
export function timerMs(
  timing: Timing,
  timer: TimerName,
  context: {
    readonly attempt: number;
    readonly lostBy: LostBy;
    readonly isImpaired?: boolean | undefined;
    /** Standby: the other side's output passes by a lease. */
    readonly isLeased?: boolean | undefined;
    /** How long ago it was heard last, on any link. */
    readonly heardForMs?: number | undefined;
  },
): number {
  switch (timer) {
    case "retry":
      return Math.min(timing.retryMaxMs, timing.retryFirstMs * 2 ** Math.min(context.attempt, 10));
    case "look":
      return timing.lookMs;
    case "grace":
      return graceMs(timing, context);
    case "yield":
      return context.lostBy === "closed" ? timing.yieldClosedMs : timing.yieldSilentMs;
    case "ackOverdue":
      return timing.ackOverdueMs;
    case "heldTooLong":
      return timing.heldTooLongMs;
    case "coldGrace":
      return timing.coldGraceMs;
  }
}

function graceMs(timing: Timing, context: Parameters<typeof timerMs>[2]): number {
  const { lostBy, isImpaired, isLeased, heardForMs = 0 } = context;
  const [healthyMs, impairedMs] =
    lostBy === "closed"
      ? [timing.graceClosedMs, timing.graceClosedImpairedMs]
      : [timing.graceSilentMs, timing.graceSilentImpairedMs];
  const leaseMs = isLeased === true ? timing.graceLeasedMs - heardForMs : 0;
  return Math.max(leaseMs, isImpaired === true ? impairedMs : healthyMs);
}
