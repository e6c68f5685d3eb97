/**
 * Prometheus metrics of the operator. Agents export per-guest metrics; these cover what is known even when agents are
 * down: which guests are not running, and which of their nodes are unavailable.
 */
import type { DrPolicyStatus } from "../api/dr-policy.ts";
import type { ProtectedVmStatus } from "../api/protected-vm.ts";
import type { StoreRedundancy } from "../cluster/core/guest/plan-types.ts";
import type { ClusterNode, Pod } from "../cluster/core/objects/cluster-objects.ts";
import { findMaintenance } from "../cluster/core/objects/maintenance.ts";
import { findNodeBlocker, type NodeBlocker, isNodeReady } from "../cluster/core/objects/node-eligibility.ts";
import { listLatestReports, type PairLike, summarizePair } from "../cluster/core/objects/pair-summary.ts";
import { findVmCondition } from "../cluster/core/objects/vm-views.ts";
import { findReportedMigration } from "../monitoring/watchdog/core/migrating-guests.ts";
import { type Gauge, MetricsRegistry } from "../platform/telemetry/metrics.ts";
import { isOffOnPurpose } from "../cluster/core/guest/power-view.ts";
import { listOnlyCopies } from "../cluster/core/guest/only-copies.ts";

type ProtectedVmView = {
  readonly metadata: { readonly namespace?: string | undefined; readonly name: string };
  readonly status?: ProtectedVmStatus | undefined;
};

type PolicyView = {
  readonly metadata: { readonly name: string };
  readonly status?: DrPolicyStatus | undefined;
};

export type OperatorView = {
  readonly waitingCount: number;
  readonly failingCount: number;
  readonly protectedVms: readonly ProtectedVmView[];
  readonly drPolicies: readonly PolicyView[];
  readonly pairs: readonly PairLike[];
  readonly nodes: readonly ClusterNode[];
  /** Pods of agents. */
  readonly agents: readonly Pod[];
  readonly storeRedundancy?: StoreRedundancy | undefined;
};

const BOUNDS = [0.001, 0.005, 0.02, 0.1, 0.5, 2, 10];

const NODE_STATES = ["Ready", "NotReady", "AgentMissing", "InMaintenance"] as const;

