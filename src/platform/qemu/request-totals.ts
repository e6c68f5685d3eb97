/** Per-disk I/O counters since QEMU started: completed requests and their total latency. */
import type { QmpClient } from "./qmp-client.ts";

export type RequestTotals = {
  /** The name of the disk's -drive, or empty if it has none. */
  readonly device: string;
  readonly node: string | undefined;
  readonly count: number;
  readonly totalMs: number;
  /** The requests that `totalMs` covers: reads, writes and flushes. */
  readonly timedCount: number;
  /** All completed requests, including flushes and discards. */
  readonly completedCount: number;
};

/**
 * Counts reads and writes. Their time includes that of flushes, which cost next to nothing on some disks and dominate
 * on others. A write to a mirrored disk has ended only when it has reached the mirror's target as well.
 */
export async function readRequestTotals(qmp: QmpClient): Promise<readonly RequestTotals[]> {
  const all = await qmp.execute("query-blockstats", {});
  return all.map(({ device = "", "node-name": node, stats }) => ({
    device,
    node,
    count: stats.rd_operations + stats.wr_operations,
    totalMs: (stats.rd_total_time_ns + stats.wr_total_time_ns + stats.flush_total_time_ns) / 1e6,
    timedCount: stats.rd_operations + stats.wr_operations + stats.flush_operations,
    completedCount: stats.rd_operations + stats.wr_operations + stats.flush_operations + stats.unmap_operations,
  }));
}
