/** Host prober: negotiates the limit of host probes in the heartbeats, and finds unreachable links. See core/host-probe.ts. */
import {
  adaptToRoundTrip,
  agreeOnLimit,
  raiseAfterFalseAlarm,
  decideConfirmationMs,
  decideHostSilenceMs,
  NO_HELD_LIMIT,
  observeProgress,
  type PendingProbes,
  planProbeOffer,
  PROBE_INTERVAL_MS,
  type ProbeLimit,
  type ProbeRole,
  type StoreKind,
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
  /** Undefined while the store does not respond. */
  readonly readStore: () => StoreKind | undefined;
  /** Undefined if the kernel does not report it. */
  readonly readProgress: (link: string) => TcpProgress | undefined;
  /** Tries a new connection on a link that is about to be closed. Returns a function that cancels the attempt. */
  readonly confirm: (link: string, onResponse: () => void) => () => void;
  /** The link must be closed. */
  readonly onUnreachable: (link: string) => void;
  readonly onFalseAlarm?: ((probeMs: number) => void) | undefined;
};

type ProbedLink = {
  probes: PendingProbes;
  confirmation?: { readonly atMs: number; readonly cancel: () => void } | undefined;
  /** When the peer's kernel last responded to a new connection. */
  respondedAtMs: number;
};

/** After a longer delay the whole host may have been paused, and its kernel may not have read its input yet. */
const LATE_MS = 20;

export class HostProber {
  readonly #options: HostProberOptions;
  /** Has an entry for each link that is up. */
  readonly #links = new Map<string, ProbedLink>();
  #byRoundTrip = NO_HELD_LIMIT;
  #byFalseAlarm = NO_HELD_LIMIT;
  #store: StoreKind | undefined;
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
    this.#links.set(link, { probes: [], respondedAtMs: -Infinity });
  }

  remove(link: string): void {
    cancelConfirmation(this.#links.get(link));
    this.#links.delete(link);
    if (this.#links.size === 0) {
      this.#agreed = { reason: "notReady" };
    }
  }

  /** Returns the fields for this interval's heartbeats. `rttsMs` has the round trip of each link that has been measured. */
  renewOffer(rttsMs: readonly number[]): ProbeFields {
    const { role, time, agentId } = this.#options;
    if (role() === "primary" || role() === "standby") {
      this.#store = this.#options.readStore() ?? this.#store;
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
      store: this.#store,
      byRoundTrip: this.#byRoundTrip,
      byFalseAlarm: this.#byFalseAlarm,
      nowMs: time.nowMs(),
    });
  }

  /** An alarm was false if the peer returns with the same agent, because its host has not failed then. */
  receive({ probeMs, probeReason, agentId }: ProbeFields): void {
    if (this.#alarmProbeMs !== undefined && agentId === this.#peerAgentId) {
      this.#byFalseAlarm = raiseAfterFalseAlarm(this.#alarmProbeMs, this.#options.time.nowMs());
      this.#options.onFalseAlarm?.(this.#alarmProbeMs);
    }
    this.#alarmProbeMs = undefined;
    this.#peerAgentId = agentId;
    const own = this.#links.size < 2 ? this.#planOffer(this.#links.size) : this.#offer;
    this.#agreed = agreeOnLimit(own, probeReason === undefined ? undefined : { probeMs, reason: probeReason });
  }

  /** Call it after sending heartbeats, with the delay of that call and the time until the next one. */
  check(lateMs: number, nextInMs: number): void {
    this.#cancelCheck?.();
    const { time } = this.#options;
    const { probeMs } = this.limit;
    const nowMs = time.nowMs();
    const leftByLink = [...this.#links].map(
      ([link, state]) => [link, this.#observe(link, state, probeMs, nowMs)] as const,
    );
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
      this.#alarmProbeMs = this.#links.size === 1 ? probeMs : undefined;
      this.#options.onUnreachable(link);
    }
  }

  /** Returns the time until the link's next step if nothing arrives: first the confirmation, and then its end. */
  #observe(link: string, state: ProbedLink, probeMs: number | undefined, nowMs: number): number {
    const leftMs = this.#measureWait(link, state, probeMs, nowMs);
    const confirmationMs = decideConfirmationMs(probeMs ?? 0);
    if (leftMs > confirmationMs) {
      cancelConfirmation(state);
      return leftMs - confirmationMs;
    }
    state.confirmation ??= {
      atMs: nowMs,
      cancel: this.#options.confirm(link, () => {
        state.confirmation = undefined;
        state.probes = [];
        state.respondedAtMs = this.#options.time.nowMs();
      }),
    };
    return Math.max(leftMs, state.confirmation.atMs + confirmationMs - nowMs);
  }

  /** Returns the time until the link's connection has been silent for too long. */
  #measureWait(link: string, state: ProbedLink, probeMs: number | undefined, nowMs: number): number {
    const tcp = probeMs === undefined ? undefined : this.#options.readProgress(link);
    state.probes = tcp === undefined ? [] : observeProgress(state.probes, tcp, nowMs);
    const [oldest] = state.probes;
    if (probeMs === undefined || tcp === undefined || oldest === undefined) {
      return Infinity;
    }
    const silentMs = Math.min(tcp.silentMs, nowMs - state.respondedAtMs);
    return Math.max(oldest.atMs + probeMs - nowMs, decideHostSilenceMs(this.#options.role(), probeMs) - silentMs);
  }

  close(): void {
    this.#cancelCheck?.();
    this.#links.forEach(cancelConfirmation);
  }
}

function cancelConfirmation(state: ProbedLink | undefined): void {
  if (state?.confirmation !== undefined) {
    state.confirmation.cancel();
    state.confirmation = undefined;
  }
}
