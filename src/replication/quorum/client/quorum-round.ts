/**
 * One hedged request to the quorum's endpoints: the next is tried as soon as the previous ones have failed or are slow.
 * It ends with the first definite response, or when all have failed.
 */
import { QuorumFailure, type QuorumLink, type QuorumReply } from "./quorum-link.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import type { NotDoneCode, QuorumAnswer, QuorumCall } from "./quorum-wire.ts";

type DefiniteAnswer = Exclude<QuorumAnswer, { readonly tag: "notDone" | "unknown" }>;

export type RoundEnd = {
  readonly answer: DefiniteAnswer | undefined;
  /** An endpoint has received the request, and its response is missing. */
  readonly mayBeDone: boolean;
  /** There is a response, or a rejection that every endpoint would repeat. */
  readonly isFinal: boolean;
  /** The failure that the last endpoint reported, if it reported one. */
  readonly failure: QuorumFailure | undefined;
};

export type RoundTiming = { readonly hedgeMs: number; readonly answerTimeoutMs: number };

/** Refusals after which another replica may succeed. */
const OF_ONE_REPLICA: ReadonlySet<NotDoneCode> = new Set<NotDoneCode>([
  "StoreUnavailable",
  "Stopping",
  "PeerVersionMismatch",
]);

type Arrival = { readonly promise: Promise<Arrival>; readonly reply: QuorumReply };

export class QuorumRound {
  readonly #unasked: QuorumLink[];
  readonly #call: QuorumCall;
  readonly #timing: RoundTiming;
  readonly #pending = new Set<Promise<Arrival>>();
  #end: RoundEnd = { answer: undefined, mayBeDone: false, isFinal: false, failure: undefined };

  constructor(links: readonly QuorumLink[], call: QuorumCall, timing: RoundTiming) {
    this.#unasked = [...links];
    this.#call = call;
    this.#timing = timing;
  }

  async run(): Promise<RoundEnd> {
    for (;;) {
      this.#askNext();
      if (this.#pending.size === 0) {
        return this.#end;
      }
      const arrival = await this.#nextArrival();
      if (arrival !== undefined) {
        this.#pending.delete(arrival.promise);
        this.#end = judge(arrival.reply, this.#end);
      }
      if (this.#end.isFinal) {
        return { ...this.#end, mayBeDone: this.#end.mayBeDone || this.#pending.size > 0 };
      }
    }
  }

  #askNext(): void {
    const link = this.#unasked.shift();
    if (link !== undefined) {
      const reply = link.call(this.#call, this.#timing.answerTimeoutMs);
      const promise: Promise<Arrival> = reply.then((came) => ({ promise, reply: came }));
      this.#pending.add(promise);
    }
  }

  /** Undefined when it is time to try the next endpoint as well. */
  async #nextArrival(): Promise<Arrival | undefined> {
    if (this.#unasked.length === 0) {
      return await Promise.race(this.#pending);
    }
    return await firstWithin(this.#timing.hedgeMs, this.#pending);
  }
}

function judge(reply: QuorumReply, before: RoundEnd): RoundEnd {
  if (reply.tag === "notSent") {
    return before;
  }
  if (reply.tag === "lost") {
    return { ...before, mayBeDone: true };
  }
  const { answer } = reply;
  if (answer.tag === "unknown") {
    const failure = new QuorumFailure(
      { code: "StoreUnavailable" },
      `the outcome of the quorum request is unknown: ${answer.why}`,
    );
    return { ...before, mayBeDone: true, failure };
  }
  if (answer.tag === "notDone") {
    const failure = new QuorumFailure({ code: answer.code }, `the quorum did not apply the request: ${answer.why}`);
    return { ...before, isFinal: !OF_ONE_REPLICA.has(answer.code), failure };
  }
  return { ...before, answer, isFinal: true };
}
