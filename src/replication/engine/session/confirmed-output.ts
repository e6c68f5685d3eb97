/**
 * Output commit in HighAvailability. Writes in the shim's ring complete without the standby, and the gate buffers every packet that
 * follows an unconfirmed one. This releases such a packet once the standby has acknowledged all that had completed before it, and
 * only while the output lease lasts.
 */
import type { OutputGate } from "../../../platform/memory/output-gate.ts";
import type { RingReader } from "../disks/ring-reader.ts";

type Gate = Pick<OutputGate, "awaitWrites" | "onOutput" | "position" | "heldPackets" | "hasLease" | "releaseThrough">;

/** The packets before `output` wait for the records before `writes`. */
type Mark = { output: number; readonly writes: number };

export class ConfirmedOutput {
  readonly #gate: Gate;
  readonly #reader: RingReader;
  readonly #marks: Mark[] = [];
  #markedOutput = -1;
  #releasableOutput: number | undefined;
  #hasEnded = false;

  constructor(gate: Gate, reader: RingReader) {
    this.#gate = gate;
    this.#reader = reader;
    reader.onConfirmed = this.#update;
    gate.awaitWrites(this.#update);
    // Packets that arrive during a flush are released together with later ones, so their clients' next commits share a flush too.
    gate.onOutput(() => (reader.isFlushInFlight ? undefined : this.#update()));
    this.#update();
  }

  /** Leaves the buffered packets to the caller, who holds or opens the gate. */
  end(): void {
    this.#hasEnded = true;
    this.#gate.awaitWrites(undefined);
  }

  readonly #update = (): void => {
    if (this.#hasEnded) {
      return;
    }
    // In this order: whatever a packet reveals had completed before it was sent.
    const output = this.#gate.position();
    const writes = this.#reader.ring.completedHead;
    const isNew = output > this.#markedOutput && this.#gate.heldPackets > 0;
    this.#markedOutput = output;
    if (isNew) {
      this.#mark({ output, writes });
    }
    for (let [first] = this.#marks; first && this.#reader.isConfirmed(first.writes); [first] = this.#marks) {
      this.#releasableOutput = first.output;
      this.#marks.shift();
    }
    if (this.#releasableOutput !== undefined && this.#gate.hasLease) {
      this.#gate.releaseThrough(this.#releasableOutput);
      this.#releasableOutput = undefined;
    }
    if (this.#marks.length > 0 && !this.#reader.isFlushing) {
      this.#reader.drain();
    }
  };

  #mark(mark: Mark): void {
    const last = this.#marks.at(-1);
    if (last?.writes === mark.writes) {
      last.output = mark.output;
    } else {
      this.#marks.push(mark);
    }
  }
}
