/**
 * Node stats: an agent's JSON response to `GET /figures?guests=A,B`, which covers every layer below these guests.
 *
 * Nearly all values are monotonic totals, so any two responses define a window. A value that cannot be read is absent,
 * never zero. Times are in milliseconds. Unknown fields are ignored, because agent and operator are upgraded
 * separately.
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";
import { counter, measurement, struct, text } from "../../api/fields.ts";

/** Event count and total duration. */
const total = struct({ count: counter(), ms: measurement() });
/** CPU time and run queue wait. The wait includes throttled time. */
const schedule = struct({ runMs: measurement(), waitMs: measurement() });

const sideStats = struct({
  guest: text(63),
  /** Changes whenever the totals reset, with a new QEMU or engine. */
  instance: text(128),
  role: text(16),
  /** The engine's state within the role, such as protected or syncing. */
  state: text(64),
  /** Sum over all vCPUs. `count` is the number of their threads: 1 under single-threaded emulation. */
  vcpus: schedule.extend({ count: counter() }).optional(),
  /** QEMU's main thread, which serves the guest's disks and network cards. */
  mainLoop: schedule.optional(),
  /** The engine's main thread. */
  engine: schedule.optional(),
  /** Throttled time and CPU limit of QEMU's cgroup. Without a limit they are 0 and absent. */
  limit: struct({ throttledMs: measurement(), cores: measurement().optional() }).optional(),
  /** On a primary, the requests of the guest; on a standby, the engine's writes and flushes to its copy. */
  disks: z
    .array(total.extend({ id: text(253) }))
    .max(64)
    .optional(),
  /**
   * Output buffering delay. Counts once for each acknowledged checkpoint that had output: from when the shim buffered
   * its first packet until the engine starts to release the packets. It includes the wait for the checkpoint to start,
   * the pause, the phase `acknowledge` (which contains `ship`), and any CPU wait of either engine in that time. It
   * excludes the time before QEMU wrote the packet, the writes to the tap, and output released because the standby was
   * lost. It does not grow in HighAvailability.
   */
  hold: total.optional(),
  /** Packets that the guest has sent. */
  packetsCount: counter().optional(),
  /** Checkpoints; `phases` are those of CheckpointPhase in replication/core/assignment.ts. */
  checkpoints: struct({
    count: counter(),
    dirtyPagesCount: counter(),
    sentBytes: counter(),
    phases: z.record(text(32), total),
  }).optional(),
  /** The links to the other side, with the median of the last five round trips between the two agents, a second apart. */
  links: z
    .array(struct({ name: text(63), carriesData: z.boolean(), rttMs: measurement().optional() }))
    .max(8)
    .optional(),
  /** QEMU's major page faults, and the stats from the guest's balloon driver. */
  memory: struct({
    majorFaultsCount: counter(),
    availableBytes: counter().optional(),
    swappedInBytes: counter().optional(),
  }).optional(),
});

const nodeStats = struct({
  node: text(63),
  /** The agent's monotonic clock. */
  atMs: measurement(),
  coresCount: counter(),
  /** Total time that some task of the node has stalled on the resource (/proc/pressure). */
  pressure: struct({ cpuMs: measurement(), ioMs: measurement(), memoryMs: measurement() }).optional(),
  /** Number of guests running on the node, requested or not. */
  runningCount: counter(),
  /** Full copies that the node is sending or receiving, and the total bytes sent for full copies of any guest. */
  resyncs: struct({ count: counter(), sentBytes: counter() }).optional(),
  /** A requested guest without an engine on this node is omitted. */
  guests: z.array(sideStats).max(1_024),
});

export type SideStats = z.output<typeof sideStats>;
export type NodeStats = z.output<typeof nodeStats>;

/** `subject` names the source of the response. Throws an InputFailure that lists all errors. */
export function parseNodeStats(value: unknown, subject: string): NodeStats {
  return parseInput(nodeStats, value, subject);
}