export class OperatorMetrics {
  readonly #registry = new MetricsRegistry();
  readonly #leader = this.#registry.gauge({ name: "twinrun_operator_leader", help: "1 while this replica leads." });
  readonly #duration = this.#registry.histogram({
    name: "twinrun_operator_reconcile_seconds",
    help: "Duration of one reconcile of a ProtectedVM.",
    bounds: BOUNDS,
  });
  readonly #failures = this.#registry.counter({
    name: "twinrun_operator_reconcile_failures_total",
    help: "Reconciles of a ProtectedVM that failed and were retried.",
  });
  readonly #waiting = this.#registry.gauge({
    name: "twinrun_operator_queue_waiting",
    help: "ProtectedVMs that are queued or scheduled for a reconcile.",
  });
  readonly #failing = this.#registry.gauge({
    name: "twinrun_operator_queue_failing",
    help: "ProtectedVMs whose last reconcile failed.",
  });
  readonly #guests = this.#registry.gauge({
    name: "twinrun_protected_vms",
    help: "ProtectedVMs by the reason of their condition Ready.",
    labelNames: ["reason"],
  });
  readonly #isolated = this.#registry.gauge({
    name: "twinrun_component_isolated",
    help: "1 for each component of a ProtectedVM's replicas that failed repeatedly, until a user clears it.",
    labelNames: ["namespace", "name", "node", "component"],
  });
  readonly #hardware = this.#registry.gauge({
    name: "twinrun_node_hardware_fault",
    help: "1 for each hardware fault that is not ignored, on a node where a VM has a replica.",
    labelNames: ["node", "part", "code", "predicts_loss"],
  });
  readonly #running = this.#registry.gauge({
    name: "twinrun_protected_vm_running",
    help:
      "1 while a node runs the VM, 0 while none does; absent before its first start, while it is stopped, and " +
      "while its node is not Ready but not yet considered lost. The node is where the VM runs, or ran last.",
    labelNames: ["namespace", "name", "guest", "node"],
  });
  readonly #nodeSides = this.#registry.gauge({
    name: "twinrun_node_sides",
    help: "How many VMs have a replica on the node, for the state that the node is in; 0 for the other states.",
    labelNames: ["node", "state"],
  });
  readonly #onlyCopies = this.#registry.gauge({
    name: "twinrun_node_only_copies",
    help: "How many Running or Stopped VMs have their only complete copy on the node. A copy that is not confirmed is not complete.",
    labelNames: ["node", "state"],
  });
  readonly #retired = this.#registry.gauge({
    name: "twinrun_retired_volumes",
    help: "How many retired volumes a ProtectedVM has, by their reason; absent while there are none.",
    labelNames: ["namespace", "name", "reason"],
  });
  readonly #storeRedundancy = this.#registry.gauge({
    name: "twinrun_store_redundancy",
    help: "1 for the present reason of the condition StoreRedundant; only on the leader, and with a pair store.",
    labelNames: ["reason"],
  });
  readonly #recovery = new RecoveryGauges(this.#registry);
  readonly #reasons = new Set<string>();

  constructor() {
    this.#leader.set(0);
    this.#failures.add(0);
  }

  setLeader(isLeader: boolean): void {
    this.#leader.set(isLeader ? 1 : 0);
  }

  recordReconcile({ durationMs, isFailed }: { readonly durationMs: number; readonly isFailed: boolean }): void {
    this.#duration.observe(durationMs / 1_000);
    if (isFailed) {
      this.#failures.add(1);
    }
  }

  format(view: OperatorView, nowMs: number = Date.now()): string {
    const { waitingCount, failingCount, protectedVms } = view;
    this.#waiting.set(waitingCount);
    this.#failing.set(failingCount);
    const counts = new Map<string, number>();
    for (const { status } of protectedVms) {
      const reason = findReason(status) ?? "Unknown";
      counts.set(reason, (counts.get(reason) ?? 0) + 1);
      this.#reasons.add(reason);
    }
    this.#setIsolated(protectedVms);
    this.#setHardware(protectedVms);
    this.#setRetired(protectedVms);
    this.#setRunning(view);
    this.#setNodeSides(view);
    this.#setOnlyCopies(view, nowMs);
    this.#recovery.set(view);
    this.#storeRedundancy.remove({});
    if (view.storeRedundancy !== undefined) {
      this.#storeRedundancy.set(1, { reason: view.storeRedundancy.reason });
    }
    for (const reason of this.#reasons) {
      this.#guests.set(counts.get(reason) ?? 0, { reason });
    }
    return this.#registry.write();
  }

  #setIsolated(protectedVms: OperatorView["protectedVms"]): void {
    this.#isolated.remove({});
    for (const { metadata, status } of protectedVms) {
      const { namespace = "", name } = metadata;
      for (const { node, component } of status?.faults?.filter(({ state }) => state === "Isolated") ?? []) {
        this.#isolated.set(1, { namespace, name, node, component });
      }
    }
  }

  #setRetired(protectedVms: OperatorView["protectedVms"]): void {
    this.#retired.remove({});
    for (const { metadata, status } of protectedVms) {
      const { namespace = "", name } = metadata;
      for (const [reason, volumes] of Map.groupBy(status?.retiredVolumes ?? [], (volume) => volume.reason)) {
        this.#retired.set(volumes.length, { namespace, name, reason });
      }
    }
  }

  #setHardware(protectedVms: OperatorView["protectedVms"]): void {
    this.#hardware.remove({});
    for (const { node, part, code, predictsLoss } of protectedVms.flatMap(
      ({ status }) => status?.hardwareFaults ?? [],
    )) {
      this.#hardware.set(1, { node, part, code, predicts_loss: String(predictsLoss) });
    }
  }

  #setRunning({ protectedVms, pairs, nodes }: OperatorView): void {
    const byGuest = new Map(pairs.map((pair) => [pair.metadata.name, pair]));
    this.#running.remove({});
    for (const { metadata, status = {} } of protectedVms) {
      const pair = byGuest.get(status.guest ?? "");
      const found = pair && findRunning(status, pair);
      if (found !== undefined && !isPrimaryUnreachable(status, nodes)) {
        const { namespace = "", name } = metadata;
        this.#running.set(found.runs ? 1 : 0, { namespace, name, guest: status.guest ?? "", node: found.node });
      }
    }
  }

  #setOnlyCopies(view: OperatorView, nowMs: number): void {
    const copies = view.pairs.flatMap((pair) => listOnlyCopies(pair, view, nowMs));
    this.#onlyCopies.remove({});
    for (const { node } of view.pairs.flatMap(({ spec }) => spec?.sides ?? [])) {
      this.#onlyCopies.set(0, { node, state: "Running" });
      this.#onlyCopies.set(0, { node, state: "Stopped" });
    }
    for (const same of Map.groupBy(copies, ({ node, state }) => `${node} ${state}`).values()) {
      this.#onlyCopies.set(same.length, same[0]);
    }
  }

  #setNodeSides({ pairs, nodes, agents }: OperatorView): void {
    const counts = new Map<string, number>();
    for (const { node } of pairs.flatMap(({ spec }) => spec?.sides ?? [])) {
      counts.set(node, (counts.get(node) ?? 0) + 1);
    }
    this.#nodeSides.remove({});
    for (const [node, count] of counts) {
      const found = nodes.find(({ metadata }) => metadata.name === node);
      const now = stateOf(found, agents);
      for (const state of NODE_STATES) {
        this.#nodeSides.set(state === now ? count : 0, { node, state });
      }
    }
  }
}

