/**
 * Runtime of one side's protocol state machine (side.ts). Events are queued, and the effects of each are performed in
 * order before the next.
 */
import { startSide, step } from "../core/side.ts";
import type { Effect, Side, SideEvent, Step } from "../core/side-state.ts";
import { encodeTraceEvent, encodeTraceHeader } from "../core/trace.ts";

/** One event and its result. */
export type AppliedStep = Step & { readonly event: SideEvent; readonly before: Side };

export type SideMachineOptions = {
  readonly start: Parameters<typeof startSide>[0];
  /** Replaces the state machine's step function, so that a test can inject a faulty one. */
  readonly step?: typeof step | undefined;
  readonly perform: (effect: Effect) => void;
  /** Called before the effects are performed. */
  readonly onDecided?: ((applied: AppliedStep) => void) | undefined;
  /** Called after the effects were performed. */
  readonly onPerformed?: ((applied: AppliedStep) => void) | undefined;
  /** Receives the lines of a trace; see replication/core/trace.ts. */
  readonly trace?: { readonly write: (line: string) => unknown; readonly nowMs: () => number } | undefined;
};

export class SideMachine {
  readonly #options: SideMachineOptions;
  #side: Side;
  readonly #queue: SideEvent[] = [];
  #isStepping = false;
  #isOver = false;

  constructor(options: SideMachineOptions) {
    const { start, trace } = options;
    this.#options = options;
    this.#side = startSide(start);
    trace?.write(encodeTraceHeader(this.#side, trace.nowMs()));
  }

  get side(): Side {
    return this.#side;
  }

  /** True once events are ignored. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Ignores all further events. The effects of the current one are still performed. */
  end(): void {
    this.#isOver = true;
  }

  /** Posts an event. One that an effect posts waits until all effects of the current event are performed. */
  post(event: SideEvent): void {
    this.#queue.push(event);
    if (this.#isStepping) {
      return;
    }
    this.#isStepping = true;
    try {
      for (let next = this.#queue.shift(); next !== undefined && !this.#isOver; next = this.#queue.shift()) {
        this.#apply(next);
      }
    } finally {
      this.#isStepping = false;
    }
  }

  #apply(event: SideEvent): void {
    const { trace, perform, onDecided, onPerformed } = this.#options;
    const before = this.#side;
    const { side, effects } = (this.#options.step ?? step)(before, event);
    const applied: AppliedStep = { event, before, side, effects };
    this.#side = side;
    trace?.write(encodeTraceEvent(trace.nowMs(), event, side, effects));
    onDecided?.(applied);
    for (const effect of effects) {
      perform(effect);
    }
    onPerformed?.(applied);
  }
}
