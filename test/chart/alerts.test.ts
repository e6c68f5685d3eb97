/** Alert rule tests with promtool: each alert fires at the right time for the right node, and no other fires. */
import { expect, test } from "@jest/globals";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { type Alert, type AlertCase, evaluateAlerts, readRules, renderRules, type Series } from "./alert-rules.ts";

type Labels = Readonly<Record<string, string>>;

const nodes = ["node-a", "node-b"] as const;
type Node = (typeof nodes)[number];
const peerOf = { "node-a": "node-b", "node-b": "node-a" } as const;

const nameSeries = (name: string, labels: Labels): string =>
  `${name}{${Object.entries(labels)
    .map(([label, value]) => `${label}="${value}"`)
    .join(",")}}`;

/** A series of a node's agent, with the labels that its PodMonitor adds. */
const ofAgent = (node: Node, name: string, labels: Labels = {}): string =>
  nameSeries(name, { job: "twinrun/twinrun-agent", instance: `${node}:9443`, node, ...labels });
const ofOperator = (name: string, labels: Labels = {}): string =>
  nameSeries(name, { job: "twinrun/twinrun-operator", instance: "operator:9443", ...labels });

const join = (parts: readonly Series[]): Series => Object.fromEntries(parts.flatMap((part) => Object.entries(part)));

// One sample every 30 s for 30 minutes. Faults occur in the sixth minute.
const [always, never] = ["1x60", "0x60"];
const [begins, ends, vanishes] = ["0x9 1x50", "1x9 0x50", "1x9 stale"];

const condition = (node: Node, guest: string, type: string, status: string): string =>
  ofAgent(node, "twinrun_guest_condition", { guest, type, status });
const role = (node: Node, guest: string, name: string): string =>
  ofAgent(node, "twinrun_guest_role", { guest, role: name });

/** A guest that runs on node-a, with its standby on node-b. */
function buildGuest(guest: string): Series {
  const ofBoth = nodes.map((node) => ({
    [condition(node, guest, "QuorumReachable", "False")]: never,
    [condition(node, guest, "DisksHealthy", "False")]: never,
    [condition(node, guest, "LatencyWithinBound", "False")]: never,
    [condition(node, guest, "InSync", "True")]: always,
    [ofAgent(node, "twinrun_takeovers_total", { guest })]: never,
    [ofAgent(node, "twinrun_engine_ends_total", { guest, reason: "crashed" })]: never,
    [ofAgent(node, "twinrun_link_share_used_up", { guest })]: never,
  }));
  return {
    ...join(ofBoth),
    [role("node-a", guest, "primary")]: always,
    [role("node-b", guest, "primary")]: never,
    [ofAgent("node-a", "twinrun_verification_differing_bytes", { guest })]: never,
    [running(guest)]: always,
  };
}

const running = (guest: string): string =>
  ofOperator("twinrun_protected_vm_running", { namespace: "shop", name: guest, guest, node: "node-a" });
const sides = (node: Node, state: string): string => ofOperator("twinrun_node_sides", { node, state });
const hostState = (node: Node, guest: string, state = "OutOfService"): string =>
  ofAgent(peerOf[node], "twinrun_component_state", { guest, node, component: "host", state });

const ofRecovery = (name: string): Labels => ({ namespace: "shop", name, policy: "far-away" });
const ofCopy: Labels = { site: "hamburg", guest: "shop/web" };
const guests = Array.from({ length: 10 }, (_, index) => `guest-${index}`);
const baseline: Series = {
  ...join(guests.map(buildGuest)),
  ...join(
    nodes.map((node) => ({
      [ofAgent(node, "up")]: always,
      [ofAgent(node, "twinrun_agent_info")]: always,
      [ofAgent(node, "twinrun_node_link_up", { peer: peerOf[node], link: "ring" })]: always,
      [ofAgent(node, "twinrun_node_uplink_up", { uplink: "eth0" })]: always,
      [sides(node, "Ready")]: "10x60",
      ...join(["NotReady", "AgentMissing", "InMaintenance"].map((state) => ({ [sides(node, state)]: never }))),
    })),
  ),
  [ofOperator("twinrun_operator_leader")]: always,
  ...join(
    guests.map((name) => ({
      [ofOperator("twinrun_recovery_point_fresh", ofRecovery(name))]: always,
      [ofOperator("twinrun_recovery_superseded", ofRecovery(name))]: never,
    })),
  ),
  [ofOperator("twinrun_recovery_target_reachable", { policy: "far-away" })]: always,
};

