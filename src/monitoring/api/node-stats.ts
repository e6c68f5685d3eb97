/**
 * What an agent answers to `GET /figures?guests=A,B`: the figures of every layer below these guests, as JSON.
 *
 * Nearly all are totals that only grow, so that any two answers make a window. A figure that cannot be read is absent and never zero.
 * Times are in milliseconds. Fields that are not listed are ignored, because agent and operator are upgraded one after the other.
 */
import { z } from "zod";
import { parseInput } from "../../api/checked-input.ts";
import { counter, measure, struct, text } from "../../api/fields.ts";

/** How often something happened, and how long that took together. */
const total = struct({ count: counter(), ms: measure() });
/** Time on a processor, and time spent ready but without one. The second includes the wait for a used-up limit. */
const schedule = struct({ runMs: measure(), waitMs: measure() });

const sideFigures = struct({
  guest: text(63),
  /** Changes whenever the totals begin anew, with another QEMU or another engine. */
  instance: text(128),
  role: text(16),
  /** The engine's state within the role, such as protected or syncing. */
  state: text(64),
  /** All virtual processors together. `count` is that of their threads: 1 where emulation runs them all in one. */
  vcpus: schedule.extend({ count: counter() }).optional(),
  /** QEMU's main thread, which serves the guest's disks and network cards. */
  mainLoop: schedule.optional(),
  /** The engine's main thread. */
  engine: schedule.optional(),
  /** The limit of QEMU's control group: how long it was used up, and how many processors it allows. Without a limit, 0 and absent. */
  limit: struct({ throttledMs: measure(), cores: measure().optional() }).optional(),
  /** On a primary, the requests of the guest; on a standby, the engine's writes and flushes to its copy. */
  disks: z
    .array(total.extend({ id: text(253) }))
    .max(64)
    .optional(),
  /**
   * Counts once for each acknowledged checkpoint that had output: from the moment the shim held its first packet to the moment the
   * engine begins to let the packets out. So it includes the wait for the checkpoint to begin, the pause from then on, the phase
   * `acknowledge` (of which `ship` is a part), and every wait of either engine for a processor in that time. It does not include the
   * time before QEMU wrote the packet, the writes to the tap, or output that left because the standby was lost. Under a shim of an
   * older release it begins when the engine first saw the packet. It does not grow in HighAvailability.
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
    .array(struct({ name: text(63), carriesData: z.boolean(), rttMs: measure().optional() }))
    .max(8)
    .optional(),
  /** Faults of QEMU that the node served from its disks, and what the guest's balloon driver tells. */
  memory: struct({
    majorFaultsCount: counter(),
    availableBytes: counter().optional(),
    swappedInBytes: counter().optional(),
  }).optional(),
});

const nodeFigures = struct({
  node: text(63),
  /** The agent's monotonic clock. */
  atMs: measure(),
  coresCount: counter(),
  /** For how long some task of the node has waited for the resource (/proc/pressure). */
  pressure: struct({ cpuMs: measure(), ioMs: measure(), memoryMs: measure() }).optional(),
  /** The guests that run on the node, asked for or not. */
  runningCount: counter(),
  /** Whole copies that the node sends or receives now, and what its engines have sent for whole copies, of any guest. */
  resyncs: struct({ count: counter(), sentBytes: counter() }).optional(),
  /** A guest that was asked for and has no engine on this node is left out. */
  guests: z.array(sideFigures).max(1_024),
});

export type SideStats = z.output<typeof sideFigures>;
export type NodeStats = z.output<typeof nodeFigures>;

/** `subject` says where the answer comes from. Throws InputFailure with every mistake. */
export function parseNodeFigures(value: unknown, subject: string): NodeStats {
  return parseInput(nodeFigures, value, subject);
}
