/**
 * Freeze relay: forwards file system freeze messages (replication/core/journal/freeze.ts) between the side that creates
 * a guest's recovery points and the side that runs it, whose agent performs the freeze.
 */
import type { FreezeUpdate, FreezeRequest, FreezeMessage } from "../core/journal/freeze.ts";
import type { RecoverySource } from "./journal/recovery-source.ts";

export type FreezeRelayOptions = {
  /** True if the guest runs on this side. */
  readonly isPrimary: () => boolean;
  /** Sends a message to the other side; returns false if that side is absent or too old to understand it. */
  readonly sendToPeer: (message: FreezeMessage) => boolean;
  readonly sendToAgent: (request: FreezeRequest) => void;
  /** This side's source of recovery points. */
  readonly source: () => Pick<RecoverySource, "onFreezeUpdate" | "epoch">;
};

const ROLE_CHANGE_MESSAGE = "the VM is in a failover or switchover";

export class FreezeRelay {
  readonly #options: FreezeRelayOptions;
  /** The requester of the current freeze, until it has been notified of the thaw. */
  #requestedBy: "source" | "peer" | undefined;

  constructor(options: FreezeRelayOptions) {
    this.#options = options;
  }

  /** Requests a freeze or thaw for this side's recovery points. Returns false if no side can perform it. */
  requestFreeze(request: FreezeRequest): boolean {
    const { isPrimary, sendToPeer } = this.#options;
    if (!isPrimary()) {
      return sendToPeer({ tag: request, epoch: 0 });
    }
    this.#sendToAgent(request, "source");
    return true;
  }

  /** Handles a request or a response from the other side. */
  receive(message: FreezeMessage): void {
    const { isPrimary, sendToPeer, source } = this.#options;
    if (message.tag === "frozen" || message.tag === "thawed") {
      source().onFreezeUpdate(message);
    } else if (isPrimary()) {
      this.#sendToAgent(message.tag, "peer");
    } else {
      sendToPeer({ tag: "thawed", epoch: 0, why: ROLE_CHANGE_MESSAGE });
    }
  }

  /** Forwards the agent's report of a freeze or thaw to the requester. */
  onAgentUpdate(update: FreezeUpdate): void {
    const requester = this.#requestedBy;
    const { source, sendToPeer } = this.#options;
    const { epoch } = source(); // All earlier guest writes have been mirrored by now.
    if (update.tag === "thawed") {
      this.#requestedBy = undefined;
    }
    if (requester === "source") {
      source().onFreezeUpdate({ ...update, epoch });
    } else if (requester === "peer" && !sendToPeer({ ...update, epoch })) {
      this.onPeerLost();
    }
  }

  /** Thaws a guest that was frozen for the other side, which can no longer request the thaw. */
  onPeerLost(): void {
    if (this.#requestedBy === "peer") {
      this.#options.sendToAgent("thaw");
    }
  }

  #sendToAgent(request: FreezeRequest, requester: "source" | "peer"): void {
    if (request === "freeze") {
      this.#requestedBy = requester;
    }
    this.#options.sendToAgent(request);
  }
}
