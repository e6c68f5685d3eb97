/** Monitoring data of one guest in one round. The operator collects a round every few seconds, and so do recordings. */
import type { MonitoringSpec } from "../../../api/monitoring.ts";
import type { MonitoringStatus } from "../../../api/monitoring-status.ts";
import type { NodeStats, SideStats } from "../../api/node-stats.ts";
import type { ProbeResults, ProbeSample } from "../../api/prober-protocol.ts";

export const ROUND_MS = 5_000;

/** One side of the guest with the node below it. */
export type MeasuredSide = {
  readonly node: Omit<NodeStats, "guests">;
  readonly side: SideStats;
  /** The side's claim names by disk id, for messages. */
  readonly volumes?: Readonly<Record<string, string>> | undefined;
};

/** The prober's samples since the previous round. */
export type Probed = {
  /** By the name of the probe. */
  readonly probes: Readonly<Record<string, readonly ProbeSample[]>>;
  /** Connections to the Services of `dependsOn`, by their names. */
  readonly services: Readonly<Record<string, readonly ProbeSample[]>>;
  /** Round trips to the node that runs the guest; empty where they cannot be measured. */
  readonly pathMs: readonly number[];
  readonly own?: ProbeResults["own"];
};

/** A node to which an edit of `spec.placement.nodes` could move a replica. */
export type SpareNode = {
  readonly node: string;
  /** The nodes that the placement names now, in its order. */
  readonly placement: readonly string[];
};

export type MonitoringRound = {
  /** The wall clock of the collector. Ages of samples count back from this time. */
  readonly atMs: number;
  readonly namespace: string;
  readonly name: string;
  readonly mode: "FaultTolerant" | "HighAvailability";
  readonly spec: MonitoringSpec;
  /** `problem` explains why there are no samples, with the remedy: the prober is gone, or the guest has no known address. */
  readonly probed: Probed | { readonly problem: string };
  /** Absent while its agent does not respond. */
  readonly primary?: MeasuredSide | undefined;
  readonly standby?: MeasuredSide | undefined;
  /** True if a switchover is possible now. */
  readonly isInSync: boolean;
  /** True if responses wait until the standby has synced the guest's flushes. */
  readonly hasDurableCommits?: boolean;
  /** Finds where a replica could move to. That examines every node, and only the remedy of a slow disk needs it. */
  readonly findSpare?: (() => SpareNode | undefined) | undefined;
  /** The newest findings for the ProtectedVMs of `dependsOn`, by their names; absent for one that is missing or has no probes. */
  readonly dependencies: Readonly<Record<string, MonitoringStatus | undefined>>;
  /** The reason that a Service of `dependsOn` is not probed, by its name. */
  readonly serviceProblems?: Readonly<Record<string, string>> | undefined;
  /** Changes since the previous round that the stats do not show, such as "the spec was edited". */
  readonly changes: readonly string[];
};
