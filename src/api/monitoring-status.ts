/** `status.monitoring` of a ProtectedVM: probe results, causes of slowdowns, and daily resource usage. */
import type { z } from "zod";
import {
  counter,
  listByKey,
  measurement,
  objectName,
  oneOf,
  atomicList,
  setOf,
  shortName,
  struct,
  text,
  time,
} from "./fields.ts";
import { DEPENDENCIES_MAX, PROBES_MAX } from "./monitoring.ts";

/** Sources of latency, from the client downwards. docs/guides/monitoring/probes.md explains each. */
export const LAYERS = [
  /** The network between the clients and the guest's node. */
  "ClientLink",
  /** A service that the guest depends on. */
  "Dependency",
  /** The guest's own work keeps its vCPUs busy. */
  "GuestLoad",
  /** Checkpoints are long because the guest changes much memory. */
  "GuestMemory",
  /** The guest is throttled by its CPU limit. */
  "ProcessorLimit",
  /** Other workloads occupy the node's CPUs. */
  "NodeProcessor",
  /** Checkpoints are long because the engine waits for a CPU. */
  "Engine",
  /** A volume on the node that runs the guest. */
  "Disk",
  /** A volume of the standby. */
  "StandbyDisk",
  /** The link that carries checkpoints. */
  "ReplicationLink",
  /** A full copy to a standby, of this guest or of a neighbour. */
  "Resync",
] as const;
export type Layer = (typeof LAYERS)[number];

/** Days of usage that are kept: more than two month-ends. */
export const USAGE_DAYS_MAX = 64;

const serviceState = oneOf(["Met", "Slow", "Failing", "Unknown"]);

const probeStatus = struct({
  name: shortName().describe("The name of the probe."),
  state: serviceState.describe(
    "Met: responds in time. Slow: responds too late. Failing: responds incorrectly or not at all. Unknown: not measured.",
  ),
  latencyMs: measurement().optional().describe("The mean time of the last requests, in milliseconds."),
  healthyMs: measurement().optional().describe("The same in the last healthy window; absent if there was none."),
  withinPercent: measurement().max(100).optional().describe("The percentage of recent requests that met the SLO."),
  roundTripsCount: counter()
    .optional()
    .describe("The round trips of one request. In FaultTolerant each of them waits for a checkpoint."),
  trouble: text(512).optional().describe("Why the probe fails or is not measured, with the fix."),
  certificateExpiresAt: time().optional().describe("When the service's TLS certificate expires."),
  warning: text(512).optional().describe("Why clients may fail although the probe succeeds, with the fix."),
});

const share = struct({
  layer: oneOf(LAYERS).describe("The source of the latency."),
  ms: measurement().describe("The layer's part of the extra time, in milliseconds."),
  subject: text(512).optional().describe("The affected resource, such as: volume orders-data on node-a."),
});

const slowdown = struct({
  probe: shortName().describe("The probe that is slowed down most."),
  since: time().describe("When the slowdown began."),
  until: time().optional().describe("When it ended; absent while it lasts."),
  latencyMs: measurement().describe("The mean time of a request, in milliseconds."),
  healthyMs: measurement()
    .optional()
    .describe(
      "The same in the last healthy window. Absent if there was none: then shares are parts of the whole time.",
    ),
  causes: atomicList(oneOf(LAYERS), { max: 2 }).describe(
    "The layer that explains it, or two together; empty: unknown.",
  ),
  shares: atomicList(share, { max: LAYERS.length }).describe("What each layer explains, the largest part first."),
  unexplainedMs: measurement().describe("What no layer explains, in milliseconds."),
  unmeasured: setOf(oneOf(LAYERS), { max: LAYERS.length }).optional().describe("Layers whose metrics are missing."),
  says: text(1_024).describe("A human-readable diagnosis."),
  changes: atomicList(text(256), { max: 4 })
    .optional()
    .describe("What changed within a minute of the onset. These are facts, not causes."),
  remedy: struct({
    says: text(512).describe("The recommended action, or why the obvious one would not help."),
    command: text(512).optional().describe("The command that does it."),
  })
    .optional()
    .describe("The recommended fix."),
});

const dependencyStatus = struct({
  kind: oneOf(["ProtectedVM", "Service"]).describe("The kind of the object."),
  name: objectName().describe("Its name."),
  state: serviceState.describe("The state of the dependency."),
  latencyMs: measurement().optional().describe("The mean time of its last requests, in milliseconds."),
  trouble: text(512).optional().describe("Why it fails or is not measured, with the fix."),
});

const usageDay = struct({
  day: text(10).describe("The day in UTC, such as 2026-01-31."),
  minutesCount: counter().describe("For how many minutes of the day the VM was measured."),
  vcpusCount: counter().describe("The number of vCPUs."),
  limitCores: measurement().optional().describe("The VM's CPU limit, in cores; absent without a limit."),
  busiestHourVcpus: measurement().describe("The 99th percentile of vCPU demand in the VM's busiest hour."),
  busySeconds: counter().describe("The total run time of all vCPUs."),
  throttledSeconds: counter().describe("How long the VM was throttled by its CPU limit."),
  slowdowns: listByKey(
    struct({ layer: oneOf(LAYERS).describe("The cause."), count: counter().describe("How many slowdowns it caused.") }),
    "layer",
    { max: LAYERS.length },
  )
    .optional()
    .describe("The slowdowns of the day by their causes."),
  heldOverObjectiveMinutes: counter()
    .optional()
    .describe("The minutes in which an SLO was missed only because of output buffering."),
});

export const monitoringStatus = struct({
  at: time().describe("When these metrics were collected."),
  target: struct({
    network: text(253).describe("The VM's network, by its name in the VirtualMachine."),
    address: text(45).describe("The last known address of the VM in that network."),
  })
    .optional()
    .describe("The target of the probes; absent while no address is known."),
  probes: atomicList(probeStatus, { max: PROBES_MAX }).describe("The result of each probe."),
  slowdown: slowdown.optional().describe("The current or most recent slowdown; absent if there was none."),
  dependencies: atomicList(dependencyStatus, { max: DEPENDENCIES_MAX })
    .optional()
    .describe("The state of each entry of dependsOn."),
  usage: listByKey(usageDay, "day", { max: USAGE_DAYS_MAX })
    .optional()
    .describe("Daily resource usage, the latest day first; kubectl twinrun advise reads it."),
}).describe("The results of spec.monitoring, updated at most every ten seconds; absent without probes.");

export type MonitoringStatus = z.output<typeof monitoringStatus>;
export type ProbeStatus = z.output<typeof probeStatus>;
export type Slowdown = z.output<typeof slowdown>;
export type DependencyStatus = z.output<typeof dependencyStatus>;
export type UsageDay = z.output<typeof usageDay>;
