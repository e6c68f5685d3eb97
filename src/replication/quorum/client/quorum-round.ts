/**
 * One hedged request to the quorum's endpoints: the next is tried as soon as the previous ones have failed or are slow.
 * It ends with the first definite response, or when all have failed.
 */
import { QuorumFailure, type QuorumLink, type QuorumReply } from "./quorum-link.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import type { NotDoneCode, QuorumResponse, QuorumCall } from "./quorum-wire.ts";

type DefiniteResponse = Exclude<QuorumResponse, { readonly tag: "notDone" | "unknown" }>;

export type RoundResult = {
  readonly response: DefiniteResponse | undefined;
  /** An endpoint has received the request, and its response is missing. */
  readonly mayBeApplied: boolean;
  /** There is a response, or a rejection that every endpoint would repeat. */
  readonly isFinal: boolean;
  /** The failure that the last endpoint reported, if it reported one. */
  readonly failure: QuorumFailure | undefined;
};

export type RoundTiming = { readonly hedgeMs: number; readonly responseTimeoutMs: number };

/** Refusals after which another replica may succeed. */
const REPLICA_SPECIFIC_CODES: ReadonlySet<NotDoneCode> = new Set<NotDoneCode>([
  "StoreUnavailable",
  "Stopping",
  "PeerVersionMismatch",
]);

type Arrival = { readonly promise: Promise<Arrival>; readonly reply: QuorumReply };

export class QuorumRound {
  readonly #untried: QuorumLink[];
  readonly #call: QuorumCall;
  readonly #timing: RoundTiming;
  readonly #pending = new Set<Promise<Arrival>>();
  #result: RoundResult = { response: undefined, mayBeApplied: false, isFinal: false, failure: undefined };

  constructor(links: readonly QuorumLink[], call: QuorumCall, timing: RoundTiming) {
    this.#untried = [...links];
    this.#call = call;
    this.#timing = timing;
  }

  async run(): Promise<RoundResult> {
    for (;;) {
      this.#tryNext();
      if (this.#pending.size === 0) {
        return this.#result;
      }
      const arrival = await this.#nextArrival();
      if (arrival !== undefined) {
        this.#pending.delete(arrival.promise);
        this.#result = evaluateReply(arrival.reply, this.#result);
      }
      if (this.#result.isFinal) {
        return { ...this.#result, mayBeApplied: this.#result.mayBeApplied || this.#pending.size > 0 };
      }
    }
  }

  #tryNext(): void {
    const link = this.#untried.shift();
    if (link !== undefined) {
      const reply = link.call(this.#call, this.#timing.responseTimeoutMs);
      const promise: Promise<Arrival> = reply.then((received) => ({ promise, reply: received }));
      this.#pending.add(promise);
    }
  }

  /** Undefined when it is time to try the next endpoint as well. */
  async #nextArrival(): Promise<Arrival | undefined> {
    if (this.#untried.length === 0) {
      return await Promise.race(this.#pending);
    }
    return await firstWithin(this.#timing.hedgeMs, this.#pending);
  }
}

function evaluateReply(reply: QuorumReply, before: RoundResult): RoundResult {
  if (reply.tag === "notSent") {
    return before;
  }
  if (reply.tag === "lost") {
    return { ...before, mayBeApplied: true };
  }
  const { response } = reply;
  if (response.tag === "unknown") {
    const failure = new QuorumFailure(
      { code: "StoreUnavailable" },
      `the outcome of the quorum request is unknown: ${response.why}`,
    );
    return { ...before, mayBeApplied: true, failure };
  }
  if (response.tag === "notDone") {
    const failure = new QuorumFailure({ code: response.code }, `the quorum did not apply the request: ${response.why}`);
    return { ...before, isFinal: !REPLICA_SPECIFIC_CODES.has(response.code), failure };
  }
  return { ...before, response, isFinal: true };
}
