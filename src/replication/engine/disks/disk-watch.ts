/** Latency monitor of this side's disks, which reports those that have become slow (disk-pace.ts). */
import { type DiskPace, freshDiskPace, observePace, type PaceSample, usualMsOf } from "./disk-pace.ts";
import { sayDiskFault } from "./disk-faults.ts";

export class DiskWatch {
  readonly #paces = new Map<string, DiskPace>();
  readonly #totals = new Map<string, PaceSample>();
  onChanged: (id: string, isSlow: boolean) => void = () => undefined;

  /** Records the requests that have ended since the last call for this disk. */
  note(id: string, sample: PaceSample): void {
    const before = this.#paces.get(id) ?? freshDiskPace;
    const now = observePace(before, sample);
    this.#paces.set(id, now);
    if (now.isSlow !== before.isSlow) {
      this.onChanged(id, now.isSlow);
    }
  }

  /** Records running totals of ended requests. A lower count than before means that the totals were reset. */
  noteTotals(id: string, totals: PaceSample): void {
    const before = this.#totals.get(id);
    this.#totals.set(id, totals);
    if (before !== undefined && totals.count >= before.count) {
      this.note(id, { count: totals.count - before.count, totalMs: totals.totalMs - before.totalMs });
    }
  }

  /** Discards all history and clears the slow state. */
  forget(): void {
    const slow = [...this.#paces].filter(([, { isSlow }]) => isSlow).map(([id]) => id);
    this.#paces.clear();
    this.#totals.clear();
    for (const id of slow) {
      this.onChanged(id, false);
    }
  }

  /** Returns a user-facing message for each slow disk. */
  listSlow(): readonly string[] {
    return [...this.#paces].filter(([, { isSlow }]) => isSlow).map(([id, pace]) => saySlow(id, pace));
  }
}

function saySlow(id: string, pace: DiskPace): string {
  const usual = pace.usualLog === undefined ? "" : `, usually ${sayMs(usualMsOf(pace))}`;
  const remedy = "check its volume and the volume's other users before it slows the VM down";
  return sayDiskFault(id, `a request takes ${sayMs(pace.meanMs)}${usual}: ${remedy}`);
}

const sayMs = (ms: number): string => `${ms < 10 ? ms.toFixed(1) : ms.toFixed(0)} ms`;
