/**
 * Checks, on a standby, that a failover would work. The engine writes memory and disks without QEMU's help, so replication alone
 * never notices a QEMU that hangs, nor stalled storage while there is nothing to write.
 */
import type { Message } from "../../core/messages.ts";
import type { Side } from "../../core/side-state.ts";
import type { AttachedGuest } from "./attached-guest.ts";
import { linkOf, sessionOf } from "./side-predicates.ts";

export type StandbyHealthOptions = {
  readonly attached: Pick<AttachedGuest, "guest" | "isWaiting" | "standbyDisks" | "pingQemu">;
  readonly side: () => Side;
  /** Sends on the link of the current session, if there is one. */
  readonly send: (message: Message) => void;
  readonly onQemuHangs: (why: string) => void;
};

/** Counted in ticks and not by the clock, so that a pause of the whole host does not count. */
const SILENT_TICKS_MAX = 3;

export class StandbyHealth {
  readonly #options: StandbyHealthOptions;
  #ping: { readonly guest: unknown; ticks: number } | undefined;
  #acknowledgementGate: Promise<boolean> | undefined;
  #isProbing = false;

  constructor(options: StandbyHealthOptions) {
    this.#options = options;
  }

  /** Call once a second. */
  tick(): void {
    const { attached, side } = this.#options;
    if (!attached.isWaiting) {
      return;
    }
    if (this.#ping === undefined || this.#ping.guest !== attached.guest) {
      this.#ping = { guest: attached.guest, ticks: 0 };
      void attached.pingQemu().then(() => {
        this.#ping = undefined;
      });
      return;
    }
    this.#ping.ticks += 1;
    if (this.#ping.ticks >= SILENT_TICKS_MAX && isReplaceable(side())) {
      this.#replaceQemu();
    }
  }

  /** Call with each message of the peer. */
  receive(message: Message): void {
    if (message.tag === "syncBegin" || message.tag === "expectGuest") {
      const gate = this.#options.attached.pingQemu();
      this.#acknowledgementGate = gate;
      void gate.then((hasResponded) => {
        if (hasResponded && this.#acknowledgementGate === gate) {
          this.#acknowledgementGate = undefined;
        }
      });
    } else if (message.tag === "probeStandby" && this.#isHolding(message.session) && !this.#isProbing) {
      void this.#probe(message.session);
    }
  }

  /**
   * An acknowledgement makes a new session protected, and completes a switchover. So it waits until QEMU has responded since
   * either began; without it the primary keeps the VM.
   */
  acknowledge(send: () => void): void {
    if (this.#acknowledgementGate === undefined) {
      send();
    } else {
      void this.#acknowledgementGate.then((hasResponded) => {
        if (hasResponded) {
          send();
        }
      });
    }
  }

  #replaceQemu(): void {
    const { side, send, onQemuHangs } = this.#options;
    const reason = "its QEMU does not respond, and is replaced";
    const session = sessionOf(side());
    if (session !== undefined) {
      send({ tag: "stale", session, reason });
    }
    onQemuHangs(reason);
  }

  async #probe(session: string): Promise<void> {
    const { attached, send } = this.#options;
    this.#isProbing = true;
    // A disk that fails ends the session by itself.
    const results = await Promise.allSettled(attached.standbyDisks.map((disk) => disk.probe()));
    const isReady = results.every(({ status }) => status === "fulfilled") && (await attached.pingQemu());
    this.#isProbing = false;
    if (isReady && this.#isHolding(session)) {
      send({ tag: "standbyReady", session });
    }
  }

  #isHolding(session: string): boolean {
    const { state } = this.#options.side();
    return state.tag === "holding" && state.session === session;
  }
}

/** Without a primary, or in a switchover, this QEMU may hold the only copy of the VM's memory. */
function isReplaceable(side: Side): boolean {
  const { state } = side;
  return state.tag === "holding"
    ? linkOf(side) !== null && !state.expectsGuest
    : state.tag === "waiting" || state.tag === "receiving";
}
