/**
 * Prometheus metrics of one node. Names are `twinrun_*`, units are seconds and bytes, and per-guest series have the
 * label `guest`.
 *
 * Counters continue across engine restarts: each engine counts from zero, so its values are added to those of its
 * predecessors. They reset with the agent, as Prometheus expects. Gauges of an exited engine are removed rather than
 * left stale.
 */
import type { FaultEffect, FaultRecord } from "../cluster/core/faults/fault-log.ts";
import type { CheckpointStats, DurationStats, EngineReport, EngineTransition } from "../replication/core/assignment.ts";
import { type Gauge, MetricsRegistry, type SummaryValue } from "../platform/telemetry/metrics.ts";
import { CourierMetrics } from "../recovery/agent/courier-metrics.ts";
import type { GuestRecovery } from "../recovery/agent/courier-supervisor.ts";
import { findPairSurvival } from "./core/pair-store-status.ts";
import type { EngineEnded } from "./engine-process.ts";
import type { GuestListener } from "./guest-runner-options.ts";
import type { PeerLinkStatus } from "./node-heartbeat.ts";
import { readUsage } from "../platform/linux/linux-process.ts";
import type { UplinkStatus } from "../platform/linux/uplinks.ts";

const ROLES = ["starting", "primary", "standby", "fenced"] as const;
const OUTPUT_MODES = ["open", "held", "closed", "leased"] as const;
const CONDITION_STATUSES = ["True", "False", "Unknown"] as const;

/** The part of a guest's status that is not in its reports. */
export type GuestProcesses = {
  readonly guest: string;
  readonly enginePid: number | null;
  readonly faults: readonly FaultRecord[];
};

export type NodeView = {
  readonly guests: readonly GuestProcesses[];
  readonly recoveries: readonly GuestRecovery[];
  readonly links: readonly PeerLinkStatus[];
  readonly uplinks: readonly UplinkStatus[];
  readonly watchdogs?: readonly { readonly endpoint: string; readonly isReached: boolean }[] | undefined;
};

export class AgentMetrics implements Pick<GuestListener, "reported" | "changed" | "engineEnded"> {
  readonly #registry = new MetricsRegistry();
  readonly #gauges: GuestGauges;
  readonly #counters: GuestCounters;
  readonly #faults: FaultMetrics;
  readonly #couriers: CourierMetrics;
  readonly #node: NodeGauges;
  /** Reports since the last scrape. They are applied lazily, because most are replaced before the next one. */
  readonly #pendingReports = new Map<string, EngineReport>();

  constructor(node: string) {
    this.#node = new NodeGauges(this.#registry);
    this.#node.info.set(1, { node });
    this.#gauges = new GuestGauges(this.#registry);
    this.#counters = new GuestCounters(this.#registry);
    this.#faults = new FaultMetrics(this.#registry);
    this.#couriers = new CourierMetrics(this.#registry);
  }

  reported(guest: string, report: EngineReport): void {
    this.#pendingReports.set(guest, report);
    this.#counters.record(guest, report);
  }

  changed(guest: string, { to }: EngineTransition): void {
    this.#counters.transitions.add(1, { guest, to });
  }

  engineEnded(guest: string, { reason }: EngineEnded): void {
    this.#pendingReports.delete(guest);
    this.#gauges.remove(guest);
    this.#counters.engineEnded(guest, reason ?? "crashed");
  }

  faultsChanged(guest: string, effects: readonly FaultEffect[]): void {
    this.#faults.record(guest, effects);
  }

  guestRemoved(guest: string): void {
    this.#pendingReports.delete(guest);
    this.#registry.remove({ guest });
    this.#counters.forget(guest);
    this.#couriers.forget(guest);
  }

  assignmentsRead(areValid: boolean): void {
    this.#node.assignmentsValid.set(areValid ? 1 : 0);
  }

  /** Formats the scrape response. Values that cost a system call are read only here. */
  format({ guests, recoveries, links, uplinks, watchdogs = [] }: NodeView): string {
    for (const [guest, report] of this.#pendingReports) {
      this.#gauges.set(guest, report);
    }
    this.#pendingReports.clear();
    this.#node.setProcesses(guests, recoveries);
    this.#faults.set(guests);
    this.#couriers.set(recoveries);
    this.#node.setLinks(links);
    this.#node.setUplinks(uplinks);
    watchdogs.forEach(({ endpoint, isReached }) => {
      this.#node.watchdogReached.set(isReached ? 1 : 0, { watchdog: endpoint });
    });
    return this.#registry.write();
  }
}

