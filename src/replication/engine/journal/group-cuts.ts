/**
 * Consistency group member: cuts a guest's points at the same instant as its group (replication/core/journal/group-cut.ts).
 */
import { type GroupCutUpdate, type GroupCutStep } from "../../core/journal/group-cut.ts";
import { type TogetherResult } from "../../core/journal/source-port.ts";

export type GroupCutsOptions = {
  readonly tellAgent: (news: GroupCutUpdate) => void;
  /** Delays or releases the standby's acknowledgements of epochs. */
  readonly delayAcknowledgements: (isDelayed: boolean) => void;
};

/** Maximum delay of acknowledgements, and so of the guest's output. A primary drops a standby that is silent for 1 s. */
const HOLD_MS = 300;

export class GroupCuts {
  readonly #options: GroupCutsOptions;
  readonly #onReady: () => void;
  /** `cutting`: the acknowledgements are delayed, and the cut is to come. */
  #state: "none" | "ready" | "cutting" | "cut" = "none";
  #cut = { atMs: 0, groupSize: 0 };
  #patience: NodeJS.Timeout | undefined;
  /** The reason why the next cut is made without the group. */
  #whyNot: string | undefined;
  #judge: (result: TogetherResult) => void = () => undefined;

  /** `onReady` is called when the cut is to be made. */
  constructor(options: GroupCutsOptions, onReady: () => void) {
    this.#options = options;
    this.#onReady = onReady;
  }

  /** Reports the guest as ready for the group's cut. After `patienceMs` it is cut alone. */
  want(patienceMs: number): void {
    this.giveUp("another recovery point was requested");
    this.#whyNot = undefined;
    this.#state = "ready";
    this.#setPatience(patienceMs, "other VMs of the group were not ready in time");
    this.#options.tellAgent("ready");
  }

  /** Records why the next cut cannot be made together with the group. */
  decline(why: string): void {
    this.#whyNot = why;
  }

  follow(step: GroupCutStep): void {
    if (step.tag === "over") {
      this.#end(step.why);
    } else if (this.#state === "ready") {
      this.#state = "cutting";
      this.#cut = step;
      this.#setPatience(HOLD_MS, "another VM of the group was not captured in time");
      this.#options.delayAcknowledgements(true);
      this.#onReady();
    }
  }

  /** True while a cut waits for the rest of the group. */
  get isAwaited(): boolean {
    return this.#state === "ready";
  }

  /** Stops waiting, because the courier is gone or the guest cannot take part. */
  giveUp(why: string): void {
    this.#end(why);
  }

  /** Call this with each cut to get its time. `together` resolves with undefined if no group cut was requested. */
  noteCut(): { readonly atMs: number; readonly together: Promise<TogetherResult | undefined> } {
    if (this.#state === "ready") {
      this.#state = "none"; // It could not wait: a guest is frozen for seconds only.
      clearTimeout(this.#patience);
      this.#whyNot = "the VM was captured before the rest of the group was ready";
    }
    const why = this.#whyNot;
    this.#whyNot = undefined;
    if (this.#state !== "cutting") {
      const together = why === undefined ? undefined : { groupSize: null, why };
      return { atMs: Date.now(), together: Promise.resolve(together) };
    }
    this.#state = "cut";
    const together = new Promise<TogetherResult>((resolve) => (this.#judge = resolve));
    this.#options.tellAgent("cut");
    return { atMs: this.#cut.atMs, together };
  }

  #setPatience(ms: number, why: string): void {
    clearTimeout(this.#patience);
    this.#patience = setTimeout(() => {
      this.#end(why);
    }, ms).unref();
  }

  #end(why: string): void {
    const before = this.#state;
    if (before === "none") {
      return;
    }
    this.#state = "none";
    clearTimeout(this.#patience);
    this.#options.delayAcknowledgements(false);
    if (before === "cut") {
      this.#judge({ groupSize: why === "" ? this.#cut.groupSize : null, why });
      return;
    }
    this.#whyNot = why === "" ? "the rest of the group did not wait for it" : why;
    if (before === "ready") {
      this.#onReady();
    }
  }
}
