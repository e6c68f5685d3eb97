import { describe, expect, test } from "@jest/globals";
import type { DomainReport } from "./domain-report.ts";
import { planMergePatch } from "./merge-patch.ts";
import {
  decidePhase,
  type LauncherPod,
  type ObservedVmi,
  outdatedLabel,
  planVmiLabels,
  planVmiStatus,
} from "./vmi-status.ts";
import type { Condition, Vmi, VmiPhase } from "./vmi.ts";

const now = "2026-01-01T00:00:00Z";

const aVmi = (phase?: VmiPhase, conditions: readonly Condition[] = []): Vmi => ({
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachineInstance",
  metadata: { name: "web", namespace: "shop", uid: "1" },
  spec: { domain: { devices: {} } },
  ...(phase === undefined ? {} : { status: { phase, conditions } }),
});

function aPod(phase: string, isReady = false): LauncherPod {
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "virt-launcher-web", namespace: "shop", uid: "2" },
    spec: { nodeName: "node-a" },
    status: {
      phase,
      conditions: [{ type: "Ready", status: isReady ? "True" : "False", reason: "ReadinessGatesNotReady" }],
      containerStatuses: [{ name: "compute", state: phase === "Running" ? { running: {} } : {} }],
    },
  };
}

const observe = (vmi: Vmi, pod?: LauncherPod, report?: DomainReport): ObservedVmi => ({
  vmi,
  pod,
  report,
  error: undefined,
  claims: new Map(),
  now,
});

const running: DomainReport = { state: "running", reason: "booted" };
const ended = (reason: string): DomainReport => ({ state: "ended", reason });

describe("the phase", () => {
  test.each<[when: string, observed: ObservedVmi, phase: VmiPhase]>([
    ["new", observe(aVmi()), "Pending"],
    ["with a pod", observe(aVmi("Pending"), aPod("Pending")), "Scheduling"],
    ["with a launcher", observe(aVmi("Scheduling"), aPod("Running")), "Scheduled"],
    ["with a domain", observe(aVmi("Scheduled"), aPod("Running"), running), "Running"],
    ["whose launcher is out of sight", observe(aVmi("Running"), aPod("Running")), "Running"],
    ["shut down by its guest", observe(aVmi("Running"), aPod("Running"), ended("Shutdown")), "Succeeded"],
    ["whose QEMU was killed", observe(aVmi("Running"), aPod("Running"), ended("Failed")), "Failed"],
    ["whose pod failed unseen", observe(aVmi("Running"), aPod("Failed")), "Failed"],
    ["whose pod is no more", observe(aVmi("Running")), "Failed"],
    ["that is over", observe(aVmi("Succeeded"), aPod("Failed")), "Succeeded"],
  ])("of a VMI %s", (_, observed, phase) => {
    expect(decidePhase(observed)).toBe(phase);
  });
});

test("an unchanged status is not rewritten after the API server has dropped nulls in lists", () => {
  const observed = observe(aVmi("Running"), aPod("Running"), running);
  const status = planVmiStatus(observed);
  const stored = JSON.parse(JSON.stringify(status), (_, value: unknown) => value ?? undefined) as typeof status;
  const again = planVmiStatus({ ...observed, vmi: { ...observed.vmi, status: stored } });
  expect(planMergePatch({ status: stored }, { status: again })).toBeUndefined();
});

test("the address on a Multus network is known once the guest has run, and stays known while it is paused", () => {
  const spec = {
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
    domain: {
      firmware: { kernelBoot: { kernelArgs: "quiet twinrun.ip=10.77.0.61/24" } },
      devices: { interfaces: [{ name: "lan" }] },
    },
  };
  const vmi = { ...aVmi("Running"), spec };
  const paused = { state: "paused", reason: "user" };
  expect(planVmiStatus(observe(vmi, aPod("Running"), paused)).interfaces?.[0]).not.toHaveProperty("ipAddress");
  const status = planVmiStatus(observe(vmi, aPod("Running"), running));
  expect(status.interfaces).toMatchObject([{ name: "lan", ipAddress: "10.77.0.61" }]);
  expect(planVmiStatus(observe({ ...vmi, status }, aPod("Running"), paused)).interfaces).toEqual(status.interfaces);
});

test("a VMI is labelled outdated while its pod has another image than new pods get", () => {
  const pod = { ...aPod("Running"), spec: { containers: [{ name: "compute", image: "launcher:v1.9.0" }] } };
  const vmi = aVmi("Running");
  const status = planVmiStatus(observe(vmi, pod, running));
  expect(status).toMatchObject({ launcherContainerImageVersion: "launcher:v1.9.0" });
  const labels = planVmiLabels(vmi, status, "launcher:v1.7.0");
  expect(labels).toEqual({ [outdatedLabel]: "" });
  expect(planVmiLabels({ ...vmi, metadata: { ...vmi.metadata, labels } }, status, "launcher:v1.9.0")).toEqual({});
  expect(planVmiLabels(aVmi(), planVmiStatus(observe(aVmi())), "launcher:v1.7.0")).toEqual({});
});

describe("conditions", () => {
  const typesOf = (observed: ObservedVmi): string[] =>
    (planVmiStatus(observed).conditions ?? []).map(({ type, status }) => `${type}=${status}`);

  test.each<[report: DomainReport, conditions: string[]]>([
    [running, ["Ready=True"]],
    [{ state: "paused", reason: "user" }, ["Ready=True", "Paused=True"]],
    [{ state: "paused", reason: "I/O error" }, ["Ready=True", "Paused=True"]],
    [{ state: "paused", reason: "unknown" }, ["Ready=True"]],
  ])("of a domain that is %j", (report, conditions) => {
    expect(typesOf(observe(aVmi("Running"), aPod("Running", true), report))).toEqual(conditions);
  });

  test("take their readiness from the pod, and their time from when they changed", () => {
    const before = { type: "Ready", status: "False", lastTransitionTime: "2025-01-01T00:00:00Z" } as const;
    const [same] = planVmiStatus(observe(aVmi("Running", [before]), aPod("Running"), running)).conditions ?? [];
    expect(same).toMatchObject({ status: "False", lastTransitionTime: before.lastTransitionTime });
    const ready = planVmiStatus(observe(aVmi("Running", [before]), aPod("Running", true), running));
    expect(ready.conditions).toMatchObject([{ status: "True", lastTransitionTime: now }]);
  });
});
