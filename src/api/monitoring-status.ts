/** `status.monitoring` of a ProtectedVM: how its services answer, why they are slow, and what the guest has used day by day. */
import { type z } from "zod";
import {
  counter,
  listByKey,
  measure,
  objectName,
  oneOf,
  sequence,
  setOf,
  shortName,
  struct,
  text,
  time,
} from "./fields.ts";
import { DEPENDENCIES_MAX, PROBES_MAX } from "./monitoring.ts";

/** Where a request can lose time, from the client downwards. docs/guides/monitoring/probes.md explains each. */
export const LAYERS = [
  /** The network between the clients and the guest's node. */
  "ClientLink",
  /** Something that the guest asks in order to answer. */
  "Dependency",
  /** The guest's own work keeps its processors busy. */
  "GuestLoad",
  /** Checkpoints are long because the guest changes much memory. */
  "GuestMemory",
  /** The guest has used up its own limit of processor time. */
  "ProcessorLimit",
  /** Other work has the processors of the guest's node. */
  "NodeProcessor",
  /** Checkpoints are long because the engine waits for a processor. */
  "Engine",
  /** A volume on the node that runs the guest. */
  "Disk",
  /** A volume of the standby. */
  "StandbyDisk",
  /** The link that carries checkpoints. */
  "ReplicationLink",
  /** A whole copy to a standby, of this guest or of a neighbour. */
  "Resync",
] as const;
export type Layer = (typeof LAYERS)[number];

/** Days of usage that are kept: more than two month-ends. */
export const USAGE_DAYS_MAX = 64;

const serviceState = oneOf(["Met", "Slow", "Failing", "Unknown"]);

const probeStatus = struct({
  name: shortName().describe("The name of the probe."),
  state: serviceState.describe(
    "Met: it answers in time. Slow: too late. Failing: wrongly or not at all. Unknown: not measured.",
  ),
  latencyMs: measure().optional().describe("The mean time of the last requests, in milliseconds."),
  healthyMs: measure().optional().describe("The same in the last healthy window; absent if there was none."),
  withinPercent: measure()
    .max(100)
    .optional()
    .describe("How many of the recent requests met the objective, in percent."),
  roundTripsCount: counter()
    .optional()
    .describe("The round trips of one request. In FaultTolerant each of them waits for a checkpoint."),
  trouble: text(512).optional().describe("Why the probe fails or is not measured, with the remedy."),
});

const share = struct({
  layer: oneOf(LAYERS).describe("Where the time is lost."),
  ms: measure().describe("The layer's part of the extra time, in milliseconds."),
  subject: text(512).optional().describe("Which one it is, such as: volume orders-data on node-a."),
});

const slowdown = struct({
  probe: shortName().describe("The probe that is slowed down most."),
  since: time().describe("When the slowdown began."),
  until: time().optional().describe("When it ended; absent while it lasts."),
  latencyMs: measure().describe("The mean time of a request, in milliseconds."),
  healthyMs: measure()
    .optional()
    .describe(
      "The same in the last healthy window. Absent if there was none: then shares are parts of the whole time.",
    ),
  causes: sequence(oneOf(LAYERS), { max: 2 }).describe("The layer that explains it, or two together; empty: unknown."),
  shares: listByKey(share, "layer", { max: LAYERS.length }).describe(
    "What each layer explains, the largest part first.",
  ),
  unexplainedMs: measure().describe("What no layer explains, in milliseconds."),
  unmeasured: setOf(oneOf(LAYERS), { max: LAYERS.length }).optional().describe("Layers whose figures are missing."),
  says: text(1_024).describe("The finding in sentences."),
  changes: sequence(text(256), { max: 4 })
    .optional()
    .describe("What changed within a minute of the onset. These are facts, not causes."),
  remedy: struct({
    says: text(512).describe("What helps, or why the obvious does not."),
    command: text(512).optional().describe("The command that does it."),
  })
    .optional()
    .describe("What to do."),
});

const dependencyStatus = struct({
  kind: oneOf(["ProtectedVM", "Service"]).describe("What sort of object it is."),
  name: objectName().describe("Its name."),
  state: serviceState.describe("How it answers."),
  latencyMs: measure().optional().describe("The mean time of its last requests, in milliseconds."),
  trouble: text(512).optional().describe("Why it fails or is not measured, with the remedy."),
});

const usageDay = struct({
  day: text(10).describe("The day in UTC, such as 2026-01-31."),
  minutesCount: counter().describe("For how many minutes of the day the guest was measured."),
  vcpusCount: counter().describe("The guest's virtual processors."),
  limitCores: measure()
    .optional()
    .describe("How many processors the guest's own limit allows; absent without a limit."),
  busiestHourVcpus: measure().describe(
    "How many virtual processors the guest wanted in its busiest hour, 99th percentile.",
  ),
  busySeconds: counter().describe("How long its virtual processors ran, together."),
  throttledSeconds: counter().describe("How long the guest waited because its own limit was used up."),
  slowdowns: listByKey(
    struct({ layer: oneOf(LAYERS).describe("The cause."), count: counter().describe("How many slowdowns it caused.") }),
    "layer",
    { max: LAYERS.length },
  )
    .optional()
    .describe("The slowdowns of the day by their causes."),
  heldOverObjectiveMinutes: counter()
    .optional()
    .describe("For how many minutes an objective was missed that would have been met had no output been held."),
});

export const monitoringStatus = struct({
  at: time().describe("When these figures were taken."),
  target: struct({
    network: text(253).describe("The guest's network, by its name in the VirtualMachine."),
    address: text(45).describe("The last known address of the guest in that network."),
  })
    .optional()
    .describe("Where the probes go; absent while no address is known."),
  probes: listByKey(probeStatus, "name", { max: PROBES_MAX }).describe("How each probe is answered."),
  slowdown: slowdown.optional().describe("The slowdown that lasts, or else the last one; absent if there was none."),
  dependencies: sequence(dependencyStatus, { max: DEPENDENCIES_MAX }).optional().describe("What dependsOn names."),
  usage: listByKey(usageDay, "day", { max: USAGE_DAYS_MAX })
    .optional()
    .describe("What the guest has used, the latest day first; kubectl twinrun advise reads it."),
}).describe("What the probes of spec.monitoring found, written every ten seconds at most; absent without probes.");

export type MonitoringStatus = z.output<typeof monitoringStatus>;
export type ProbeStatus = z.output<typeof probeStatus>;
export type Slowdown = z.output<typeof slowdown>;
export type DependencyStatus = z.output<typeof dependencyStatus>;
export type UsageDay = z.output<typeof usageDay>;
