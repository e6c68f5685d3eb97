/** Sends this side's requests to its quorums; the protocol machine gets every answer as an event. */
import { type OverrideOrder } from "../core/assignment.ts";
import { type QuorumRecord, type QuorumRequest, type QuorumSeat } from "../core/quorum-record.ts";
import { type Performers, type SideEvent } from "../core/side-state.ts";
import { type RequestOutcome } from "../quorum/client/quorum-connection.ts";
import { type QuorumSeats } from "../quorum/client/quorum-seats.ts";
import { type Log } from "../../platform/telemetry/log.ts";

export type QuorumRequestsOptions = {
  readonly guest: string;
  readonly peerNode: string;
  readonly seats: Pick<QuorumSeats, "ask" | "read" | "move" | "force">;
  readonly log: Log;
  readonly post: (event: SideEvent) => void;
  /** What stands in the way, by component. */
  readonly problems: Map<string, string>;
};

type SentOverride = { readonly override: Omit<OverrideOrder, "term">; readonly onGranted: () => void };

export class QuorumRequests {
  readonly #options: QuorumRequestsOptions;
  /** Requests since the last one that was decided. */
  #attempts = 0;
  #undecidedWhy: string | undefined;
  /** An override whose answer was lost. A later record tells whether it was carried out. */
  #unanswered: SentOverride | undefined;

  constructor(options: QuorumRequestsOptions) {
    this.#options = options;
  }

  readonly performers: Pick<Performers, "readRecord"> = {
    readRecord: () => {
      void this.#readRecord();
    },
  };

  /** Why the last request was not decided. */
  get undecidedWhy(): string | undefined {
    return this.#undecidedWhy;
  }

  /** Returns how often the quorum was asked in vain since its last answer, and counts one more. */
  countAttempt(): number {
    this.#attempts += 1;
    return this.#attempts - 1;
  }

  async ask(request: QuorumRequest): Promise<void> {
    const outcome = await this.#options.seats.ask(request);
    const isDecided = outcome.tag === "granted" || outcome.tag === "refused";
    this.#attempts = isDecided ? 0 : this.#attempts;
    this.#undecidedWhy = isDecided ? undefined : sayUndecided(outcome);
    this.#lookForOverride(isDecided ? outcome.record : undefined);
    const plain = isDecided ? outcome : { tag: outcome.tag };
    this.#options.post({ tag: "quorumAnswered", requestId: request.requestId, outcome: plain });
  }

  async #readRecord(): Promise<void> {
    const { seats, guest, post } = this.#options;
    const reading = await seats.read(guest);
    if (reading.tag === "read") {
      this.#attempts = 0;
      this.#lookForOverride(reading.record);
      post({ tag: "recordRead", record: reading.record ?? null });
    } else {
      post({ tag: "recordUnread" });
    }
  }

  /** Puts the other quorum in force. The record is read in any case, so that the next request is made on its new version. */
  async move(to: QuorumSeat): Promise<void> {
    const { seats, guest, log, post } = this.#options;
    const trouble = await seats.move(guest, to);
    log[trouble === undefined ? "info" : "warn"]({ to }, trouble ?? `the ${to} quorum is in force`);
    const reading = await seats.read(guest);
    if (reading.tag === "read" && reading.record !== undefined) {
      this.#lookForOverride(reading.record);
      post({ tag: "recordRead", record: reading.record });
    }
  }

  /**
   * Records a person's override in the quorum. The machine then acts as on any record: the owner boots the guest, or
   * goes on from the state that it holds. `onGranted` is called before the machine hears of it, also if only a later
   * record shows that the quorum has recorded it.
   */
  async force({ term, ...override }: OverrideOrder, onGranted: () => void): Promise<void> {
    const { seats, guest, peerNode, log, post, problems } = this.#options;
    const outcome = await seats.force(guest, { tag: "force", peer: peerNode, term, override });
    if (outcome.tag === "granted") {
      this.#takeOverride({ override, onGranted }, outcome.record);
      post({ tag: "recordRead", record: outcome.record });
      return;
    }
    if (outcome.tag === "unknown") {
      this.#unanswered = { override, onGranted };
      problems.set("override", `it is not known yet whether the override was recorded: ${outcome.why}`);
      log.error({ override, outcome }, "the quorum has not answered the override");
      return;
    }
    const why = outcome.tag === "unreachable" ? outcome.failure.message : outcome.tag;
    problems.set("override", `the override was not recorded: ${why}`);
    log.error({ override, outcome }, "the override was not recorded");
  }

  #lookForOverride(record: QuorumRecord | undefined): void {
    const sent = this.#unanswered;
    if (sent === undefined || record?.override === undefined) {
      return;
    }
    // In a later term the other side may have run the guest, so the person's word about the disks is out of date.
    const isInForce = record.override.term === record.term && record.owner !== this.#options.peerNode;
    if (isInForce && record.override.at === sent.override.at) {
      this.#takeOverride(sent, record);
    }
  }

  #takeOverride({ override, onGranted }: SentOverride, record: QuorumRecord): void {
    this.#unanswered = undefined;
    onGranted();
    this.#options.problems.delete("override");
    this.#options.log.warn({ override, record }, "this side owns the guest now, because a person said so");
  }
}

function sayUndecided(outcome: Extract<RequestOutcome, { tag: "unreachable" | "unknown" }>): string {
  return outcome.tag === "unreachable" ? outcome.failure.message : outcome.why;
}
