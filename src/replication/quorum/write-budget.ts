/** Limits the bytes that each node may store. etcd keeps every version until it compacts, and stops all failovers when it is full. */

/** About 20,000 ordinary changes at once, and 150 a second after that. */
const BURST_BYTES = 4 * 1024 * 1024;
const BYTES_PER_MS = 32;

export class WriteBudget {
  readonly #nodes = new Map<string, { readonly bytes: number; readonly atMs: number }>();

  /** False if the node has to wait. */
  take(node: string, bytes: number, nowMs: number): boolean {
    const before = this.#nodes.get(node) ?? { bytes: BURST_BYTES, atMs: nowMs };
    const available = Math.min(BURST_BYTES, before.bytes + (nowMs - before.atMs) * BYTES_PER_MS);
    if (available < bytes) {
      return false;
    }
    this.#nodes.set(node, { bytes: available - bytes, atMs: nowMs });
    return true;
  }
}
