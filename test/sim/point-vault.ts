/**
 * Simulated vault for point-world.ts: a model of courier-session.ts, courier registration in vault-guest.ts, and point rules.
 */
import { assert } from "../../src/lib/assert.ts";
import { type Hello, formatSenderId } from "../../src/recovery/vault/guests/point-sink.ts";

/** Vault mutants, each with its expected violation message. */
export const vaultMutants = {
  keepsBlocksOfOtherSender: "is torn",
  listensToOlderTerm: "goes back to term",
  welcomesSupersededSource: "runs elsewhere",
} as const;

export class SimulatedVault {
  pointsCount = 0;
  /** The id of the newest point; empty without one. */
  newest = "";
  /** The newest point with all that has arrived since. */
  open: number[];
  isSuperseded = false;
  readonly #mutant: string | undefined;
  #committed: readonly number[];
  #sender = "";
  /** The term of the registered courier. As in the real vault, it is lost on restart. */
  #term = 0;
  /** The highest term of any courier accepted since that restart. */
  #highestTerm = 0;

  constructor(granulesCount: number, mutant: string | undefined) {
    this.#mutant = mutant;
    this.#committed = Array.from({ length: granulesCount }, () => 0);
    this.open = [...this.#committed];
  }

  /** After a welcome, the vault accepts no other courier. */
  acceptHello(hello: Hello): "welcome" | "Refused" | "Superseded" {
    if (this.isSuperseded && this.#mutant !== "welcomesSupersededSource") {
      return "Superseded";
    }
    if (hello.term < this.#term && this.#mutant !== "listensToOlderTerm") {
      return "Refused";
    }
    if (this.#sender !== formatSenderId(hello) && this.newest !== "" && this.#mutant !== "keepsBlocksOfOtherSender") {
      this.open = [...this.#committed];
    }
    this.#sender = formatSenderId(hello);
    this.#term = hello.term;
    this.#highestTerm = Math.max(this.#highestTerm, hello.term);
    return "welcome";
  }

  /** `diskAtCut` is the sender's disk at the cut. Returns the point's id. */
  commit(diskAtCut: string): string {
    this.pointsCount += 1;
    this.newest = `point ${this.pointsCount}`;
    this.#committed = [...this.open];
    assert(
      this.#committed.join() === diskAtCut,
      `${this.newest} is torn: it has ${this.#committed.join()}, the disk had ${diskAtCut}`,
    );
    assert(this.#term >= this.#highestTerm, `${this.newest} goes back to term ${this.#term} from ${this.#highestTerm}`);
    assert(!this.isSuperseded, `${this.newest} is of a guest that runs elsewhere`);
    return this.newest;
  }

  /** `survives` decides for each granule whether what arrived since the newest point has reached the disk. */
  losePower(survives: () => boolean): void {
    this.open = this.open.map((value, granule) => (survives() ? value : (this.#committed[granule] ?? 0)));
    this.#term = 0;
    this.#highestTerm = 0;
  }
}
