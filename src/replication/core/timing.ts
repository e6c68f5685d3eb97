/**
 * Timeouts, all derived from the one setting that users have: the detection timeout.
 *
 * A live primary that lost its standby must reach the quorum first, so its silence limit is shorter, and the standby
 * adds a grace period. A standby requests the takeover at most `standbySilenceMs` + `graceMs` after a host fails.
 *
 * In a partition the healthier side should continue, but the sides cannot communicate, so each waits according to its
 * own health. With a detection timeout of 600 ms, they contact the quorum after this much silence:
 *
 *   primary, healthy    390 ms     its guest need not move
 *   standby, healthy    600 ms
 *   primary, impaired   840 ms     yields for a healthy standby's two requests; if that is down, clients wait 450 ms longer
 *   standby, impaired   1098 ms
 *
 * Timing only determines the likely winner. Safety depends on the quorum alone. Host probes (host-probe.ts) find a failed host or
 * link earlier, in the same order.
 *
 * In HighAvailability, output passes under a lease of `leaseMs`, measured from the send time of the heartbeat that the
 * standby last echoed. The standby therefore waits at least `graceLeasedMs` after its last contact on any link, by when
 * the lease has been expired for a quarter of the timeout. If all links timed out, this adds no delay.
 *
 * A change of the timeout reaches the replicas at different times. So each heartbeat names its sender's timeout. The shorter of the
 * two sets the lease and the heartbeat interval, and a standby also waits for the leases that it has granted before a change.
 */
import type { AvailabilityMode } from "./messages.ts";
import type { LinkLossCause, TimerName } from "./side-state.ts";

export type Timing = {
  readonly timeoutMs: number;
  readonly heartbeatMs: number;
  readonly primarySilenceMs: number;
  readonly standbySilenceMs: number;
  /** The silence of all links that ends a resync. No failover depends on it, and an interrupted memory copy starts over. */
  readonly resyncSilenceMs: number;
  readonly graceSilentMs: number;
  /** All links were closed by the peer: either its process died, or it contacts the quorum within a few milliseconds. */
  readonly graceClosedMs: number;
  /** Host probes have closed the links, and a live primary has done so no later. */
  readonly graceUnreachableMs: number;
  /** The grace periods of an impaired standby, and how long an impaired primary lets the standby go first. */
  readonly graceSilentImpairedMs: number;
  readonly graceClosedImpairedMs: number;
  readonly yieldSilentMs: number;
  readonly yieldClosedMs: number;
  /** A standby's wait after the last contact with a primary that has an output lease. */
  readonly graceLeasedMs: number;
  readonly leaseMs: number;
  /** Acknowledgement timeout, measured from when the epoch is fully sent or its transfer stalls. */
  readonly ackOverdueMs: number;
  /** The standby first completes its disks, and QEMU flushes them. Heartbeats detect a lost standby meanwhile. */
  readonly loadOverdueMs: number;
  readonly recheckMs: number;
  readonly heldTooLongMs: number;
  readonly coldGraceMs: number;
  /** Longer than the lease, and than an owner needs for `coldGraceMs` and the start of its QEMU. */
  readonly bootGraceMs: number;
  readonly retryFirstMs: number;
  readonly retryMaxMs: number;
  readonly pollMs: number;
};

/** The detection timeout when the user sets none. */
export const DETECTION_TIMEOUT_MS = 600;

/**
 * The least timeout of a FaultTolerant standby that has no memory yet, after a change of mode. Its takeover would boot the VM, so a
 * busy primary gets as much time as in HighAvailability by default.
 */
const MODE_CHANGE_TIMEOUT_MS = 2_000;

