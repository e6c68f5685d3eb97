/**
 * Relays the messages about freezing a guest (replication/core/journal/freeze.ts) between the side that makes its recovery
 * points and the side that runs it, whose agent does the freezing.
 */
import { type FreezeUpdate, type FreezeRequest, type FreezeWord } from "../core/journal/freeze.ts";
import { type RecoverySource } from "./journal/recovery-source.ts";

export type FreezeRelayOptions = {
  /** True if the guest runs on this side. */
  readonly isPrimary: () => boolean;
  /** Sends a message to the other side; returns false if that side is absent or too old to understand it. */
  readonly tellPeer: (word: FreezeWord) => boolean;
  readonly tellAgent: (wish: FreezeRequest) => void;
  /** This side's source of recovery points. */
  readonly source: () => Pick<RecoverySource, "hearFreeze" | "epoch">;
};

const NOT_HERE = "the VM is in a failover or switchover";

export class FreezeRelay {
  readonly #options: FreezeRelayOptions;
  /** The requester of the current freeze, until it has been notified of the thaw. */
  #wantedBy: "source" | "peer" | undefined;

  constructor(options: FreezeRelayOptions) {
    this.#options = options;
  }

  /** Requests a freeze or thaw for this side's recovery points. Returns false if no side can perform it. */
  ask(wish: FreezeRequest): boolean {
    const { isPrimary, tellPeer } = this.#options;
    if (!isPrimary()) {
      return tellPeer({ tag: wish, epoch: 0 });
    }
    this.#tellAgent(wish, "source");
    return true;
  }

  /** Handles a request or a response from the other side. */
  hear(word: FreezeWord): void {
    const { isPrimary, tellPeer, source } = this.#options;
    if (word.tag === "frozen" || word.tag === "thawed") {
      source().hearFreeze(word);
    } else if (isPrimary()) {
      this.#tellAgent(word.tag, "peer");
    } else {
      tellPeer({ tag: "thawed", epoch: 0, why: NOT_HERE });
    }
  }

  /** The agent has frozen the guest, or thawed it. */
  takeNews(news: FreezeUpdate): void {
    const by = this.#wantedBy;
    const { source, tellPeer } = this.#options;
    const { epoch } = source(); // All earlier guest writes have been mirrored by now.
    if (news.tag === "thawed") {
      this.#wantedBy = undefined;
    }
    if (by === "source") {
      source().hearFreeze({ ...news, epoch });
    } else if (by === "peer" && !tellPeer({ ...news, epoch })) {
      this.whenPeerLost();
    }
  }

  /** Thaws a guest that was frozen for the other side, which can no longer ask for the thaw. */
  whenPeerLost(): void {
    if (this.#wantedBy === "peer") {
      this.#options.tellAgent("thaw");
    }
  }

  #tellAgent(wish: FreezeRequest, by: "source" | "peer"): void {
    if (wish === "freeze") {
      this.#wantedBy = by;
    }
    this.#options.tellAgent(wish);
  }
}
