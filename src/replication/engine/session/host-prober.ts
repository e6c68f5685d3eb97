/** Host prober: negotiates the limit of host probes in the heartbeats, and finds unreachable links. See core/host-probe.ts. */
import {
  adaptToRoundTrip,
  agreeOnLimit,
  backOff,
  decideHostSilenceMs,
  NO_HELD_LIMIT,
  observeProgress,
  type PendingProbes,
  planProbeOffer,
  PROBE_INTERVAL_MS,
  type ProbeLimit,
  type ProbeRole,
  type TcpProgress,
} from "../../core/host-probe.ts";
import type { Message } from "../../core/messages.ts";
import type { ProcessTime } from "../../../platform/telemetry/clock.ts";

type ProbeFields = Pick<Extract<Message, { readonly tag: "heartbeat" }>, "probeMs" | "probeReason" | "agentId">;

export type HostProberOptions = {
  readonly time: ProcessTime;
  /** Changes when the host reboots, and not when an engine restarts. */
  readonly agentId: number;
  readonly role: () => ProbeRole;
  /** May be false while the store does not respond. */
  readonly hasPairStore: () => boolean;
  /** Undefined if the kernel does not report it. */
  readonly readProgress: (link: string) => TcpProgress | undefined;
  /** The link must be closed. */
  readonly onUnreachable: (link: string) => void;
  readonly onFalseAlarm?: ((probeMs: number) => void) | undefined;
};

/** After a longer delay the whole host may have been paused, and its kernel may not have read its input yet. */
const LATE_MS = 20;

export class HostProber {
  readonly #options: HostProberOptions;
  /** Has an entry for each link that is up. */
  readonly #probes = new Map<string, PendingProbes>();
  #byRoundTrip = NO_HELD_LIMIT;
  #byFalseAlarm = NO_HELD_LIMIT;
  #hasPairStore = false;
  #offer: ProbeLimit = { reason: "notReady" };
  /** Only a heartbeat changes it, so it still applies to the last link of a failed host. */
  #agreed: ProbeLimit = this.#offer;
  #peerAgentId: number | undefined;
  /** The limit that has closed the last link, until the peer is back. */
  #alarmProbeMs: number | undefined;
  #cancelCheck: (() => void) | undefined;

  constructor(options: HostProberOptions) {
    this.#options = options;
  }

  get limit(): ProbeLimit {
    const role = this.#options.role();
    return role === "primary" || role === "standby" ? this.#agreed : this.#planOffer(0);
  }

  /** The longest heartbeat interval that the limit allows. */
  get intervalMs(): number {
    return this.#agreed.probeMs !== undefined && this.#options.role() === "primary" ? PROBE_INTERVAL_MS : Infinity;
  }

  add(link: string): void {
    this.#probes.set(link, []);
  }

  remove(link: string): void {
    this.#probes.delete(link);
    if (this.#probes.size === 0) {
      this.#agreed = { reason: "notReady" };
    }
  }

  /** Returns the fields for this interval's heartbeats. `rttsMs` has the round trip of each link that has been measured. */
  renewOffer(rttsMs: readonly number[]): ProbeFields {
    const { role, time, agentId } = this.#options;
    if (role() === "primary" || role() === "standby") {
      this.#hasPairStore ||= this.#options.hasPairStore();
      this.#byRoundTrip = adaptToRoundTrip(this.#byRoundTrip, Math.max(0, ...rttsMs), time.nowMs());
    }
    this.#offer = this.#planOffer(rttsMs.length);
    return role() === "disabled" ? {} : { probeMs: this.#offer.probeMs, probeReason: this.#offer.reason, agentId };
  }

  #planOffer(linksCount: number): ProbeLimit {
    const { role, time } = this.#options;
    return planProbeOffer({
      role: role(),
      linksCount,
      hasPairStore: this.#hasPairStore,
      byRoundTrip: this.#byRoundTrip,
      byFalseAlarm: this.#byFalseAlarm,
      nowMs: time.nowMs(),
    });
  }

  /** An alarm was false if the peer returns with the same agent, because its host has not failed then. */
  receive({ probeMs, probeReason, agentId }: ProbeFields): void {
    if (this.#alarmProbeMs !== undefined && agentId === this.#peerAgentId) {
      this.#byFalseAlarm = backOff(this.#alarmProbeMs, this.#options.time.nowMs());
      this.#options.onFalseAlarm?.(this.#alarmProbeMs);
    }
    this.#alarmProbeMs = undefined;
    this.#peerAgentId = agentId;
    const own = this.#probes.size < 2 ? this.#planOffer(this.#probes.size) : this.#offer;
    this.#agreed = agreeOnLimit(own, probeReason === undefined ? undefined : { probeMs, reason: probeReason });
  }

  /** Call it after sending heartbeats, with the delay of that call and the time until the next one. */
  check(lateMs: number, nextInMs: number): void {
    this.close();
    const { time } = this.#options;
    const { probeMs } = this.limit;
    const nowMs = time.nowMs();
    const leftByLink = [...this.#probes.keys()].map((link) => [link, this.#observe(link, probeMs, nowMs)] as const);
    const due = lateMs > LATE_MS ? [] : leftByLink.filter(([, leftMs]) => leftMs <= 0).map(([link]) => link);
    const pending = leftByLink.filter(([link]) => !due.includes(link));
    const inMs = Math.ceil(Math.min(...pending.map(([, leftMs]) => (leftMs > 0 ? leftMs : LATE_MS / 2))));
    if (inMs < nextInMs) {
      this.#cancelCheck = time.afterReading(inMs, () => {
        const passedMs = time.nowMs() - nowMs;
        this.check(passedMs - inMs, nextInMs - passedMs);
      });
    }
    for (const link of due) {
      this.#alarmProbeMs = this.#probes.size === 1 ? probeMs : undefined;
      this.#options.onUnreachable(link);
    }
  }

  /** Returns the time until the link is unreachable if nothing arrives. */
  #observe(link: string, probeMs: number | undefined, nowMs: number): number {
    const tcp = probeMs === undefined ? undefined : this.#options.readProgress(link);
    const probes = tcp === undefined ? [] : observeProgress(this.#probes.get(link) ?? [], tcp, nowMs);
    const [oldest] = probes;
    this.#probes.set(link, probes);
    return probeMs === undefined || tcp === undefined || oldest === undefined
      ? Infinity
      : Math.max(oldest.atMs + probeMs - nowMs, decideHostSilenceMs(this.#options.role(), probeMs) - tcp.silentMs);
  }

  close(): void {
    this.#cancelCheck?.();
    this.#cancelCheck = undefined;
  }
}