/** Node-level gauges: the agent, the engine processes and the links to other agents. */
class NodeGauges {
  readonly info: Gauge;
  readonly assignmentsValid: Gauge;
  readonly watchdogReached: Gauge;
  readonly #engineUp: Gauge;
  readonly #resident: Gauge;
  readonly #cpu: Gauge;
  readonly #linkUp: Gauge;
  readonly #linkRtt;
  readonly #uplinkUp: Gauge;

  constructor(registry: MetricsRegistry) {
    this.info = registry.gauge({ name: "twinrun_agent_info", help: "1, with the agent's node.", labelNames: ["node"] });
    this.assignmentsValid = registry.gauge({
      name: "twinrun_assignments_good",
      help: "1 when the latest assignments are in use, 0 while the last valid version is used instead.",
    });
    this.watchdogReached = registry.gauge({
      name: "twinrun_watchdog_reached",
      help: "1 while the watchdog accepts this process's reports, else 0.",
      labelNames: ["watchdog"],
    });
    this.#engineUp = registry.gauge({
      name: "twinrun_engine_up",
      help: "1 while an engine process of the VM runs on this node.",
      labelNames: ["guest"],
    });
    const labelNames = ["process", "guest"];
    this.#resident = registry.gauge({
      name: "twinrun_process_resident_memory_bytes",
      help: "Resident memory of the agent, and of each engine and DR sender.",
      labelNames,
    });
    this.#cpu = registry.gauge({
      name: "twinrun_process_cpu_seconds",
      help: "CPU time used by the agent, and by each engine and DR sender, since that process started.",
      labelNames,
    });
    this.#uplinkUp = registry.gauge({
      name: "twinrun_node_uplink_up",
      help: "1 while the node's uplink to the VMs' clients is up.",
      labelNames: ["uplink"],
    });
    const linkLabels = ["peer", "link"];
    this.#linkUp = registry.gauge({
      name: "twinrun_node_link_up",
      help: "1 while heartbeats of the peer's agent arrive over the link.",
      labelNames: linkLabels,
    });
    this.#linkRtt = registry.summary({
      name: "twinrun_node_link_rtt_seconds",
      help: "Round trip of heartbeats between the agents, over the last minute.",
      labelNames: linkLabels,
    });
  }

  setProcesses(guests: readonly GuestProcesses[], recoveries: readonly GuestRecovery[]): void {
    this.#engineUp.remove({});
    this.#resident.remove({});
    this.#cpu.remove({});
    this.#setUsage("agent", "", process.pid);
    for (const { guest, enginePid } of guests) {
      this.#engineUp.set(enginePid === null ? 0 : 1, { guest });
      if (enginePid !== null) {
        this.#setUsage("engine", guest, enginePid);
      }
    }
    for (const { guest, courierPid } of recoveries) {
      if (courierPid !== null) {
        this.#setUsage("courier", guest, courierPid);
      }
    }
  }

  setUplinks(uplinks: readonly UplinkStatus[]): void {
    this.#uplinkUp.remove({});
    for (const { name, up } of uplinks) {
      this.#uplinkUp.set(up ? 1 : 0, { uplink: name });
    }
  }

  setLinks(links: readonly PeerLinkStatus[]): void {
    this.#linkUp.remove({});
    this.#linkRtt.remove({});
    for (const { peer, link, alive, rtt } of links) {
      this.#linkUp.set(alive ? 1 : 0, { peer, link });
      this.#linkRtt.set(toSecondsSummary(rtt), { peer, link });
    }
  }

  #setUsage(name: string, guest: string, pid: number): void {
    const usage = readUsage(pid);
    if (usage !== undefined) {
      this.#resident.set(usage.residentBytes, { process: name, guest });
      this.#cpu.set(usage.cpuSeconds, { process: name, guest });
    }
  }
}

/** Per-guest gauges. Every series is removed when its engine exits. */
class GuestGauges {
  readonly #gaugesByName = new Map<string, Gauge>();
  readonly #phases;
  readonly #latency;
  readonly #dirtyPages;

