/**
 * Catch-up phase: keeps the guest running until the target has read the first memory pass.
 *
 * QEMU counts data in socket buffers as sent. A zero page is nine bytes there and costs the target a page fault, so a
 * few megabytes of buffers can hold seconds of work, which would add to the pause.
 *
 * The first pass also takes CPU time from the guest. A cooldown follows, so that requests which the copy has delayed do
 * not wait for the pause as well.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { LinkMessage } from "../core/switch/link-messages.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import type { MemoryRelay } from "./relay.ts";

/** The relay empties the socket of the source's QEMU in this time. */
const REFILL_MS = 5;
const COOLDOWN_MS = 300;
/** A smaller round shows that QEMU has sent the pages dirtied during the cooldown. A busy guest has no such round. */
const SMALL_ROUND_BYTES = 128 * 1024;
const ROUNDS_MAX = 10;

export class CatchUp {
  /** When the first pass was over, by the monotonic clock. */
  startedAtMs = -Infinity;
  readonly #sendToTarget: (message: LinkMessage) => void;
  readonly #passedOnce: PromiseWithResolvers<void> = Promise.withResolvers();
  #drained: PromiseWithResolvers<void> | undefined;

  constructor(sendToTarget: (message: LinkMessage) => void) {
    this.#sendToTarget = sendToTarget;
  }

  /** For a QEMU with the capability switchover-ack. Never ends if the copy fails first. */
  async run(relay: MemoryRelay): Promise<void> {
    await this.#passedOnce.promise;
    this.startedAtMs = monotonicMs();
    let sentBytes = await this.#drain(relay, COOLDOWN_MS);
    for (let round = 0, roundBytes = Infinity; round < ROUNDS_MAX && roundBytes >= SMALL_ROUND_BYTES; round += 1) {
      await sleep(REFILL_MS);
      roundBytes = (await this.#drain(relay, 0)) - sentBytes;
      sentBytes += roundBytes;
    }
    relay.allowSwitch();
  }

  /** QEMU has begun a pass that is not its first. */
  onLaterPass(): void {
    this.#passedOnce.resolve();
  }

  /** The target has answered. */
  onDrained(): void {
    this.#drained?.resolve();
  }

  /** Sends nothing until `cooldownMs` after the target has read all. Resolves with the bytes that were sent so far. */
  #drain(relay: MemoryRelay, cooldownMs: number): Promise<number> {
    return relay.pauseDuring(async (bytes) => {
      this.#drained = Promise.withResolvers();
      this.#sendToTarget({ tag: "drain", bytes });
      await this.#drained.promise;
      await sleep(cooldownMs);
      return bytes;
    });
  }
}
