/**
 * Keeps the guest running until the target has read the first pass over its memory.
 *
 * QEMU takes for sent what is still in the buffers of the sockets. An empty page is nine bytes there, and costs the target a page
 * fault, so a few megabytes of buffers can hold seconds of its work. That time would be part of the pause.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type LinkMessage } from "../protocol/migration/link-messages.ts";
import { type MemoryRelay } from "./relay.ts";

/** The relay empties the socket of the source's QEMU in this time. */
const REFILL_MS = 5;

export class CatchUp {
  readonly #tellTarget: (message: LinkMessage) => void;
  readonly #passedOnce: PromiseWithResolvers<void> = Promise.withResolvers();
  #drained: PromiseWithResolvers<void> | undefined;

  constructor(tellTarget: (message: LinkMessage) => void) {
    this.#tellTarget = tellTarget;
  }

  /** For a QEMU with the capability switchover-ack. Never ends if the copy fails first. */
  async run(relay: MemoryRelay): Promise<void> {
    await this.#passedOnce.promise;
    await this.#drain(relay);
    // The end of the first pass may have waited in QEMU's own socket meanwhile.
    await sleep(REFILL_MS);
    await this.#drain(relay);
    relay.allowSwitch();
  }

  /** QEMU has begun a pass that is not its first. */
  takeLaterPass(): void {
    this.#passedOnce.resolve();
  }

  /** The target has answered. */
  takeDrained(): void {
    this.#drained?.resolve();
  }

  #drain(relay: MemoryRelay): Promise<void> {
    return relay.hold((bytes) => {
      this.#drained = Promise.withResolvers();
      this.#tellTarget({ tag: "drain", bytes });
      return this.#drained.promise;
    });
  }
}