  constructor(registry: MetricsRegistry) {
    const gauge = (name: string, help: string, ...labelNames: string[]): void => {
      this.#gaugesByName.set(name, registry.gauge({ name, help, labelNames: ["guest", ...labelNames] }));
    };
    gauge("twinrun_guest_role", "1 for the role this node has for the VM, 0 for the others.", "role");
    gauge("twinrun_guest_state", "1, with the state the engine is in.", "state");
    gauge("twinrun_guest_term", "Term of the quorum record as this replica knows it.");
    gauge("twinrun_guest_epoch", "Latest epoch: captured on the primary, fully received on the standby.");
    gauge(
      "twinrun_guest_output_mode",
      "1 for the current mode of the VM's outgoing packets, 0 for the others.",
      "mode",
    );
    gauge("twinrun_guest_held_packets", "Packets waiting for an acknowledgement.");
    gauge("twinrun_guest_condition", "1 for the status a condition has, 0 for the others.", "type", "status");
    gauge("twinrun_disks_disputed", "1 while the replicas' disks differ, and nothing shows which one is damaged.");
    gauge("twinrun_guest_tracker", "1, with the method that finds dirty pages.", "method");
    gauge("twinrun_sync_ratio", "Fraction of the VM that is copied to the standby, 0 to 1.");
    gauge("twinrun_disk_sync_ratio", "Fraction of the disk that is copied to the standby, 0 to 1.", "disk");
    gauge("twinrun_disk_dirty_bytes", "Bytes of the disk that are not yet copied to the standby.", "disk");
    gauge("twinrun_replication_lag_seconds", "Age of the newest state the standby acknowledged.");
    gauge("twinrun_checkpoints_per_second", "Recent checkpoints per second.");
    gauge("twinrun_link_share_bytes_per_second", "The VM's share of link bandwidth; absent while there is no limit.");
    gauge("twinrun_link_share_used_up", "1 while the VM is throttled because its changes exceed its bandwidth share.");
    gauge(
      "twinrun_guest_slowdown_ratio",
      "Fraction of time for which the VM is throttled so that its standby can keep up, 0 to 1.",
    );
    gauge(
      "twinrun_verification_ratio",
      "Progress of the comparison of the standby with the primary, 0 to 1, while one runs.",
    );
    gauge("twinrun_verification_timestamp_seconds", "When the last comparison of the standby ended, in Unix time.");
    gauge("twinrun_verification_compared_bytes", "Memory and disks that the last comparison of the standby covered.");
    gauge(
      "twinrun_verification_differing_bytes",
      "Bytes that differed from the primary in the last comparison and were copied again.",
    );
    gauge("twinrun_link_up", "1 while the link to the peer's engine carries heartbeats.", "link");
    gauge("twinrun_link_rtt_seconds", "Round trip over the link to the peer's engine.", "link");
    gauge("twinrun_pair_store_redundant", "1 while the VM's pair store survives the loss of either server, else 0.");
    gauge(
      "twinrun_pair_store_last_link",
      "1 while the VM's pair store has no witness and the loss of one more link causes split brain.",
    );
    this.#phases = registry.summary({
      name: "twinrun_checkpoint_phase_seconds",
      help: "Duration of each checkpoint phase. The VM is paused throughout phase=pause, and in phase=hold without a checkpoint.",
      labelNames: ["guest", "phase"],
    });
    this.#latency = registry.summary({
      name: "twinrun_added_latency_seconds",
      help: "Time for which an outgoing packet was buffered.",
      labelNames: ["guest"],
    });
    this.#dirtyPages = registry.summary({
      name: "twinrun_checkpoint_dirty_pages",
      help: "Pages of memory that a checkpoint had to copy.",
      labelNames: ["guest"],
    });
  }

  set(guest: string, report: EngineReport): void {
    this.remove(guest);
    this.#setScalars(guest, report);
    this.#setLabelled(guest, report);
    this.#setPairStore(guest, report);
    this.#setSummaries(guest, report.checkpoint, report.addedLatency);
  }

  remove(guest: string): void {
    for (const family of [...this.#gaugesByName.values(), this.#phases, this.#latency, this.#dirtyPages]) {
      family.remove({ guest });
    }
  }

  #setScalars(guest: string, report: EngineReport): void {
    this.#gauge("twinrun_guest_term").set(report.term, { guest });
    this.#gauge("twinrun_guest_epoch").set(report.epoch, { guest });
    this.#gauge("twinrun_guest_held_packets").set(report.heldPacketsCount, { guest });
    this.#gauge("twinrun_sync_ratio").set(report.syncPercent / 100, { guest });
    this.#gauge("twinrun_checkpoints_per_second").set(report.checkpoint.perSecond, { guest });
    if (report.linkShare !== undefined) {
      this.#gauge("twinrun_link_share_bytes_per_second").set(report.linkShare.bytesPerSecond, { guest });
      this.#gauge("twinrun_link_share_used_up").set(report.linkShare.isHeldTo ? 1 : 0, { guest });
    }
    this.#gauge("twinrun_guest_slowdown_ratio").set((report.slowdownPercent ?? 0) / 100, { guest });
    this.#gauge("twinrun_disks_disputed").set(report.content?.isDisputed === true ? 1 : 0, { guest });
    this.#setVerification(guest, report.verification);
    if (report.lagMs !== null) {
      this.#gauge("twinrun_replication_lag_seconds").set(report.lagMs / 1000, { guest });
    }
  }

  #setVerification(guest: string, verification: EngineReport["verification"]): void {
    const { percent = null, last } = verification ?? {};
    if (percent !== null) {
      this.#gauge("twinrun_verification_ratio").set(percent / 100, { guest });
    }
    if (last !== undefined) {
      this.#gauge("twinrun_verification_timestamp_seconds").set(Date.parse(last.at) / 1000, { guest });
      this.#gauge("twinrun_verification_compared_bytes").set(last.comparedBytes, { guest });
      this.#gauge("twinrun_verification_differing_bytes").set(last.differingBytes, { guest });
    }
  }

  #setLabelled(guest: string, report: EngineReport): void {
    const setStateSet = (name: string, label: string, values: readonly string[], current: string): void => {
      for (const value of values) {
        this.#gauge(name).set(value === current ? 1 : 0, { guest, [label]: value });
      }
    };
    setStateSet("twinrun_guest_role", "role", ROLES, report.role);
    setStateSet("twinrun_guest_output_mode", "mode", OUTPUT_MODES, report.outputMode);
    setStateSet("twinrun_guest_state", "state", [report.state], report.state);
    setStateSet("twinrun_guest_tracker", "method", [report.tracker], report.tracker);
    for (const { type, status } of report.conditions) {
      for (const each of CONDITION_STATUSES) {
        this.#gauge("twinrun_guest_condition").set(each === status ? 1 : 0, { guest, type, status: each });
      }
    }
    for (const { id, syncPercent, dirtyBytes } of report.disks) {
      this.#gauge("twinrun_disk_sync_ratio").set(syncPercent / 100, { guest, disk: id });
      this.#gauge("twinrun_disk_dirty_bytes").set(dirtyBytes, { guest, disk: id });
    }
    for (const { name, alive, rttMs } of report.links) {
      this.#gauge("twinrun_link_up").set(alive ? 1 : 0, { guest, link: name });
      if (rttMs !== null) {
        this.#gauge("twinrun_link_rtt_seconds").set(rttMs / 1000, { guest, link: name });
      }
    }
  }

  #setPairStore(guest: string, report: EngineReport): void {
    const survival = findPairSurvival(report);
    if (survival !== undefined) {
      this.#gauge("twinrun_pair_store_redundant").set(survival.survivesEitherServer ? 1 : 0, { guest });
      this.#gauge("twinrun_pair_store_last_link").set(survival.isOnLastLink ? 1 : 0, { guest });
    }
  }

  #setSummaries(guest: string, checkpoint: CheckpointStats, addedLatency: DurationStats): void {
    for (const [phase, stats] of Object.entries(checkpoint.phases)) {
      this.#phases.set(toSecondsSummary(stats), { guest, phase });
    }
    this.#latency.set(toSecondsSummary(addedLatency), { guest });
    this.#dirtyPages.set(
      {
        quantiles: { "0.5": checkpoint.dirtyPagesP50, "1": checkpoint.dirtyPagesMax },
        sum: checkpoint.dirtyPagesCount,
        count: checkpoint.count,
      },
      { guest },
    );
  }

  #gauge(name: string): Pick<Gauge, "set"> {
    return this.#gaugesByName.get(name) ?? { set: () => undefined };
  }
}