/** The series of an unresponsive agent. Prometheus reports the target as down while its pod exists. */
function silence(node: Node, hasPod = true): Series {
  const own = Object.keys(baseline).filter((name) => name.includes(`instance="${node}:9443"`));
  const silent = Object.fromEntries(own.map((name) => [name, baseline[name]?.replace("x60", "x9 stale") ?? vanishes]));
  return { ...silent, [ofAgent(node, "up")]: hasPod ? ends : vanishes };
}

const ofKubernetes = (node: Node, state: string): Series => ({
  [sides(node, "Ready")]: "10x9 0x50",
  [sides(node, state)]: "0x9 10x50",
});

/** The metrics of node-b after it has taken over the guests of the lost node-a. */
const takenOver: Series = {
  [ofAgent("node-b", "twinrun_node_link_up", { peer: "node-a", link: "ring" })]: ends,
  ...join(
    guests.map((guest) => ({
      [role("node-b", guest, "primary")]: begins,
      [condition("node-b", guest, "InSync", "True")]: ends,
      [ofAgent("node-b", "twinrun_takeovers_total", { guest })]: begins,
      [hostState("node-a", guest)]: "_x9 1x50",
    })),
  ),
};
const isDown: Series = Object.fromEntries(guests.map((guest) => [running(guest), ends]));

const lost = (node: Node): Alert => ({
  labels: { node },
  summary: `${node} is lost. Affected VMs: 10.`,
});
const stopped = guests.map((guest): Alert => ({
  labels: { namespace: "shop", name: guest, guest, node: "node-a" },
  summary: `VM ${guest} is not running. It last ran on node-a.`,
}));

