/**
 * Engine heartbeats: sends them on every link and detects a silent peer, by the rules of liveness.ts.
 *
 * Silence does not count while a link is not being read, or while this process was stalled.
 *
 * A resync loads both hosts, and its memory copy starts over if the link is closed. So while no failover is possible and no output
 * is buffered, a peer that is silent on all links counts as stalled, and gets more time. A link that is silent alone does not.
 */
import {
  addLink,
  echoedAtMs,
  discountStall,
  listSettledRttsMs,
  type Liveness,
  recordLinkActivity,
  recordLinkHeartbeat,
  removeLink,
  nextLinkTimeoutMs,
  stepLiveness,
} from "../../core/liveness.ts";
import type { Message } from "../../core/messages.ts";
import { isPrimary } from "../../core/side.ts";
import type { Side } from "../../core/side-state.ts";
import { planTiming, type Timing } from "../../core/timing.ts";
import type { ProcessTime } from "../../../platform/telemetry/clock.ts";
import type { HostProber } from "./host-prober.ts";

type Heartbeat = Extract<Message, { readonly tag: "heartbeat" }>;
export type HeartbeatLimits = {
  readonly timing: Pick<Timing, "timeoutMs" | "heartbeatMs" | "graceLeasedMs">;
  readonly silenceMs: number;
  /** If set, it replaces `silenceMs` while all links are silent. */
  readonly stallMs?: number | undefined;
};

export type HeartbeatsOptions = {
  readonly time: ProcessTime;
  /** Uses the heartbeats as its probes. */
  readonly prober?: HostProber | undefined;
  readonly send: (link: string, heartbeat: Heartbeat) => void;
  /** Called when the peer was silent on a link for too long: the link must be closed. */
  readonly onSilent: (link: string) => void;
  /** Called with a time after which the peer is known to have been alive, and with the longest lease that it grants from then. */
  readonly onEchoed: (sinceMs: number, leaseMs: number) => void;
  /** Called once per heartbeat interval while the peer is alive. */
  readonly onPeerAlive: () => void;
  /** Called instead while a heartbeat is overdue on every link, which is long before they time out. */
  readonly onPeerSilent?: (() => void) | undefined;
};

/** Returns a side's limits. A primary tolerates less silence than its standby, so that it asks the quorum first. */
export function limitsOf(timing: Timing, side: Side): HeartbeatLimits {
  const { state } = side;
  const isCopying = state.tag === "receiving" || (state.tag === "syncing" && !state.held);
  return {
    timing,
    silenceMs: isPrimary(side) ? timing.primarySilenceMs : timing.standbySilenceMs,
    stallMs: isCopying ? timing.resyncSilenceMs : undefined,
  };
}

export class Heartbeats {
  readonly #options: HeartbeatsOptions;
  readonly #paused = new Set<string>();
  #liveness: Liveness = {};
  #limits: HeartbeatLimits = { timing: planTiming(), silenceMs: 500 };
  /** Undefined before the peer's first heartbeat. */
  #peerTiming: Timing | undefined;
  #grantedUntilMs = -Infinity;
  #tickedAtMs = 0;
  #lastSeenAtMs = -Infinity;
  #isPeerStalled = false;
  #stopTicking: (() => void) | undefined;
  #stopSilenceTimer = (): void => undefined;

  constructor(options: HeartbeatsOptions) {
    this.#options = options;
  }