/** Counters that outlive engines: each engine's own count is added on top of its predecessors'. */
class GuestCounters {
  readonly transitions;
  readonly #takeovers;
  readonly #checkpoints;
  readonly #sentBytes;
  readonly #exits;
  /** The running engine's last reported values, by guest and counter. */
  readonly #last = new Map<string, Map<string, number>>();

  constructor(registry: MetricsRegistry) {
    const labelNames = ["guest"];
    this.#takeovers = registry.counter({
      name: "twinrun_takeovers_total",
      help: "Failovers and switchovers of the VM to this node.",
      labelNames,
    });
    this.#checkpoints = registry.counter({
      name: "twinrun_checkpoints_total",
      help: "Checkpoints taken on this node.",
      labelNames,
    });
    this.#sentBytes = registry.counter({
      name: "twinrun_sent_bytes_total",
      help: "Bytes sent to the standby, by kind.",
      labelNames: ["guest", "kind"],
    });
    this.#exits = registry.counter({
      name: "twinrun_engine_ends_total",
      help: "Engine process exits, by reason; all but stopped and ended are followed by a restart.",
      labelNames: ["guest", "reason"],
    });
    this.transitions = registry.counter({
      name: "twinrun_transitions_total",
      help: "Changes of state, by the state entered.",
      labelNames: ["guest", "to"],
    });
  }

  record(guest: string, { takeoversCount, checkpoint }: EngineReport): void {
    this.#takeovers.add(this.#delta(guest, "takeovers", takeoversCount), { guest });
    this.#checkpoints.add(this.#delta(guest, "checkpoints", checkpoint.count), { guest });
    this.#sentBytes.add(this.#delta(guest, "memory", checkpoint.sentBytes), { guest, kind: "memory" });
    this.#sentBytes.add(this.#delta(guest, "disk", checkpoint.diskBytes), { guest, kind: "disk" });
  }

  engineEnded(guest: string, reason: string): void {
    this.#exits.add(1, { guest, reason });
    this.#last.delete(guest);
  }

  forget(guest: string): void {
    this.#last.delete(guest);
  }

  #delta(guest: string, counter: string, value: number): number {
    const last = this.#last.get(guest) ?? new Map<string, number>();
    this.#last.set(guest, last);
    const delta = Math.max(0, value - (last.get(counter) ?? 0));
    last.set(counter, value);
    return delta;
  }
}

