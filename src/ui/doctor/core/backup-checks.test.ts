import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import {
  buildClusterFacts,
  buildGuestFacts,
  buildNode,
  buildPod,
  buildWorkload,
} from "../../../../test/fixtures/ui/doctor-facts.ts";
import { buildCondition, buildVmView, nowMs } from "../../../../test/fixtures/ui/vm-views.ts";
import { type Json, mergeJson } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import { checkBackup } from "./backup-checks.ts";

const denied = { tag: "unknown", why: "forbidden", isDenied: true };
const check = (cluster: Json, guest: Json): ReturnType<typeof checkBackup> =>
  checkBackup({ ...buildClusterFacts(), ...cluster }, { ...buildGuestFacts(), ...guest });

const csi = { csi: { driver: "topolvm.io" } };
const classesOf = (driver: string): Json => known([{ metadata: {}, driver }]);

test.each([
  ["local-path", [{ hostPath: {} }], classesOf("topolvm.io"), "warning", "note", "shop/0 (no CSI driver)"],
  [
    "CSI without the snapshot API",
    [csi],
    { tag: "absent" },
    "warning",
    "note",
    "no VolumeSnapshotClass for topolvm.io",
  ],
  ["CSI with another driver's class", [csi], classesOf("other"), "warning", "note", "no VolumeSnapshotClass"],
  ["CSI and local-path", [csi, { local: {} }], classesOf("topolvm.io"), "warning", "note", "shop/1"],
  ["CSI with unreadable classes", [csi], denied, "warning", "unknown", "forbidden"],
  ["CSI with snapshots", [csi, csi], classesOf("topolvm.io"), "note", "ok", "each volume"],
])("a VM without a vault, on %s", (...row) => {
  const [, specs, snapshotClasses, backup, level, message] = row;
  const boundVolumes = specs.map((spec, index) => ({ claim: `shop/${index}`, volume: known({ metadata: {}, spec }) }));
  expect(check({ snapshotClasses }, { boundVolumes })).toMatchObject([
    { check: "Backup", level: backup, message: textWith("no copy") },
    { check: "VolumeSnapshots", level, message: textWith(message) },
  ]);
});

const vaultOn = (node: string): Json => ({ pods: known([buildPod("vault", node)]) });
const withBucket = mergeJson(buildWorkload("vault"), {
  spec: { template: { spec: { volumes: [{ name: "copies" }] } } },
});
const freshness = (status: "True" | "False" | "Unknown", reason: string): Json => ({
  conditions: [buildCondition("RecoveryPointFresh", status, reason, "as reported")],
});
const sides = [
  { node: "node-a", links: [{ name: "ring", host: "198.51.100.1" }] },
  { node: "node-b", links: [{ name: "ring", host: "198.51.100.2" }] },
];
const own = "twinrun-snapshots";

test.each([
  { when: "on another host", level: "ok", message: "5m old, in the vault at 192.0.2.20:7443" },
  {
    when: "without a point",
    status: { disasterRecovery: { newestPoint: null } },
    level: "warning",
    message: "no recovery",
  },
  {
    when: "that it has just got",
    status: { disasterRecovery: { policy: "old" } },
    level: "warning",
    message: "no recovery",
  },
  { when: "with a late point", status: freshness("False", "Late"), level: "warning", message: "5m old" },
  { when: "of which nothing is heard", status: freshness("Unknown", "NotReported"), level: "warning", message: "5m" },
  { when: "while it is stopped", status: freshness("Unknown", "NotRunning"), level: "note", message: "as reported" },
  { when: "at a link's address", host: "198.51.100.2", level: "warning", message: "on node-b, which is one of" },
  {
    when: "on a server that is down",
    policy: own,
    cluster: vaultOn("node-b"),
    status: { primary: null, standby: null },
    level: "warning",
    message: "on node-b",
  },
  {
    when: "in the cluster, and an unreadable GuestPair",
    policy: own,
    cluster: vaultOn("node-b"),
    pair: denied,
    level: "unknown",
    message: "forbidden",
  },
  {
    when: "behind a port of a third node",
    host: "10.0.0.1",
    cluster: { ...vaultOn("node-b"), nodes: known([buildNode("node-c")]), vaultHosts: ["twinrun-vault"] },
    level: "warning",
    message: "on node-b",
  },
  { when: "of an unreadable policy", cluster: { drPolicies: denied }, level: "unknown", message: "forbidden" },
  { when: "at its server's address", host: "10.0.0.1", level: "warning", message: "on node-a, which is one of" },
  {
    when: "for snapshots on its server",
    policy: own,
    cluster: vaultOn("node-b"),
    level: "warning",
    message: "on node-b",
  },
  { when: "for snapshots on a third node", policy: own, cluster: vaultOn("node-c"), level: "ok", message: "on node-c" },
  { when: "for snapshots that has no pod", policy: own, level: "unknown", message: "no pod" },
  {
    when: "behind the cluster's own Service",
    host: "[fd00::7]",
    cluster: { ...vaultOn("node-a"), vaultHosts: ["fd00::7"] },
    level: "warning",
    message: "on node-a",
  },
  {
    when: "on its server that copies to S3",
    policy: own,
    cluster: { ...vaultOn("node-a"), workloads: known([withBucket]) },
    level: "note",
    message: "S3",
  },
])("a VM with a vault $when", (row) => {
  const { policy = "far", host = "192.0.2.20", cluster, status = {}, pair = known({ spec: { sides } }) } = row;
  const disasterRecovery = { policy, newestPoint: new Date(nowMs - 300_000).toISOString() };
  const vm = mergeJson(buildVmView(), {
    spec: { disasterRecovery: { policyRef: { name: policy } } },
    status: mergeJson({ disasterRecovery, ...freshness("True", "Fresh") }, status),
  });
  const drPolicies = known([{ metadata: { name: policy }, spec: { target: { endpoint: `${host}:7443` } } }]);
  expect(check({ drPolicies, nodes: known([buildNode("node-a")]), ...cluster }, { vm, pair })).toMatchObject([
    { check: "Backup", level: row.level, message: textWith(row.message) },
  ]);
});