  get #nowMs(): number {
    return this.#options.time.nowMs();
  }

  /** The peer must hear from this side in time, also if its own timeout is shorter. */
  get #heartbeatMs(): number {
    return Math.min(this.#limits.timing.heartbeatMs, this.#peerTiming?.heartbeatMs ?? Infinity);
  }

  /** Host probes need more heartbeats, but do not change when one counts as overdue. */
  get #tickMs(): number {
    return Math.min(this.#heartbeatMs, this.#options.prober?.intervalMs ?? Infinity);
  }

  /** Sets the limits. The first call starts the heartbeats. */
  setLimits(limits: HeartbeatLimits): void {
    if (limits.timing.timeoutMs < this.#limits.timing.timeoutMs) {
      // Until now the peer was allowed to be silent for longer.
      this.#liveness = discountStall(this.#liveness, Infinity, this.#nowMs);
    }
    this.#changeInterval(() => (this.#limits = limits));
    this.#isPeerStalled &&= limits.stallMs !== undefined;
  }

  #changeInterval(change: () => unknown): void {
    const beforeMs = this.#heartbeatMs;
    change();
    if (this.#stopTicking === undefined || this.#heartbeatMs !== beforeMs) {
      this.#stopTicking?.();
      this.#tickedAtMs = this.#nowMs;
      this.#scheduleTick();
    }
  }

  /** To be called when the link has a connection. */
  add(link: string): void {
    this.#liveness = addLink(this.#liveness, link, this.#nowMs);
    this.#options.prober?.add(link);
  }

  remove(link: string): void {
    this.#paused.delete(link);
    this.#liveness = removeLink(this.#liveness, link);
    this.#options.prober?.remove(link);
  }

  /** To be called when anything came in on the link. */
  recordReceived(link: string): void {
    this.#recordContact();
    this.#liveness = recordLinkActivity(this.#liveness, link, this.#lastSeenAtMs);
  }

  /** The links of a peer that has stalled do not return at the same moment, so that time counts against none of them. */
  #recordContact(): void {
    this.#lastSeenAtMs = this.#nowMs;
    this.#isPeerStalled = false;
    const stalledMs = this.#measurePeerStall(this.#lastSeenAtMs);
    if (stalledMs > 0) {
      this.#liveness = discountStall(this.#liveness, stalledMs, this.#lastSeenAtMs);
    }
  }

  /** Returns how long all links that are being read have been silent; 0 if only briefly, or if no stall is allowed. */
  #measurePeerStall(nowMs: number): number {
    if (this.#limits.stallMs === undefined) {
      return 0;
    }
    const read = Object.entries(this.#liveness).filter(([link]) => !this.#paused.has(link));
    const silentMs = nowMs - Math.max(...read.map(([, { lastSeenAtMs }]) => lastSeenAtMs));
    return read.length > 0 && silentMs > this.#limits.silenceMs / 2 ? silentMs : 0;
  }

  /** True while the links are open only because a stall is allowed. Nothing that clients notice may wait for the peer then. */
  get isPeerStalled(): boolean {
    return this.#isPeerStalled;
  }

  /** Time since anything was received, even on a link that is now lost. */
  get peerSilentMs(): number {
    return this.#nowMs - this.#lastSeenAtMs;
  }

  /** The time until every lease that an echo of this side has granted is safely over. */
  get grantedMs(): number {
    return Math.max(0, this.#grantedUntilMs - this.#nowMs);
  }

  receive(link: string, heartbeat: Heartbeat): void {
    const sinceMs = echoedAtMs(this.#liveness, link, heartbeat);
    this.#recordContact();
    this.#liveness = recordLinkHeartbeat(this.#liveness, link, heartbeat, this.#lastSeenAtMs);
    this.#options.prober?.receive(heartbeat);
    const peerTiming = planTiming(heartbeat.timeoutMs);
    this.#changeInterval(() => (this.#peerTiming = peerTiming));
    if (sinceMs !== undefined) {
      this.#options.onEchoed(sinceMs, peerTiming.leaseMs);
    }
  }

  /** To be called when nothing is read from the link for now. */
  pause(link: string): void {
    this.#paused.add(link);
  }

  /** To be called when the link is read again; false when it was not paused. */
  resume(link: string): boolean {
    if (this.#paused.has(link)) {
      this.recordReceived(link);
    }
    return this.#paused.delete(link);
  }

  /** The round trip on the link; null before it was measured. */
  readRttMs(link: string): number | null {
    return this.#liveness[link]?.rttMs ?? null;
  }

  close(): void {
    this.#stopTicking?.();
    this.#stopSilenceTimer();
    this.#options.prober?.close();
  }

  #scheduleTick(): void {
    const dueAtMs = this.#nowMs + this.#tickMs;
    this.#stopTicking = this.#options.time.afterReading(this.#tickMs, () => {
      this.#scheduleTick();
      this.#tick();
      this.#options.prober?.check(this.#nowMs - dueAtMs, this.#tickMs);
    });
  }

  #tick(): void {
    const nowMs = this.#nowMs;
    const heartbeatMs = this.#heartbeatMs;
    const { silenceMs, stallMs = silenceMs } = this.#limits;
    const lateMs = nowMs - this.#tickedAtMs - 1.5 * heartbeatMs;
    this.#tickedAtMs = nowMs;
    if (lateMs > 0) {
      // This process was stalled (an overloaded host, a debugger), which does not count as silence of the peer.
      this.#liveness = discountStall(this.#liveness, lateMs, nowMs);
    }
    if (Object.values(this.#liveness).some(({ lastSeenAtMs }) => nowMs - lastSeenAtMs <= 1.5 * heartbeatMs)) {
      this.#options.onPeerAlive();
    } else {
      this.#options.onPeerSilent?.();
    }
    // Every tick is due: a timer that fires a millisecond early must not leave one out.
    this.#step(nowMs, this.#tickMs / 2);
    const inMs = nextLinkTimeoutMs(this.#liveness, nowMs, this.#isPeerStalled ? stallMs : silenceMs);
    if (inMs !== undefined && inMs < heartbeatMs) {
      this.#checkSilenceAt(nowMs + inMs + 1);
    }
  }

  /**
   * Checks for silence between two ticks, to the millisecond. Waiting for the next tick would delay a takeover by half
   * a heartbeat interval on average.
   */
  #checkSilenceAt(atMs: number): void {
    this.#stopSilenceTimer();
    this.#stopSilenceTimer = this.#options.time.afterReading(Math.ceil(atMs - this.#nowMs), () => {
      const nowMs = this.#nowMs;
      // If this process was stalled, the next tick discounts that time.
      if (nowMs - atMs < this.#heartbeatMs / 2) {
        this.#step(nowMs, Infinity);
      }
    });
  }

  #step(nowMs: number, heartbeatMs: number): void {
    for (const link of this.#paused) {
      this.#liveness = recordLinkActivity(this.#liveness, link, nowMs);
    }
    const { timing, silenceMs, stallMs = silenceMs } = this.#limits;
    const stalledMs = this.#measurePeerStall(nowMs);
    this.#isPeerStalled = stalledMs > silenceMs;
    const limits = { heartbeatMs, silenceMs: stalledMs > 0 ? stallMs : silenceMs };
    const { liveness, actions } = stepLiveness(this.#liveness, nowMs, limits);
    this.#liveness = liveness;
    const offer = this.#options.prober?.renewOffer(listSettledRttsMs(liveness));
    for (const action of actions) {
      if (action.tag === "timedOut") {
        this.#options.onSilent(action.link);
      } else {
        const { link, sequence, echo, waitedUs } = action;
        this.#grantedUntilMs = Math.max(this.#grantedUntilMs, this.#lastSeenAtMs + timing.graceLeasedMs);
        this.#options.send(link, { tag: "heartbeat", sequence, echo, waitedUs, timeoutMs: timing.timeoutMs, ...offer });
      }
    }
  }
}