const FAULT_STATES = ["InService", "OutOfService"] as const;

/** Metrics of the faults that this node has observed on either side. A component's series appear after its first fault. */
class FaultMetrics {
  readonly #faults;
  readonly #states;

  constructor(registry: MetricsRegistry) {
    this.#faults = registry.counter({
      name: "twinrun_faults_total",
      help: "Observed component faults of the VM's replicas, by the component's node.",
      labelNames: ["guest", "node", "component", "code"],
    });
    this.#states = registry.gauge({
      name: "twinrun_component_state",
      help: "1 for the current state of a replica's component that has had a fault, 0 for the others.",
      labelNames: ["guest", "node", "component", "state"],
    });
  }

  record(guest: string, effects: readonly FaultEffect[]): void {
    for (const { record } of effects.filter(({ tag }) => tag !== "backInService")) {
      const { node, component, code } = record;
      this.#faults.add(1, { guest, node, component, code });
    }
  }

  set(guests: readonly GuestProcesses[]): void {
    this.#states.remove({});
    for (const { guest, faults } of guests) {
      for (const { node, component } of faults) {
        const componentFaults = faults.filter((each) => each.node === node && each.component === component);
        const isOutOfService = componentFaults.some(({ state }) => state === "OutOfService");
        for (const state of FAULT_STATES) {
          this.#states.set((state === "OutOfService") === isOutOfService ? 1 : 0, { guest, node, component, state });
        }
      }
    }
  }
}

function toSecondsSummary({ p50Ms, p99Ms, maxMs, sumMs, count }: DurationStats): SummaryValue {
  return { quantiles: { "0.5": p50Ms / 1000, "0.99": p99Ms / 1000, "1": maxMs / 1000 }, sum: sumMs / 1000, count };
}