const ofNodes: readonly AlertCase[] = [
  { when: "all is well", series: {}, atMinute: 20, fires: {} },
  ...[7, 11, 25].map((atMinute) => ({
    when: `one node with ten guests is lost: one alert, after ${atMinute - 5} min`,
    series: { ...silence("node-a"), ...takenOver, ...ofKubernetes("node-a", "NotReady") },
    atMinute,
    fires: { TwinrunNodeLost: [lost("node-a")] },
  })),
  {
    when: "the same where no operator is left to tell",
    series: {
      ...silence("node-a", false),
      ...takenOver,
      ...Object.fromEntries(Object.keys(baseline).flatMap((name) => (name.includes("operator:") ? [[name, "_"]] : []))),
    },
    atMinute: 7,
    fires: {
      TwinrunNodeLost: [lost("node-a")],
      TwinrunOperatorMissing: [
        {
          labels: {},
          summary:
            "The Twinrun operator has no leader: protected VMs can still fail over, but no new standby is created.",
        },
      ],
    },
  },
  ...[true, false].map((hasPod) => ({
    when: `both nodes are lost, their pods are ${hasPod ? "still there" : "deleted"}`,
    series: {
      ...silence("node-a", hasPod),
      ...silence("node-b", hasPod),
      ...isDown,
      ...ofKubernetes("node-a", "NotReady"),
      ...ofKubernetes("node-b", "NotReady"),
    },
    atMinute: 15,
    fires: { TwinrunNodeLost: [lost("node-a"), lost("node-b")], TwinrunGuestNotRunning: stopped },
  })),
  {
    when: "[alert-all-lost] everything is lost but Prometheus",
    series: Object.fromEntries(
      Object.entries(baseline).map(([name, values]) => [name, values.replace("x60", "x9 stale")]),
    ),
    atMinute: 15,
    fires: {
      TwinrunAllAgentsMissing: [
        {
          labels: {},
          summary: "No Twinrun agent can be scraped: all nodes are down, or Prometheus cannot reach them.",
        },
      ],
      TwinrunOperatorMissing: [
        {
          labels: {},
          summary:
            "The Twinrun operator has no leader: protected VMs can still fail over, but no new standby is created.",
        },
      ],
    },
  },
  {
    when: "every link between two nodes is cut, and both are well",
    series: {
      ...join(
        nodes.map((node) => ({
          [ofAgent(node, "twinrun_node_link_up", { peer: peerOf[node], link: "ring" })]: ends,
          ...join(guests.map((guest) => ({ [hostState(node, guest)]: "_x9 1x50" }))),
          ...join(guests.map((guest) => ({ [condition(node, guest, "InSync", "True")]: ends }))),
        })),
      ),
    },
    atMinute: 15,
    fires: {
      TwinrunReplicationLinkDown: nodes.map((node) => ({
        labels: { instance: `${node}:9443`, node, peer: peerOf[node], link: "ring" },
        summary: `Replication link ring from ${node} to ${peerOf[node]} is down.`,
      })),
    },
  },
  {
    when: "a node is switched off for maintenance",
    series: { ...silence("node-a"), ...takenOver, ...ofKubernetes("node-a", "InMaintenance") },
    atMinute: 15,
    fires: {},
  },
  {
    when: "Prometheus alone does not reach an agent",
    series: silence("node-a"),
    atMinute: 15,
    fires: {
      TwinrunAgentMissing: [
        {
          labels: { node: "node-a" },
          summary: "The agent on node-a cannot be scraped: VMs on this node may be unprotected.",
        },
      ],
    },
  },
];

type OneAlert = { readonly alert: string; readonly series: Series; readonly labels: Labels; readonly summary: string };
const guest = "guest-3";

