/**
 * Host probes: distinguish a failed host or link from a slow engine, long before the detection timeout.
 *
 * A kernel acknowledges TCP segments also while its processes wait for a CPU. So each heartbeat is a probe of the peer's kernel, and
 * a link is unreachable when one has waited for `probeMs` and that kernel has sent nothing at all. An acknowledgement proves
 * nothing about the engine: it only leaves the link to the detection timeout.
 *
 * One connection can be silent on a live host: its window is closed, a preempted process holds its socket's lock, or the timer of a
 * delayed acknowledgement is late. So for the last part of the wait, a new connection must get no response either.
 *
 * In a partition the primary must still reach the quorum first. From the last heartbeat that reached the standby, on a LAN:
 *
 *    50 ms   the primary sends the next one
 *   100 ms   both replicas try a new connection, and have their agents check the VM's ports
 *   120 ms   the heartbeat has waited for `probeMs`, so the primary reads its uplinks, and asks the quorum
 *   120 ms   at the earliest, the standby closes the links
 *   150 ms   the standby asks, after its grace period (timing.ts)
 *
 * That needs the same limit on both sides. So each heartbeat offers one, the longer applies, and either side can decline.
 * Safety depends on the quorum alone. Pure: the shell supplies the time and the kernel's state.
 */
import type { FailoverTiming, QuorumStats } from "./assignment.ts";
import type { Side } from "./side-state.ts";

/** The state of a TCP connection in this host's kernel. */
export type TcpProgress = {
  /** Includes the bytes that the kernel cannot send, as when the interface is down. */
  readonly sentBytes: number;
  readonly acknowledgedBytes: number;
  /** The time since any segment arrived. */
  readonly silentMs: number;
};

/** `idle`: probes are enabled, but the side's state does not allow them. */
export type ProbeRole = "disabled" | "idle" | "primary" | "standby";

/** The kind of the quorum's store, as far as it affects the limit. */
export type StoreKind = "shared" | "pair" | "pairWithoutWitness";

/** The reason for a limit, or for its absence. A peer of a later release may name others. */
export type ProbeReason =
  "roundTrip" | "pairStore" | "noWitness" | "falseAlarm" | "oneLink" | "notReady" | "disabled" | "peerDisabled";

/** Without `probeMs`, only the detection timeout applies. */
export type ProbeLimit = { readonly probeMs?: number | undefined; readonly reason: string };

/** A limit that does not fall before `untilMs`. */
export type HeldLimit = { readonly probeMs: number; readonly untilMs: number };

/** The probes that the peer's kernel has not acknowledged, oldest first. */
export type PendingProbes = readonly { readonly atMs: number; readonly sentBytes: number }[];

/** The primary's heartbeat interval while probes are in force. */
export const PROBE_INTERVAL_MS = 50;
export const NO_HELD_LIMIT: HeldLimit = { probeMs: 0, untilMs: -Infinity };

/** Linux delays an acknowledgement by 40 ms, on timers that tick every 10 ms at worst. */
const PROBE_MS_MIN = 70;
/** A pair store's server claims no sooner (pair-policy.ts). Both would do so at the same time if the engines asked earlier. */
const PAIR_STORE_PROBE_MS = 150;
/** A longer limit gains too little over the default timeout. */
const PROBE_MS_MAX = 200;
const PENDING_PROBES_MAX = 8;
const ROUND_TRIPS_COUNT = 3;
const ROUND_TRIP_HOLD_MS = 10_000;
const BACK_OFF_MS = 3_600_000;

/** A false alarm would reboot a HighAvailability VM, cancel a switchover, or restart a copy. The primary then declines. */
export function decideProbeRole({ probeHosts }: Pick<FailoverTiming, "probeHosts">, { state, mode }: Side): ProbeRole {
  if (probeHosts !== true || mode !== "FaultTolerant") {
    return "disabled";
  }
  if (state.tag === "holding") {
    return "standby";
  }
  const isResumable = state.tag === "protected" && state.mode === mode && state.epochs.acked >= state.epochs.first;
  return isResumable ? "primary" : "idle";
}

/** Undefined while the active quorum does not respond. */
export function findStoreKind(quorums: readonly QuorumStats[]): StoreKind | undefined {
  const { pair, reachable = false } = quorums.find(({ inForce }) => inForce) ?? {};
  if (pair === undefined) {
    return reachable ? "shared" : undefined;
  }
  return pair.witness.kind === "none" ? "pairWithoutWitness" : "pair";
}

/** Follows a longer round trip at once and a shorter one later, in steps of 10 ms, so that the status seldom changes. */
export function adaptToRoundTrip(held: HeldLimit, rttMs: number, nowMs: number): HeldLimit {
  const probeMs = PROBE_MS_MIN + 10 * Math.floor((ROUND_TRIPS_COUNT * rttMs) / 10);
  return probeMs >= held.probeMs || nowMs >= held.untilMs ? { probeMs, untilMs: nowMs + ROUND_TRIP_HOLD_MS } : held;
}

