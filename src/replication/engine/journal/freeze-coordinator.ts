/** Freeze coordinator for application-consistent cuts: requests the freeze, and reports its result for each cut. */
import type { FreezeRequest, FreezeMessage } from "../../core/journal/freeze.ts";
import type { FreezeResult } from "../../core/journal/source-port.ts";
import { stepFrozenCut, type FrozenCut, type FrozenCutEvent, NO_FROZEN_CUT } from "./frozen-cut.ts";

export type FreezeCoordinatorOptions = {
  /** Sends the request to the side that runs the guest; false if that side is absent or too old to understand it. */
  readonly requestFreeze: (request: FreezeRequest) => boolean;
  /** Called when the cut is to be made, because the guest is frozen or will not be. */
  readonly onReady: () => void;
};

const THAW_TIMEOUT_MS = 5_000;
const PRIMARY_UNAVAILABLE = "the primary is briefly unavailable, or runs an older version";

export class FreezeCoordinator {
  readonly #options: FreezeCoordinatorOptions;
  #state: FrozenCut = NO_FROZEN_CUT;
  #timer: NodeJS.Timeout | undefined;
  /** The reason why the next cut is made without the requested freeze. */
  #failureReason: string | undefined;
  #resolveResult: (result: FreezeResult) => void = () => undefined;

  constructor(options: FreezeCoordinatorOptions) {
    this.#options = options;
  }

  /** Requests a cut, which is made after `timeoutMs` at the latest. */
  requestCut(timeoutMs: number): void {
    this.abort("another recovery point was requested");
    this.#failureReason = undefined;
    this.#startTimer(timeoutMs, `they were not frozen within ${Math.round(timeoutMs / 100) / 10} s`);
    this.#dispatch({ tag: "request" });
  }

  receive(message: Extract<FreezeMessage, { readonly tag: "frozen" | "thawed" }>): void {
    this.#dispatch(message);
  }

  /** True while a cut waits for the guest to be frozen, or for the epoch in which it was. */
  get isWaiting(): boolean {
    return this.#state.tag === "freezing" || this.#state.tag === "frozen";
  }

  /** True if the guest is frozen, and everything that it wrote before is in epochs that have ended. */
  isDue(endedEpoch: number): boolean {
    return this.#state.tag === "frozen" && endedEpoch >= this.#state.epoch;
  }

  /** Stops waiting, because the courier or the side that runs the guest is gone. */
  abort(why: string): void {
    this.#dispatch({ tag: "aborted", why });
  }

  /** Call this with each cut. Resolves with whether the guest was frozen; undefined if no freeze was requested. */
  recordCut(): Promise<FreezeResult | undefined> {
    const why = this.#failureReason;
    this.#failureReason = undefined;
    if (this.#state.tag !== "frozen") {
      return Promise.resolve(why === undefined ? undefined : { isFrozen: false, why });
    }
    const result = new Promise<FreezeResult>((resolve) => (this.#resolveResult = resolve));
    this.#startTimer(THAW_TIMEOUT_MS, "it is unknown whether they were still frozen");
    this.#dispatch({ tag: "cut" });
    return result;
  }

  #startTimer(ms: number, why: string): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.abort(why), ms).unref();
  }

  #dispatch(event: FrozenCutEvent): void {
    const { state, effects } = stepFrozenCut(this.#state, event);
    const isFrozen = state.tag === "frozen" && this.#state.tag !== "frozen";
    this.#state = state;
    if (state.tag === "none") {
      clearTimeout(this.#timer);
    }
    for (const effect of effects) {
      switch (effect.tag) {
        case "send":
          if (!this.#options.requestFreeze(effect.request)) {
            this.#dispatch({ tag: "thawed", epoch: 0, why: PRIMARY_UNAVAILABLE });
          }
          break;
        case "cutAnyway":
          this.#failureReason = effect.why;
          this.#options.onReady();
          break;
        case "reportResult":
          this.#resolveResult({ isFrozen: effect.why === "", why: effect.why });
          break;
      }
    }
    if (isFrozen) {
      this.#options.onReady();
    }
  }
}