const ofOne: readonly OneAlert[] = [
  {
    alert: "TwinrunGuestUnprotected",
    series: {
      [condition("node-a", guest, "InSync", "True")]: ends,
      [condition("node-b", guest, "InSync", "True")]: ends,
    },
    labels: { guest, node: "node-a" },
    summary: "VM guest-3 runs on node-a without a standby in sync.",
  },
  {
    alert: "TwinrunGuestNotRunning",
    series: { [role("node-a", guest, "primary")]: ends, [running(guest)]: ends },
    labels: { namespace: "shop", name: guest, guest, node: "node-a" },
    summary: "VM guest-3 is not running. It last ran on node-a.",
  },
  {
    alert: "TwinrunQuorumUnreachable",
    series: Object.fromEntries(guests.map((each) => [condition("node-b", each, "QuorumReachable", "False"), begins])),
    labels: { node: "node-b" },
    summary: "node-b cannot reach the quorum, so failover is blocked. Affected VMs: 10.",
  },
  {
    alert: "TwinrunPairStoreDegraded",
    series: { [ofOperator("twinrun_store_redundancy", { reason: "NotRedundant" })]: begins },
    labels: {},
    summary: "One more failure can stop the VMs of the two servers, or cause split brain.",
  },
  {
    alert: "TwinrunLatencyBoundExceeded",
    series: { [condition("node-a", guest, "LatencyWithinBound", "False")]: begins },
    labels: { guest, node: "node-a" },
    summary: "The added latency of VM guest-3 on node-a exceeds its limit.",
  },
  {
    alert: "TwinrunGuestHeldToShare",
    series: { [ofAgent("node-a", "twinrun_link_share_used_up", { guest })]: begins },
    labels: { guest, node: "node-a" },
    summary: "VM guest-3 is throttled to its share of the replication bandwidth on node-a.",
  },
  {
    alert: "TwinrunDiskFailed",
    series: {
      [condition("node-b", guest, "DisksHealthy", "False")]: begins,
      [ofAgent("node-b", "twinrun_component_state", { guest, component: "disk/root", state: "OutOfService" })]: begins,
    },
    labels: { guest, node: "node-b" },
    summary: "A disk of VM guest-3 on node-b failed.",
  },
  {
    alert: "TwinrunDisksDiffer",
    series: {
      [condition("node-b", guest, "DisksHealthy", "False")]: begins,
      [ofAgent("node-b", "twinrun_disks_disputed", { guest })]: begins,
      [ofAgent("node-b", "twinrun_verification_differing_bytes", { guest })]: begins,
    },
    labels: { guest },
    summary:
      "The replicas of VM guest-3 differ, and both are kept. To keep the primary's data, run kubectl twinrun resync NAME. " +
      "To keep the standby's, run kubectl twinrun switchover NAME before that.",
  },
  {
    alert: "TwinrunStandbyDiffered",
    series: {
      [ofAgent("node-a", "twinrun_verification_differing_bytes", { guest })]: "0x9 4096x50",
      [ofAgent("node-a", "twinrun_faults_total", {
        guest,
        node: "node-b",
        component: "memory",
        code: "StandbyDiffers",
      })]: "_x9 1x50",
    },
    labels: { guest, node: "node-b" },
    summary: "The standby of VM guest-3 on node-b differed from the primary and was repaired.",
  },
  {
    alert: "TwinrunComponentOutOfService",
    series: {
      [ofAgent("node-a", "twinrun_component_state", { guest, component: "qemu", state: "OutOfService" })]: begins,
    },
    labels: { guest, node: "node-a", component: "qemu" },
    summary: "qemu of node-a is out of service for VM guest-3.",
  },
  {
    alert: "TwinrunComponentIsolated",
    series: {
      [ofOperator("twinrun_component_isolated", {
        namespace: "shop",
        name: "orders",
        node: "node-a",
        component: "disk/root",
      })]: "_x9 1x50",
    },
    labels: { namespace: "shop", name: "orders", node: "node-a", component: "disk/root" },
    summary:
      "disk/root of node-a failed repeatedly and is isolated until you clear the fault. Affected VMs: shop/orders.",
  },
  {
    alert: "TwinrunComponentIsolated",
    series: Object.fromEntries(
      guests.map((name) => {
        const labels = { namespace: "shop", name, node: "node-a", component: "host" };
        return [ofOperator("twinrun_component_isolated", labels), "_x9 1x50"];
      }),
    ),
    labels: { node: "node-a", component: "host" },
    summary: "host of node-a failed repeatedly and is isolated until you clear the fault. Affected VMs: 10.",
  },
  {
    alert: "TwinrunReplicationLinkDown",
    series: { [ofAgent("node-b", "twinrun_node_link_up", { peer: "node-a", link: "ring" })]: ends },
    labels: { instance: "node-b:9443", node: "node-b", peer: "node-a", link: "ring" },
    summary: "Replication link ring from node-b to node-a is down.",
  },
  {
    alert: "TwinrunUplinkDown",
    series: { [ofAgent("node-b", "twinrun_node_uplink_up", { uplink: "eth0" })]: ends },
    labels: { instance: "node-b:9443", node: "node-b", uplink: "eth0" },
    summary: "Uplink eth0 of node-b is down: its VMs switch over.",
  },
  {
    alert: "TwinrunHardwareFailing",
    series: {
      [ofOperator("twinrun_node_hardware_fault", {
        node: "node-a",
        part: "disk/sda@Slot_04",
        code: "DiskFailing",
        predicts_loss: "true",
      })]: begins,
    },
    labels: { node: "node-a", part: "disk/sda@Slot_04", code: "DiskFailing" },
    summary: "disk/sda@Slot_04 of node-a predicts a failure (DiskFailing).",
  },
  {
    alert: "TwinrunHardwareDegraded",
    series: {
      [ofOperator("twinrun_node_hardware_fault", {
        node: "node-a",
        part: "power/AC0",
        code: "PowerSupplyLost",
        predicts_loss: "false",
      })]: begins,
    },
    labels: { node: "node-a", part: "power/AC0", code: "PowerSupplyLost" },
    summary: "power/AC0 of node-a needs attention (PowerSupplyLost).",
  },
  {
    alert: "TwinrunTakeover",
    series: { [ofAgent("node-b", "twinrun_takeovers_total", { guest })]: begins },
    labels: { guest, node: "node-b" },
    summary: "VM guest-3 failed over to node-b within the last ten minutes.",
  },
  {
    alert: "TwinrunRecoveryPointLate",
    series: { [ofOperator("twinrun_recovery_point_fresh", ofRecovery(guest))]: ends },
    labels: ofRecovery(guest),
    summary: "The newest recovery point of shop/guest-3 is older than the RPO of DRPolicy far-away.",
  },
  {
    alert: "TwinrunRecoveryCopyLate",
    series: { [nameSeries("twinrun_vault_guest_copy_late", { job: "twinrun/twinrun-vault", ...ofCopy })]: begins },
    labels: ofCopy,
    summary: "Recovery points of shop/web from site hamburg are overdue for their S3 copy.",
  },
  {
    alert: "TwinrunVaultPointLate",
    series: { [nameSeries("twinrun_vault_guest_late", ofCopy)]: begins },
    labels: ofCopy,
    summary: "The vault reports a missed RPO for shop/web from site hamburg.",
  },
  {
    alert: "TwinrunRecoveryTestNotPassed",
    series: { [nameSeries("twinrun_vault_guest_test_passed", ofCopy)]: ends },
    labels: ofCopy,
    summary: "VM shop/web from site hamburg did not pass its last recovery test.",
  },
  {
    alert: "TwinrunRecoveryPointsDamaged",
    series: { [nameSeries("twinrun_vault_guest_damaged_points", ofCopy)]: begins },
    labels: ofCopy,
    summary: "Recovery points of shop/web from site hamburg are damaged.",
  },
  {
    alert: "TwinrunUnusualChange",
    series: { [nameSeries("twinrun_vault_guest_unusual_change", ofCopy)]: begins },
    labels: ofCopy,
    summary: "VM shop/web from site hamburg writes far more incompressible data than usual.",
  },
  {
    alert: "TwinrunVaultMemoryLow",
    series: {
      [nameSeries("twinrun_vault_memory_needed_bytes", { instance: "vault:9443" })]: "1800x9 1900x50",
      [nameSeries("twinrun_vault_memory_limit_bytes", { instance: "vault:9443" })]: "2048x60",
    },
    labels: { instance: "vault:9443" },
    summary: "The vault at vault:9443 may run out of memory: its disks need over 90 % of its limit.",
  },
  {
    alert: "TwinrunVaultFailoverUnconfirmed",
    series: { [nameSeries("twinrun_vault_guest_failover_unconfirmed", ofCopy)]: begins },
    labels: ofCopy,
    summary: "The vault may have been restored, and does not enforce the failover of shop/web from site hamburg.",
  },
  {
    alert: "TwinrunRecoveryClockSkew",
    series: { [nameSeries("twinrun_vault_guest_source_ahead_seconds", ofCopy)]: "0x9 -30x50" },
    labels: { site: "hamburg" },
    summary: "The clocks of site hamburg and of the vault differ by more than 5 s.",
  },
  {
    alert: "TwinrunRecoveryTargetUnreachable",
    series: {
      ...Object.fromEntries(guests.map((name) => [ofOperator("twinrun_recovery_point_fresh", ofRecovery(name)), ends])),
      [ofOperator("twinrun_recovery_target_reachable", { policy: "far-away" })]: ends,
    },
    labels: { policy: "far-away" },
    summary: "The vault of DRPolicy far-away is unreachable: its VMs get no new recovery points.",
  },
  {
    alert: "TwinrunGuestSuperseded",
    series: {
      [ofOperator("twinrun_recovery_point_fresh", ofRecovery(guest))]: ends,
      [ofOperator("twinrun_recovery_superseded", ofRecovery(guest))]: begins,
    },
    labels: ofRecovery(guest),
    summary: "VM shop/guest-3 was started at another site from its recovery points.",
  },
  {
    alert: "TwinrunEngineRestarts",
    series: { [ofAgent("node-b", "twinrun_engine_ends_total", { guest, reason: "crashed" })]: "0x9 1+1x50" },
    labels: { guest, node: "node-b" },
    summary: "The engine of VM guest-3 on node-b is restarting repeatedly.",
  },
  {
    alert: "TwinrunCertificateExpiring",
    series: {
      [ofAgent("node-a", "twinrun_certificate_expiration_timestamp_seconds", { certificate: "quorum/third" })]:
        `${30 * 86_400}x60`,
      [ofAgent("node-a", "twinrun_certificate_expiration_timestamp_seconds", { certificate: "node/node-a" })]:
        `${31 * 86_400}x60`,
    },
    labels: { certificate: "quorum/third" },
    summary: "Certificate quorum/third expires within 30 days, or has expired.",
  },
  {
    alert: "TwinrunWatchdogUnreached",
    series: { [ofAgent("node-b", "twinrun_watchdog_reached", { watchdog: "third:7700" })]: ends },
    labels: { node: "node-b", watchdog: "third:7700" },
    summary: "The agent on node-b cannot reach the watchdog at third:7700.",
  },
  {
    alert: "TwinrunWatchdogUnheard",
    series: {
      [nameSeries("twinrun_watchdog_notifications_total", { result: "taken" })]: never,
      [nameSeries("twinrun_watchdog_notifications_total", { result: "failed" })]: "0x9 1+1x50",
    },
    labels: {},
    summary: "The watchdog cannot deliver notifications to any receiver.",
  },
];

