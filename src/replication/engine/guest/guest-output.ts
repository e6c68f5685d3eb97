/** Output control: applies the state machine's effects to the gate for the guest's outgoing packets. */
import type { EffectHandlers } from "../../core/side-state.ts";
import type { OutputMode } from "../../core/assignment.ts";

/** The required subset of OutputGate (platform/memory/output-gate.ts). */
export type Gate = {
  readonly mode: OutputMode;
  setMode(mode: OutputMode): void;
  openAndRelease(): void;
  permitUntil(untilMs: number): void;
  discard(): void;
};

export class GuestOutput {
  readonly #gate: () => Gate | undefined;
  readonly #leaseMs: () => number;
  /** The peer is known to have been alive after this time. */
  #peerAliveAtMs = -Infinity;
  /** The longest lease that the peer has granted from that time. */
  #grantedMs = 0;

  /** `gate` returns the current guest's gate, and `leaseMs` the length that an output lease may have now. */
  constructor(gate: () => Gate | undefined, leaseMs: () => number) {
    this.#gate = gate;
    this.#leaseMs = leaseMs;
  }

  readonly performers: Pick<EffectHandlers, "openOutput" | "holdOutput" | "leaseOutput" | "discardOutput"> = {
    openOutput: () => this.#gate()?.openAndRelease(),
    holdOutput: () => this.hold(),
    leaseOutput: () => this.#gate()?.permitUntil(this.#leasedUntilMs),
    discardOutput: () => {
      const gate = this.#gate();
      gate?.setMode("closed");
      gate?.discard();
    },
  };

  hold(): void {
    const gate = this.#gate();
    if (gate !== undefined && gate.mode !== "closed") {
      gate.setMode("held");
    }
  }

  /** Renews the output lease after the peer has echoed the heartbeat that was sent at `sentAtMs`. */
  renewLease(sentAtMs: number, grantedMs: number): void {
    if (sentAtMs >= this.#peerAliveAtMs) {
      this.#peerAliveAtMs = sentAtMs;
      this.#grantedMs = grantedMs;
    }
    const gate = this.#gate();
    if (gate?.mode === "leased") {
      gate.permitUntil(this.#leasedUntilMs);
    }
  }

  get #leasedUntilMs(): number {
    return this.#peerAliveAtMs + Math.min(this.#leaseMs(), this.#grantedMs);
  }
}
