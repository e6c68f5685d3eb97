/** Runs the timers of the protocol machine, at most one of each name, with the durations of replication/core/timing.ts. */
import type { LinkLossCause, EffectHandlers, Side, SideEvent, TimerName } from "../core/side-state.ts";
import { type Timing, timerMs } from "../core/timing.ts";
import type { ProcessTime } from "../../platform/telemetry/clock.ts";

export type MachineTimersOptions = {
  readonly time: ProcessTime;
  /** The timing of the current configuration. */
  readonly timing: () => Timing;
  readonly side: () => Side;
  /** Returns the number of failed quorum requests since the last response, and increments it. */
  readonly countAttempt: () => number;
  /** Time since anything was received from the peer, on any link. */
  readonly peerSilentMs: () => number;
  /** On a standby: the time until the output leases that it has granted are safely over. */
  readonly grantedMs: () => number;
  /** On a standby: whether the primary's output is leased. */
  readonly isLeased: () => boolean;
  /** On a primary: the time since which the oldest acknowledgement has been outstanding, if any. */
  readonly waitsSinceMs: () => number | undefined;
  readonly post: (event: SideEvent) => void;
};

export class MachineTimers {
  readonly #options: MachineTimersOptions;
  /** Maps each running timer to the function that cancels it. */
  readonly #running = new Map<TimerName, () => void>();
  #lostBy: LinkLossCause = "closed";

  constructor(options: MachineTimersOptions) {
    this.#options = options;
  }

  readonly performers: Pick<EffectHandlers, "startTimer" | "stopTimer"> = {
    startTimer: ({ timer }) => {
      const { timing, side, countAttempt, peerSilentMs, grantedMs, isLeased } = this.#options;
      const ms = timerMs(timing(), timer, {
        attempt: timer === "retry" ? countAttempt() : 0,
        lostBy: this.#lostBy,
        sinceLastSeenMs: peerSilentMs(),
        isImpaired: side().isImpaired,
        isLeased: isLeased(),
        grantedMs: grantedMs(),
        mode: side().mode,
      });
      this.#start(timer, ms);
    },
    stopTimer: ({ timer }) => this.#stop(timer),
  };

  /** To be called when a link is lost: how the last one was lost decides how long to wait for a sign of the peer. */
  recordLinkLost(by: LinkLossCause): void {
    this.#lostBy = by;
  }

  stopAll(): void {
    [...this.#running.keys()].forEach((timer) => this.#stop(timer));
  }

  /** Starts a timer, replacing a running one of the same name. */
  #start(timer: TimerName, afterMs: number): void {
    this.#stop(timer);
    const stop = this.#options.time.after(afterMs, () => {
      this.#running.delete(timer);
      this.#onExpired(timer);
    });
    this.#running.set(timer, stop);
  }

  #stop(timer: TimerName): void {
    this.#running.get(timer)?.();
    this.#running.delete(timer);
  }

  /** Fires a timer, but extends `ackOverdue` while the epoch is still being sent: a large epoch takes its time. */
  #onExpired(timer: TimerName): void {
    const { waitsSinceMs, timing, time, post } = this.#options;
    const sinceMs = timer === "ackOverdue" ? waitsSinceMs() : undefined;
    const leftMs = (sinceMs ?? -Infinity) + timing().ackOverdueMs - time.nowMs();
    if (leftMs >= 1) {
      this.#start(timer, leftMs);
    } else {
      post({ tag: "timerFired", timer });
    }
  }
}