const ofOneCases = ofOne.map(({ alert, series, labels, summary }): AlertCase => {
  const isOfLater = ["TwinrunGuestHeldToShare", "TwinrunEngineRestarts"].includes(alert);
  return { when: alert, series, atMinute: isOfLater ? 14 : 11, fires: { [alert]: [{ labels, summary }] } };
});

const ofProbe = (name: string, metric: string, labels: Labels = {}): string =>
  ofOperator(metric, { namespace: "shop", name, probe: "web", ...labels });
const inState = (state: string, names: readonly string[] = [guest]): Series =>
  Object.fromEntries(names.map((name) => [ofProbe(name, "twinrun_probe_state", { state }), begins]));
const slowDisk: Series = {
  ...inState("Slow"),
  [ofProbe(guest, "twinrun_probe_latency_seconds")]: "0.094x9 0.3x12 0.354x37",
  [ofProbe(guest, "twinrun_probe_healthy_latency_seconds")]: "0.094x60",
  [ofProbe(guest, "twinrun_slowdown_seconds", { layer: "Disk" })]: "_x10 0.218x50",
  [ofProbe(guest, "twinrun_slowdown_seconds", { layer: "Unexplained" })]: "_x10 0.042x50",
};
const diskCause = ofProbe(guest, "twinrun_slowdown_cause", { layer: "Disk", subject: "volume data on node-a" });
const slowAlerts = (summary: string): AlertCase["fires"] => ({
  TwinrunServiceSlow: [{ labels: { namespace: "shop", name: guest }, summary: `shop/guest-3 is slow${summary}` }],
});
const slowedByDisk = slowAlerts(": 354ms instead of 94ms. 218ms is caused by volume data on node-a.");
const allUnhealthy = { ...inState("Slow", guests.slice(0, 5)), ...inState("Failing", guests.slice(5)) };