export function planTiming(detectionTimeoutMs: number = DETECTION_TIMEOUT_MS): Timing {
  return {
    timeoutMs: detectionTimeoutMs,
    heartbeatMs: Math.max(10, Math.round(detectionTimeoutMs / 7)),
    primarySilenceMs: Math.round(detectionTimeoutMs * 0.65),
    standbySilenceMs: Math.round(detectionTimeoutMs * 0.83),
    resyncSilenceMs: Math.max(5_000, detectionTimeoutMs),
    graceSilentMs: Math.round(detectionTimeoutMs * 0.17),
    graceClosedMs: 15,
    graceUnreachableMs: 30,
    graceSilentImpairedMs: Math.round(detectionTimeoutMs * 0.5) + 300,
    graceClosedImpairedMs: 300,
    yieldSilentMs: Math.round(detectionTimeoutMs * 0.5) + 150,
    yieldClosedMs: 150,
    graceLeasedMs: Math.round(detectionTimeoutMs * 0.83),
    leaseMs: Math.round(detectionTimeoutMs * 0.6),
    ackOverdueMs: Math.max(1000, detectionTimeoutMs * 2),
    loadOverdueMs: Math.max(15_000, detectionTimeoutMs * 2),
    recheckMs: 30_000,
    heldTooLongMs: 2_000,
    coldGraceMs: 5_000,
    bootGraceMs: Math.max(15_000, detectionTimeoutMs * 2),
    retryFirstMs: 20,
    retryMaxMs: 1_000,
    pollMs: 1_000,
  };
}

/** Returns the duration of `timer`; `attempt` counts retries since the last response, from 0. */
export function timerMs(
  timing: Timing,
  timer: TimerName,
  context: {
    readonly attempt: number;
    readonly lostBy: LinkLossCause;
    readonly isImpaired?: boolean | undefined;
    /** Standby: the primary has an output lease. */
    readonly isLeased?: boolean | undefined;
    /** Standby: the time until the leases that it has granted are safely over. */
    readonly grantedMs?: number | undefined;
    readonly mode?: AvailabilityMode | undefined;
    /** Time since the last contact on any link. */
    readonly sinceLastSeenMs?: number | undefined;
  },
): number {
  switch (timer) {
    case "retry":
      return Math.min(timing.retryMaxMs, timing.retryFirstMs * 2 ** Math.min(context.attempt, 10));
    case "look":
      return timing.pollMs;
    case "grace":
      return graceMs(timing, context);
    case "yield":
      return context.lostBy === "closed" ? timing.yieldClosedMs : timing.yieldSilentMs;
    case "ackOverdue":
      return timing.ackOverdueMs;
    case "loadOverdue":
      return timing.loadOverdueMs;
    case "recheck":
      return timing.recheckMs;
    case "heldTooLong":
      return timing.heldTooLongMs;
    case "coldGrace":
      return timing.coldGraceMs;
    case "bootGrace":
      return timing.bootGraceMs;
  }
}

function graceMs(timing: Timing, context: Parameters<typeof timerMs>[2]): number {
  const { lostBy, isImpaired, isLeased } = context;
  const byCause: Readonly<Record<LinkLossCause, readonly [healthyMs: number, impairedMs: number]>> = {
    closed: [timing.graceClosedMs, timing.graceClosedImpairedMs],
    silent: [timing.graceSilentMs, timing.graceSilentImpairedMs],
    unreachable: [timing.graceUnreachableMs, timing.graceSilentImpairedMs],
  };
  const [healthyMs, impairedMs] = byCause[lostBy];
  return Math.max(isLeased === true ? leasedGraceMs(timing, context) : 0, isImpaired === true ? impairedMs : healthyMs);
}

function leasedGraceMs({ timeoutMs }: Timing, context: Parameters<typeof timerMs>[2]): number {
  const { mode, grantedMs = 0, sinceLastSeenMs = 0 } = context;
  const { graceLeasedMs } = planTiming(Math.max(timeoutMs, mode === "FaultTolerant" ? MODE_CHANGE_TIMEOUT_MS : 0));
  return Math.max(grantedMs, graceLeasedMs - sinceLastSeenMs);
}
