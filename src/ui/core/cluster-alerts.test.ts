import { expect, test } from "@jest/globals";
import { buildVmWithProbeWarning } from "../../../test/fixtures/ui/probe-warning.ts";
import { buildCondition, buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { type AlertSources, listClusterAlerts } from "./cluster-alerts.ts";
import { summarizeProtection } from "./protection-summary.ts";

const healthy = buildVmView();
const withStatus = (status: ProtectedVmView["status"]): ProtectedVmView => ({
  ...healthy,
  status: { ...healthy.status, ...status },
});

const listKeys = (vms: readonly ProtectedVmView[], incidents: AlertSources["incidents"] = []): readonly string[] =>
  listClusterAlerts({
    machines: vms.map((vm) => ({ vm, summary: summarizeProtection(vm) })),
    nodes: [],
    sites: [],
    policies: [],
    incidents,
    nowMs: 0,
  }).map(({ key }) => key);

test("protected and stopped VMs raise no alert", () => {
  const stopped = buildVmView({ conditions: [buildCondition("Running", "False", "Stopped", "")] });
  expect(listKeys([healthy, stopped])).toEqual([]);
});

test("a critical incident ranks above a failed hardware change, and a warning below it", () => {
  const text = { code: "", startedAt: "", users: "", failed: "", done: "", remedy: "" };
  const incidents = [
    { ...text, incident: "certificates", severity: "warning" },
    { ...text, incident: "quorum", severity: "critical" },
  ];
  expect(listKeys([withStatus({ hardware: { phase: "RolledBack", cpus: 2 } })], incidents)).toEqual([
    "quorum",
    "resize/shop/web",
    "certificates",
  ]);
});

test("a tenant who cannot read policies still sees a missed RPO", () => {
  const conditions = [
    buildCondition("Ready", "True", "Protected", ""),
    buildCondition("RecoveryPointFresh", "False", "LinkTooSlow", ""),
  ];
  expect(listKeys([buildVmView({ conditions })])).toEqual(["rpo"]);
});

test("a probe's warning is an alert with the watchdog's subject", () => {
  expect(listKeys([buildVmWithProbeWarning()])).toEqual(["probe/shop/web/page"]);
});