const ofServices: readonly AlertCase[] = [
  {
    when: "a slowdown stays one alert while its metrics change and its cause is found",
    series: { ...slowDisk, [diskCause]: "_x22 1x38" },
    atMinute: 12,
    fires: slowedByDisk,
  },
  {
    when: "a probe that succeeds has a warning",
    series: { [ofProbe(guest, "twinrun_probe_warning")]: "_x10 1x50" },
    atMinute: 12,
    fires: {
      TwinrunProbeWarning: [
        {
          labels: { namespace: "shop", name: guest, probe: "web" },
          summary: "Probe web of shop/guest-3 has a warning, so clients may fail.",
        },
      ],
    },
  },
  {
    when: "a slowdown has no known cause",
    series: slowDisk,
    atMinute: 12,
    fires: slowAlerts(": 354ms instead of 94ms. The cause is unknown."),
  },
  {
    when: "a slowdown outlasts the operator's leader",
    series: { [ofProbe(guest, "twinrun_probe_state", { state: "Slow" })]: "0x9 1x12 stale 1x20" },
    atMinute: 12,
    fires: slowAlerts(". The cause is unknown."),
  },
  {
    when: "a guest is slowed by one that is slow itself",
    series: {
      ...slowDisk,
      [diskCause]: "_x10 1x50",
      ...inState("Slow", ["guest-4"]),
      [ofProbe("guest-4", "twinrun_slowdown_cause", { layer: "Dependency", subject: `${guest}: volume data` })]: begins,
      [ofOperator("twinrun_dependency_state", {
        namespace: "shop",
        name: "guest-4",
        kind: "ProtectedVM",
        dependency: guest,
        state: "Slow",
      })]: begins,
    },
    atMinute: 12,
    fires: slowedByDisk,
  },
  {
    when: "one probe fails and another is slow",
    series: { ...inState("Slow"), [ofProbe(guest, "twinrun_probe_state", { probe: "db", state: "Failing" })]: begins },
    atMinute: 12,
    fires: {
      TwinrunServiceFailing: [
        {
          labels: { namespace: "shop", name: guest },
          summary: "shop/guest-3 is running, but its service returns errors or does not respond. Probe db fails.",
        },
      ],
    },
  },
  {
    when: "services suffer from a lost node, after their guests went on at the other one",
    series: {
      ...silence("node-a"),
      ...takenOver,
      ...ofKubernetes("node-a", "NotReady"),
      ...join(
        guests.map((each) => ({ [running(each)]: vanishes, [running(each).replace("node-a", "node-b")]: "_x10 1x50" })),
      ),
      ...allUnhealthy,
    },
    atMinute: 12,
    fires: { TwinrunNodeLost: [lost("node-a")] },
  },
  {
    when: "services suffer from maintenance",
    series: { ...ofKubernetes("node-a", "InMaintenance"), ...allUnhealthy },
    atMinute: 12,
    fires: {},
  },
  {
    when: "the probes of guests that are down fail",
    series: { ...isDown, ...allUnhealthy },
    atMinute: 12,
    fires: { TwinrunGuestNotRunning: stopped },
  },
];

