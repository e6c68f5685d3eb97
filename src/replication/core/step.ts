/** Builder for one state machine step: the next state and its effects, in order. Mutations never escape the step. */
import type { Message } from "./messages.ts";
import type { QuorumChange } from "./quorum-record.ts";
import type { Effect, ExitReason, PrimaryState, Side, SideState, StandbyState, Step, TimerName } from "./side-state.ts";

export class Draft {
  side: Side;
  readonly #effects: Effect[] = [];

  constructor(side: Side) {
    this.side = side;
  }

  finish(): Step {
    return { side: this.side, effects: this.#effects };
  }

  add(...effects: readonly Effect[]): this {
    this.#effects.push(...effects);
    return this;
  }

  set(change: Partial<Side>): this {
    this.side = { ...this.side, ...change };
    return this;
  }

  become(state: SideState): this {
    return this.set({ state });
  }

  becomePrimary(state: PrimaryState): this {
    return this.become({ role: "primary", ...state });
  }

  becomeStandby(state: StandbyState): this {
    return this.become({ role: "standby", ...state });
  }

  arm(timer: TimerName): this {
    const timers = this.side.timers.includes(timer) ? this.side.timers : [...this.side.timers, timer].sort();
    return this.set({ timers }).add({ tag: "startTimer", timer });
  }

  disarm(...timers: readonly TimerName[]): this {
    for (const timer of timers) {
      if (this.side.timers.includes(timer)) {
        this.set({ timers: this.side.timers.filter((armed) => armed !== timer) }).add({ tag: "stopTimer", timer });
      }
    }
    return this;
  }

  send(link: string, message: Message): this {
    return this.add({ tag: "send", link, message });
  }

  sendAll(message: Message): this {
    return this.add(...this.side.links.map((link) => ({ tag: "send", link, message }) as const));
  }

  /**
   * Requests a change on the last seen version. The id is derived from process, version and change, so retries are idempotent.
   */
  requestChange(change: QuorumChange): this {
    const { guest, node, nonce, record } = this.side;
    const expectedVersion = record?.version ?? 0;
    const requestId = `${nonce}:${expectedVersion.toString()}:${change.tag}`;
    const request = { guest, by: node, requestId, expectedVersion, change };
    return this.set({ ask: { request, inFlight: true, mayBeDelivered: false } }).add({ tag: "askQuorum", request });
  }

  /** Abandons the request: a late response only updates the known record. */
  abandonRequest(): this {
    return this.set({ ask: null }).disarm("retry");
  }

  end(reason: ExitReason, message: string): this {
    this.disarm(...this.side.timers);
    return this.set({ ask: null }).become({ tag: "ended", reason }).add({ tag: "exit", reason, message });
  }
}
