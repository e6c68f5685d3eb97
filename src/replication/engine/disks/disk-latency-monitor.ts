/** Latency monitor of this side's disks, which reports those that have become slow (disk-latency.ts). */
import {
  type DiskLatency,
  initialDiskLatency,
  observeDiskLatency,
  type DiskLatencySample,
  baselineMsOf,
} from "./disk-latency.ts";
import { formatDiskFault } from "./disk-faults.ts";

export class DiskLatencyMonitor {
  readonly #latencies = new Map<string, DiskLatency>();
  readonly #totals = new Map<string, DiskLatencySample>();
  onChanged: (id: string, isSlow: boolean) => void = () => undefined;

  /** Records the requests that have completed since the last call for this disk. */
  record(id: string, sample: DiskLatencySample): void {
    const previous = this.#latencies.get(id) ?? initialDiskLatency;
    const current = observeDiskLatency(previous, sample);
    this.#latencies.set(id, current);
    if (current.isSlow !== previous.isSlow) {
      this.onChanged(id, current.isSlow);
    }
  }

  /** Records running totals of completed requests. A lower count than before means that the totals were reset. */
  recordTotals(id: string, totals: DiskLatencySample): void {
    const previous = this.#totals.get(id);
    this.#totals.set(id, totals);
    if (previous !== undefined && totals.count >= previous.count) {
      this.record(id, { count: totals.count - previous.count, totalMs: totals.totalMs - previous.totalMs });
    }
  }

  /** Discards all history and clears the slow state. */
  reset(): void {
    const slow = [...this.#latencies].filter(([, { isSlow }]) => isSlow).map(([id]) => id);
    this.#latencies.clear();
    this.#totals.clear();
    for (const id of slow) {
      this.onChanged(id, false);
    }
  }

  /** Returns a user-facing message for each slow disk. */
  listSlow(): readonly string[] {
    return [...this.#latencies].filter(([, { isSlow }]) => isSlow).map(([id, latency]) => formatSlow(id, latency));
  }
}

function formatSlow(id: string, latency: DiskLatency): string {
  const baseline = latency.baselineLog === undefined ? "" : `, usually ${formatMs(baselineMsOf(latency))}`;
  const remedy = "check its volume and the volume's other users before it slows the VM down";
  return formatDiskFault(id, `a request takes ${formatMs(latency.meanMs)}${baseline}: ${remedy}`);
}

const formatMs = (ms: number): string => `${ms < 10 ? ms.toFixed(1) : ms.toFixed(0)} ms`;