/** Recovery point gauges, derived from statuses. The agents export the exact age. */
class RecoveryGauges {
  readonly #fresh: Gauge;
  readonly #superseded: Gauge;
  readonly #reachable: Gauge;

  constructor(registry: MetricsRegistry) {
    const labelNames = ["namespace", "name", "policy"];
    this.#fresh = registry.gauge({
      name: "twinrun_recovery_point_fresh",
      help:
        "1 while the VM's newest recovery point meets its RPO, else 0; absent while the VM does not run, and " +
        "while everything is sent to the vault for the first time.",
      labelNames,
    });
    this.#superseded = registry.gauge({
      name: "twinrun_recovery_superseded",
      help: "1 while another site runs the VM, after it was started there from its recovery points.",
      labelNames,
    });
    this.#reachable = registry.gauge({
      name: "twinrun_recovery_target_reachable",
      help: "1 while all nodes that send recovery points reach the vault of the DRPolicy, else 0; absent while none sends any.",
      labelNames: ["policy"],
    });
  }

  set({ protectedVms, drPolicies }: Pick<OperatorView, "protectedVms" | "drPolicies">): void {
    [this.#fresh, this.#superseded, this.#reachable].forEach((gauge) => gauge.remove({}));
    protectedVms.forEach((protectedVm) => this.#setGuest(protectedVm));
    for (const { metadata, status } of drPolicies) {
      const found = status?.conditions?.find(({ type }) => type === "TargetReachable");
      if (found !== undefined && found.status !== "Unknown") {
        this.#reachable.set(found.status === "True" ? 1 : 0, { policy: metadata.name });
      }
    }
  }

  #setGuest({ metadata, status }: ProtectedVmView): void {
    const found = status?.conditions?.find(({ type }) => type === "RecoveryPointFresh");
    const policy = status?.disasterRecovery?.policy ?? "";
    const labels = { namespace: metadata.namespace ?? "", name: metadata.name, policy };
    if (found !== undefined && !["NotRunning", "FirstCopy"].includes(found.reason)) {
      this.#fresh.set(Number(found.status === "True"), labels);
      this.#superseded.set(Number(found.reason === "Superseded"), labels);
    }
  }
}

/** Finds the reason of the condition Ready. */
const findReason = (status: ProtectedVmStatus | undefined): string | undefined =>
  findVmCondition({ status }, "Ready")?.reason;

/** A guest that migrates into its first protection is like one that was not started yet, unless it is paused for the switch. */
function findRunning(status: ProtectedVmStatus, pair: PairLike): { runs: boolean; node: string } | undefined {
  const migration = findReportedMigration(pair);
  if (migration !== undefined) {
    return migration.isStill ? { runs: false, node: migration.node } : undefined;
  }
  return shouldRun(status, pair) ? { runs: isRunning(status), node: findLastNode(status, pair) } : undefined;
}

/** On a Ready node the gauge stays even without reports, because the alerts on the VM's services depend on it. */
const isPrimaryUnreachable = (status: ProtectedVmStatus, nodes: readonly ClusterNode[]): boolean =>
  findReason(status) === "NotReported" &&
  !isNodeReady(nodes.find(({ metadata }) => metadata.name === status.primary?.node));

/** A guest that was never started has no term yet, and one that was stopped is to stay so. */
function shouldRun(status: ProtectedVmStatus, pair: PairLike): boolean {
  const hasEnded = isOffOnPurpose(
    status,
    listLatestReports(pair).some(({ role }) => role === "ended"),
  );
  return status.term !== undefined && !hasEnded && findReason(status) !== "Deleting";
}

/** A primary that has lost the guest's memory has yet to start the guest. */
const isRunning = (status: ProtectedVmStatus): boolean =>
  status.primary !== undefined && findReason(status) !== "NotRunning";

const findLastNode = ({ primary }: ProtectedVmStatus, pair: PairLike): string =>
  primary?.node ?? summarizePair(pair).primary ?? "";

type NodeSidesState = (typeof NODE_STATES)[number];

const STATES: { readonly [Blocker in NodeBlocker]?: NodeSidesState } = {
  notReady: "NotReady",
  agentMissing: "AgentMissing",
  agentNotReady: "AgentMissing",
};

/** Maintenance takes precedence, because such a node is often powered off. A deleted Node counts as NotReady. */
function stateOf(node: ClusterNode | undefined, agents: readonly Pod[]): NodeSidesState {
  if (node === undefined || findMaintenance(node) !== undefined) {
    return node === undefined ? "NotReady" : "InMaintenance";
  }
  const blocker = findNodeBlocker(node, agents);
  return (blocker && STATES[blocker]) ?? "Ready";
}
