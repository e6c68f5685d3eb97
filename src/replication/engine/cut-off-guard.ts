/**
 * Split-brain guard for a pair store without a witness, whose servers both grant requests while they are separated.
 *
 * A node that has lost its peer and all of the VM's uplinks is probably the one that is cut off, as in a reboot that stops the
 * network before the pods. Its replica does not ask to continue alone: it could serve no client, and the grant would conflict with
 * that of the healthy replica. To the state machine this is an unreachable quorum, which is always safe.
 *
 * Time is counted in ticks, so that a stall of this process does not make an old report of the store look confirmed.
 */
import type { PairStoreReport } from "../core/pair-store-report.ts";
import type { QuorumChange } from "../core/quorum-record.ts";
import type { Side } from "../core/side-state.ts";

/** A report can show Paired for 3 s after a cut: the store notices within 1 s, and is checked every 2 s. */
const PAIRED_TICKS = 4;
/** An uplink may return before the servers have reconnected and merged their records. */
const RECONNECT_TICKS = 10;
const EXCLUDING_CHANGES: ReadonlySet<QuorumChange["tag"]> = new Set(["takeOver", "runAlone", "replacePeer"]);

export class CutOffGuard {
  /** True while all of the VM's uplinks are down, and a failure of the peer cannot be the cause. */
  isCutOff = false;
  readonly #readStore: () => PairStoreReport | undefined;
  /** Retained while no server responds, because a request would wait for one. */
  #lacksWitness = false;
  /** For how long the store has been Paired while a request was pending. */
  #pairedTicks = 0;
  #reconnectTicks = 0;

  constructor(readStore: () => PairStoreReport | undefined) {
    this.#readStore = readStore;
  }

  /** Call this once a second. */
  tick({ ask }: Pick<Side, "ask">): void {
    const isPaired = this.#observeStore()?.standing === "Paired";
    this.#pairedTicks = isPaired && ask !== null ? this.#pairedTicks + 1 : 0;
    this.#reconnectTicks = Math.max(0, this.#reconnectTicks - 1);
  }

  /** Returns why the request must not be sent yet. Unless the record is InSync, only one replica can be granted anything. */
  findBlocker({ tag }: Pick<QuorumChange, "tag">, { node, record }: Pick<Side, "node" | "record">): string | undefined {
    this.#observeStore();
    if (!this.#lacksWitness || !EXCLUDING_CHANGES.has(tag) || record?.peerState !== "InSync") {
      return undefined;
    }
    if (this.isCutOff) {
      this.#reconnectTicks = RECONNECT_TICKS;
    }
    return this.#reconnectTicks > 0 && this.#pairedTicks < PAIRED_TICKS
      ? `${node} has lost the VM's uplinks and has no witness, so it does not continue alone: restore an uplink`
      : undefined;
  }

  #observeStore(): PairStoreReport | undefined {
    const report = this.#readStore();
    this.#lacksWitness = report === undefined ? this.#lacksWitness : report.witness.kind === "none";
    return report;
  }
}