/** Doubles the limit that has failed. That may have been the peer's, so the back-off grows also if each alarm ends an engine. */
export const raiseAfterFalseAlarm = (failedProbeMs: number, nowMs: number): HeldLimit => ({
  probeMs: 2 * failedProbeMs,
  untilMs: nowMs + BACK_OFF_MS,
});

export type OfferSituation = {
  readonly role: ProbeRole;
  /** The links that are up and have a measured round trip. */
  readonly linksCount: number;
  readonly store: StoreKind | undefined;
  readonly byRoundTrip: HeldLimit;
  readonly byFalseAlarm: HeldLimit;
  readonly nowMs: number;
};

/**
 * One link is not enough: it may be silent for longer while a bond fails over or a switch converges. Without a witness both
 * replicas continue in a partition, so a false alarm would cause split brain.
 */
export function planProbeOffer(situation: OfferSituation): ProbeLimit {
  const { role, linksCount, store, byRoundTrip, byFalseAlarm, nowMs } = situation;
  if (role === "disabled" || role === "idle") {
    return limitFor(role === "idle" ? "notReady" : role);
  }
  if (linksCount < 2) {
    return limitFor("oneLink");
  }
  if (store === undefined || store === "pairWithoutWitness") {
    return limitFor(store === undefined ? "notReady" : "noWitness");
  }
  return [
    limitFor("roundTrip", byRoundTrip.probeMs),
    limitFor("pairStore", store === "pair" ? PAIR_STORE_PROBE_MS : 0),
    limitFor("falseAlarm", nowMs < byFalseAlarm.untilMs ? byFalseAlarm.probeMs : 0),
  ].reduce(selectLongerLimit);
}

const limitFor = (reason: ProbeReason, probeMs = Infinity): ProbeLimit =>
  probeMs <= PROBE_MS_MAX ? { probeMs, reason } : { reason };

const selectLongerLimit = (first: ProbeLimit, second: ProbeLimit): ProbeLimit =>
  (second.probeMs ?? Infinity) > (first.probeMs ?? Infinity) ? second : first;

/** `peer` is undefined if its heartbeats have no offer. */
export const agreeOnLimit = (own: ProbeLimit, peer: ProbeLimit = limitFor("peerDisabled")): ProbeLimit =>
  selectLongerLimit(own, peer);

/** Returns how long the peer's kernel must be silent. The standby also allows for the primary's next heartbeat. */
export const decideHostSilenceMs = (role: ProbeRole, probeMs: number): number =>
  role === "primary" ? probeMs : PROBE_INTERVAL_MS + probeMs;

/** Returns the last part of the wait, in which a new connection is tried. It exceeds the round trip, and follows a delayed ACK. */
export const decideConfirmationMs = (probeMs: number): number => (probeMs - 30) / 2;

/** A probe counts from when the kernel is seen to have it, so a delay in this process is not taken for one of the peer. */
export function observeProgress(pending: PendingProbes, tcp: TcpProgress, nowMs: number): PendingProbes {
  return [...pending, { atMs: nowMs, sentBytes: tcp.sentBytes }]
    .filter(({ sentBytes }) => sentBytes > tcp.acknowledgedBytes)
    .slice(0, PENDING_PROBES_MAX);
}

const BY_ROUND_TRIP = "derived from the round trip";
const NOT_READY = "host probes begin when the VM is protected";
const WHY: ReadonlyMap<string, string> = new Map<ProbeReason, string>([
  ["pairStore", "the least that a pair store allows"],
  ["falseAlarm", "raised for an hour after a false alarm"],
]);
const WHY_NOT: ReadonlyMap<string, string> = new Map<ProbeReason, string>([
  ["roundTrip", "the round trip is too long for host probes"],
  ["falseAlarm", "host probes are suspended for an hour after a false alarm"],
  ["noWitness", "host probes need a witness"],
  ["oneLink", "host probes need two links"],
  ["disabled", "host probes need FaultTolerant, and no failover.detectionTimeoutMs"],
  ["peerDisabled", "the other replica does not use host probes"],
]);

const DETECTION_PREFIX = "a failed host is detected ";

/** Describes the limit in force, and its reason. It ends the message of the condition LinksHealthy. */
export function formatHostDetection({ probeMs, reason }: ProbeLimit, timeoutMs: number): string {
  const why = probeMs === undefined ? (WHY_NOT.get(reason) ?? NOT_READY) : (WHY.get(reason) ?? BY_ROUND_TRIP);
  const limit = probeMs === undefined ? `the timeout of ${timeoutMs}` : decideHostSilenceMs("standby", probeMs);
  return `${DETECTION_PREFIX}after ${limit} ms: ${why}`;
}

/** Returns the limit and its reason from that message, if it has them. */
export const findHostDetection = (message = ""): string | undefined => message.split(DETECTION_PREFIX)[1];
