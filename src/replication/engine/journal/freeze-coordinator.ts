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
  /** True between a cut that could not wait for the freeze and the next request. */
  #isDeferred = false;
  #waitedMs = 0;
  #resolveResult: (result: FreezeResult) => void = () => undefined;

  constructor(options: FreezeCoordinatorOptions) {
    this.#options = options;
  }

  /**
   * Requests a cut, which is made after `timeoutMs` at the latest. A slower freeze, as with VSS on Windows, continues for the next
   * request, so that it gets `totalMs` without delaying any point beyond the RPO.
   */
  requestCut(timeoutMs: number, totalMs = timeoutMs): void {
    const isContinued = this.#isDeferred;
    if (!isContinued) {
      this.abort("another recovery point was requested");
      this.#failureReason = undefined;
      this.#waitedMs = 0;
    }
    this.#isDeferred = false;
    this.#waitedMs += timeoutMs;
    if (!isContinued || this.isWaiting) {
      const why = `they were not frozen within ${Math.round(this.#waitedMs / 100) / 10} s`;
      this.#startTimer(timeoutMs, () => (this.#waitedMs < totalMs ? this.#defer() : this.abort(why)));
    }
    if (!isContinued) {
      this.#dispatch({ tag: "request" });
    } else if (this.#state.tag !== "freezing") {
      this.#options.onReady();
    }
  }

  /** If no request follows, the freezer's own time limits thaw the guest. */
  #defer(): void {
    this.#isDeferred = true;
    this.#options.onReady();
  }

  #notifyReady(): void {
    if (!this.#isDeferred) {
      this.#options.onReady();
    }
  }

  receive(message: Extract<FreezeMessage, { readonly tag: "frozen" | "thawed" }>): void {
    this.#dispatch(message);
  }

  /** True while a cut waits for the guest to be frozen, or for the epoch in which it was. */
  get isWaiting(): boolean {
    return !this.#isDeferred && (this.#state.tag === "freezing" || this.#state.tag === "frozen");
  }

  /** True if the guest is frozen, and everything that it wrote before is in epochs that have ended. */
  isDue(endedEpoch: number): boolean {
    return !this.#isDeferred && this.#state.tag === "frozen" && endedEpoch >= this.#state.epoch;
  }

  /** Stops waiting, because the courier or the side that runs the guest is gone. */
  abort(why: string): void {
    this.#dispatch({ tag: "aborted", why });
    this.#isDeferred = false;
  }

  /** Call this with each cut. Resolves with whether the guest was frozen; undefined if no freeze was requested. */
  recordCut(): Promise<FreezeResult | undefined> {
    if (this.#isDeferred) {
      return Promise.resolve({ isFrozen: false, why: "", isPending: true });
    }
    const why = this.#failureReason;
    this.#failureReason = undefined;
    if (this.#state.tag !== "frozen") {
      return Promise.resolve(why === undefined ? undefined : { isFrozen: false, why });
    }
    const result = new Promise<FreezeResult>((resolve) => (this.#resolveResult = resolve));
    this.#startTimer(THAW_TIMEOUT_MS, () => this.abort("it is unknown whether they were still frozen"));
    this.#dispatch({ tag: "cut" });
    return result;
  }

  #startTimer(ms: number, onTimeout: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(onTimeout, ms).unref();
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
          this.#notifyReady();
          break;
        case "reportResult":
          this.#resolveResult({ isFrozen: effect.why === "", why: effect.why });
          break;
      }
    }
    if (isFrozen) {
      this.#notifyReady();
    }
  }
}
