/**
 * Consistency group member: cuts a guest's points at the same instant as its group (replication/core/journal/group-cut.ts).
 */
import type { GroupCutUpdate, GroupCutStep } from "../../core/journal/group-cut.ts";
import type { GroupCutResult } from "../../core/journal/source-port.ts";

export type GroupCutsOptions = {
  readonly sendToAgent: (update: GroupCutUpdate) => void;
  /** Delays or releases the standby's acknowledgements of epochs. */
  readonly delayAcknowledgements: (isDelayed: boolean) => void;
};

/** Maximum delay of acknowledgements, and so of the guest's output. A primary drops a standby that is silent for 1 s. */
const ACK_DELAY_MS_MAX = 300;

export class GroupCuts {
  readonly #options: GroupCutsOptions;
  readonly #onReady: () => void;
  /** `cutting`: the acknowledgements are delayed, and the cut is pending. */
  #state: "none" | "ready" | "cutting" | "cut" = "none";
  #cut = { atMs: 0, groupSize: 0 };
  #timer: NodeJS.Timeout | undefined;
  /** The reason why the next cut is made without the group. */
  #failureReason: string | undefined;
  #resolveResult: (result: GroupCutResult) => void = () => undefined;

  /** `onReady` is called when the cut is to be made. */
  constructor(options: GroupCutsOptions, onReady: () => void) {
    this.#options = options;
    this.#onReady = onReady;
  }

  /** Reports the guest as ready for the group's cut. After `timeoutMs` it is cut alone. */
  requestCut(timeoutMs: number): void {
    this.abort("another recovery point was requested");
    this.#failureReason = undefined;
    this.#state = "ready";
    this.#startTimer(timeoutMs, "other VMs of the group were not ready in time");
    this.#options.sendToAgent("ready");
  }

  /** Records why the next cut cannot be made together with the group. */
  decline(why: string): void {
    this.#failureReason = why;
  }

  applyStep(step: GroupCutStep): void {
    if (step.tag === "over") {
      this.#finish(step.why);
    } else if (this.#state === "ready") {
      this.#state = "cutting";
      this.#cut = step;
      this.#startTimer(ACK_DELAY_MS_MAX, "another VM of the group was not captured in time");
      this.#options.delayAcknowledgements(true);
      this.#onReady();
    }
  }

  /** True while a cut waits for the rest of the group. */
  get isWaiting(): boolean {
    return this.#state === "ready";
  }

  /** Stops waiting, because the courier is gone or the guest cannot take part. */
  abort(why: string): void {
    this.#finish(why);
  }

  /** Call this with each cut to get its time. `together` resolves with undefined if no group cut was requested. */
  recordCut(): { readonly atMs: number; readonly together: Promise<GroupCutResult | undefined> } {
    if (this.#state === "ready") {
      this.#state = "none"; // The cut could not wait for the group, because a guest stays frozen only for seconds.
      clearTimeout(this.#timer);
      this.#failureReason = "the VM was captured before the rest of the group was ready";
    }
    const why = this.#failureReason;
    this.#failureReason = undefined;
    if (this.#state !== "cutting") {
      const together = why === undefined ? undefined : { groupSize: null, why };
      return { atMs: Date.now(), together: Promise.resolve(together) };
    }
    this.#state = "cut";
    const together = new Promise<GroupCutResult>((resolve) => (this.#resolveResult = resolve));
    this.#options.sendToAgent("cut");
    return { atMs: this.#cut.atMs, together };
  }

  #startTimer(ms: number, why: string): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#finish(why), ms).unref();
  }

  #finish(why: string): void {
    const before = this.#state;
    if (before === "none") {
      return;
    }
    this.#state = "none";
    clearTimeout(this.#timer);
    this.#options.delayAcknowledgements(false);
    if (before === "cut") {
      this.#resolveResult({ groupSize: why === "" ? this.#cut.groupSize : null, why });
      return;
    }
    this.#failureReason = why === "" ? "the rest of the group did not wait for it" : why;
    if (before === "ready") {
      this.#onReady();
    }
  }
}