const onlyCopy: AlertCase = {
  when: "a node has had the only copy of a running VM for an hour, and another that of a stopped VM",
  series: {
    [ofAgent("node-a", "twinrun_agent_info")]: "1x130",
    [ofOperator("twinrun_operator_leader")]: "1x130",
    [ofOperator("twinrun_node_only_copies", { node: "node-a", state: "Running" })]: "2x130",
    [ofOperator("twinrun_node_only_copies", { node: "node-b", state: "Stopped" })]: "1x130",
  },
  atMinute: 61,
  fires: {
    TwinrunOnlyCopy: [
      { labels: { node: "node-a" }, summary: "node-a has the only complete copy of a running VM: do not reboot it." },
    ],
  },
};

const retiredVolumes: AlertCase = {
  when: "one VM has had diverged volumes for an hour, and another a detached disk",
  series: {
    [ofAgent("node-a", "twinrun_agent_info")]: "1x130",
    [ofOperator("twinrun_operator_leader")]: "1x130",
    [ofOperator("twinrun_retired_volumes", { namespace: "shop", name: "db", reason: "Diverged" })]: "2x130",
    [ofOperator("twinrun_retired_volumes", { namespace: "shop", name: "web", reason: "Detached" })]: "2x130",
  },
  atMinute: 61,
  fires: {
    TwinrunVolumesRetired: [
      {
        labels: { namespace: "shop", name: "db" },
        summary: "shop/db has retired volumes that use storage until you release them.",
      },
    ],
  },
};

