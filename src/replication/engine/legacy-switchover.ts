/**
 * Switchover with a peer of an earlier release, which would move the VM to disks that are not synced. Each role delays the message
 * that lets the switchover proceed. If the sync fails or is too slow, the primary times out and the VM stays there.
 *
 * - An older standby does not sync for loadState, but it does for probeStandby. So a primary sends that first.
 * - An older primary sends no loadState, and hands over when its final epoch is acknowledged. So a standby syncs before it does that.
 */
import type { Message } from "../core/messages.ts";
import { DURABLE_LOAD_REVISION, LOAD_REVISION, STANDBY_PROBE_REVISION } from "../core/revision.ts";
import type { Side } from "../core/side-state.ts";
import { sessionOf } from "./guest/side-predicates.ts";

export type LegacySwitchoverOptions = {
  readonly side: () => Side;
  readonly revisionOf: (link: string) => number | undefined;
  readonly send: (link: string, message: Message) => void;
  /** Resolves with true when this standby's disks are durable. */
  readonly makeDurable: () => Promise<boolean>;
};

type MessageOf<Tag extends Message["tag"]> = Extract<Message, { readonly tag: Tag }>;

export class LegacySwitchover {
  readonly #options: LegacySwitchoverOptions;
  #delayedLoad: MessageOf<"loadState"> | undefined;

  constructor(options: LegacySwitchoverOptions) {
    this.#options = options;
  }

  /** Call with each message of the state machine. */
  send(link: string, message: Message): void {
    const { side, revisionOf, send } = this.#options;
    const [{ state }, revision = Infinity] = [side(), revisionOf(link)];
    if (message.tag === "loadState" && revision >= STANDBY_PROBE_REVISION && revision < DURABLE_LOAD_REVISION) {
      this.#delayedLoad = message;
      send(link, { tag: "probeStandby", session: message.session });
    } else if (message.tag === "ack" && revision < LOAD_REVISION && state.tag === "holding" && state.expectsGuest) {
      // The state machine commits an epoch only after it has acknowledged it.
      queueMicrotask(() => void this.#acknowledge(link, message));
    } else {
      send(link, message);
    }
  }

  /** Call with each message of the peer. */
  receive(link: string, message: Message): void {
    const load = this.#delayedLoad;
    if (message.tag === "standbyReady" && message.session === load?.session) {
      this.#delayedLoad = undefined;
      this.#sendInSession(link, load);
    }
  }

  async #acknowledge(link: string, ack: MessageOf<"ack">): Promise<void> {
    if (await this.#options.makeDurable()) {
      this.#sendInSession(link, ack);
    }
  }

  #sendInSession(link: string, message: MessageOf<"ack" | "loadState">): void {
    if (sessionOf(this.#options.side()) === message.session) {
      this.#options.send(link, message);
    }
  }
}
