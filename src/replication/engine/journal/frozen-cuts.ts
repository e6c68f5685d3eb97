/** Freeze coordinator for application-consistent cuts: requests the freeze, and reports its result for each cut. */
import { type FreezeRequest, type FreezeWord } from "../../core/journal/freeze.ts";
import { type FreezeResult } from "../../core/journal/source-port.ts";
import { followFrozenCut, type FrozenCut, type FrozenCutEvent, NO_FROZEN_CUT } from "./frozen-cut.ts";

export type FrozenCutsOptions = {
  /** Sends the request to the side that runs the guest; false if that side is absent or too old to understand it. */
  readonly ask: (wish: FreezeRequest) => boolean;
  /** Called when the cut is to be made, because the guest is frozen or will not be. */
  readonly onReady: () => void;
};

const THAW_MS = 5_000;
const NOBODY = "the primary is briefly unavailable, or runs an older version";

export class FrozenCuts {
  readonly #options: FrozenCutsOptions;
  #state: FrozenCut = NO_FROZEN_CUT;
  #patience: NodeJS.Timeout | undefined;
  /** The reason why the next cut is made without the requested freeze. */
  #whyNot: string | undefined;
  #judge: (result: FreezeResult) => void = () => undefined;

  constructor(options: FrozenCutsOptions) {
    this.#options = options;
  }

  /** Requests a cut, which is made after `patienceMs` at the latest. */
  want(patienceMs: number): void {
    this.giveUp("another recovery point was requested");
    this.#whyNot = undefined;
    this.#setPatience(patienceMs, `they were not frozen within ${Math.round(patienceMs / 100) / 10} s`);
    this.#follow({ tag: "request" });
  }

  hear(word: Extract<FreezeWord, { readonly tag: "frozen" | "thawed" }>): void {
    this.#follow(word);
  }

  /** True while a cut waits for the guest to be frozen, or for the epoch in which it was. */
  get isAwaited(): boolean {
    return this.#state.tag === "freezing" || this.#state.tag === "frozen";
  }

  /** True if the guest is frozen, and everything that it wrote before is in epochs that have ended. */
  isDue(endedEpoch: number): boolean {
    return this.#state.tag === "frozen" && endedEpoch >= this.#state.epoch;
  }

  /** Stops waiting, because the courier or the side that runs the guest is gone. */
  giveUp(why: string): void {
    this.#follow({ tag: "aborted", why });
  }

  /** Call this with each cut. Resolves with whether the guest was frozen; undefined if no freeze was requested. */
  noteCut(): Promise<FreezeResult | undefined> {
    const why = this.#whyNot;
    this.#whyNot = undefined;
    if (this.#state.tag !== "frozen") {
      return Promise.resolve(why === undefined ? undefined : { isFrozen: false, why });
    }
    const judged = new Promise<FreezeResult>((resolve) => (this.#judge = resolve));
    this.#setPatience(THAW_MS, "it is unknown whether they were still frozen");
    this.#follow({ tag: "cut" });
    return judged;
  }

  #setPatience(ms: number, why: string): void {
    clearTimeout(this.#patience);
    this.#patience = setTimeout(() => {
      this.giveUp(why);
    }, ms).unref();
  }

  #follow(event: FrozenCutEvent): void {
    const { state, effects } = followFrozenCut(this.#state, event);
    const isFrozen = state.tag === "frozen" && this.#state.tag !== "frozen";
    this.#state = state;
    if (state.tag === "none") {
      clearTimeout(this.#patience);
    }
    for (const effect of effects) {
      switch (effect.tag) {
        case "send":
          if (!this.#options.ask(effect.wish)) {
            this.#follow({ tag: "thawed", epoch: 0, why: NOBODY });
          }
          break;
        case "cutAnyway":
          this.#whyNot = effect.why;
          this.#options.onReady();
          break;
        case "reportResult":
          this.#judge({ isFrozen: effect.why === "", why: effect.why });
          break;
      }
    }
    if (isFrozen) {
      this.#options.onReady();
    }
  }
}