const cases = [...ofNodes, ...ofOneCases, ...ofServices, onlyCopy, retiredVolumes].map((each) => ({
  ...each,
  series: { ...baseline, ...each.series },
}));

const silent: Alert = { labels: {}, summary: "The cluster sends no metrics, so the state of its VMs is unknown." };

/** The case as a central Prometheus sees it. */
function moveToCluster({ when, series, atMinute, fires }: AlertCase, store: string): AlertCase {
  const central = when.includes("[alert-all-lost]") ? { TwinrunClusterSilent: [silent] } : fires;
  const relabel = ({ labels, summary }: Alert): Alert => ({
    labels: { ...labels, store },
    summary: `${store}: ${summary}`,
  });
  return {
    when,
    atMinute: central === fires ? atMinute : 16,
    series: Object.fromEntries(
      Object.entries(series).map(([name, values]) => [name.replace("{", `{store="${store}",`), values]),
    ),
    fires: Object.fromEntries(Object.entries(central).map(([name, alerts]) => [name, alerts.map(relabel)])),
  };
}

/** Puts the cases that end in the same minute into one Prometheus. Their nodes and VMs have the same names. */
function mergeClusters(clusters: readonly AlertCase[]): readonly AlertCase[] {
  return [...Map.groupBy(clusters, ({ atMinute }) => atMinute)].map(([atMinute, same]) => {
    const names = same.flatMap(({ fires }) => Object.keys(fires));
    const healthy = Object.entries(baseline).map(([name, values]) => [name, values.replace("x60", "x130")] as const);
    const bystander = moveToCluster({ when: "", series: Object.fromEntries(healthy), atMinute, fires: {} }, "healthy");
    return {
      when: `the cases of minute ${atMinute}`,
      atMinute,
      series: join([bystander, ...same].map(({ series }) => series)),
      fires: Object.fromEntries(names.map((name) => [name, same.flatMap(({ fires }) => fires[name] ?? [])])),
    };
  });
}

describeWith(["helm"], import.meta.filename)("the chart's rules", () => {
  test("each alert fires for the node that it is about, and no other does", () => {
    expect(evaluateAlerts(cases, renderRules())).toBe("");
    const tried = new Set(cases.flatMap(({ fires }) => Object.keys(fires)));
    expect(readRules().flatMap(({ alert }) => (tried.has(alert) ? [] : [alert]))).toEqual([]);
  });

  test("with a cluster label, each alert fires for its own cluster, whatever happens in the others", () => {
    const clusters = cases.map((each, index) => moveToCluster(each, `store-${index}`));
    expect(evaluateAlerts(mergeClusters(clusters), renderRules({ clusterLabel: "store" }))).toBe("");
  });

  test("with a cluster label, a Prometheus whose series lack it still reports missing components", () => {
    const missing = cases.filter(({ fires }) => "TwinrunOperatorMissing" in fires);
    expect(evaluateAlerts(missing, renderRules({ clusterLabel: "store" }))).toBe("");
  });
});
