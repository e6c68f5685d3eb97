/**
 * Tests the Argo CD health scripts of config/argocd with the local Lua (Debian: lua5.4), and is skipped without one.
 * Argo CD runs them with gopher-lua, which implements Lua 5.1.
 */
import { describe, expect, test } from "@jest/globals";
import { encodeTime } from "../../src/lib/encode-time.ts";
import { healthOf, lua } from "../fixtures/cluster/argocd-health.ts";

type Json = Readonly<Record<string, unknown>>;

if (lua === undefined) {
  process.stderr.write("SKIPPED in argocd.system.test.ts: there is no Lua (Debian: apt-get install lua5.4)\n");
}

const metadata = { name: "web", generation: 2 };
const condition = (type: string, status: string, reason: string): Json => ({
  type,
  status,
  reason,
  message: `${reason}.`,
});
const settled = condition("Stalled", "False", "NotStalled");
const withPower = (phase: string): Json => ({
  power: { phase, message: `${phase}.` },
  conditions: [condition("Ready", "False", "NotRunning")],
});

(lua === undefined ? describe.skip : describe)("Argo CD shows", () => {
  test.each<[string, Json, string]>([
    ["a new one", {}, "Progressing: waiting for the operator"],
    [
      "a changed one",
      { status: { observedGeneration: 1, conditions: [condition("Ready", "True", "Protected")] } },
      "Progressing: waiting for the operator to reconcile the latest spec",
    ],
    [
      "one being made",
      { status: { conditions: [condition("Ready", "False", "Creating"), settled] } },
      "Progressing: Creating.",
    ],
    [
      "one being copied",
      { status: { conditions: [condition("Ready", "False", "Synchronising"), settled] } },
      "Progressing: Synchronising.",
    ],
    [
      "a protected one",
      { status: { observedGeneration: 2, conditions: [condition("Ready", "True", "Protected"), settled] } },
      "Healthy: Protected.",
    ],
    [
      "one alone",
      { status: { conditions: [condition("Ready", "False", "Unprotected"), settled] } },
      "Degraded: Unprotected.",
    ],
    [
      "one that cannot fail over",
      { status: { conditions: [condition("Ready", "False", "FailoverBlocked"), settled] } },
      "Degraded: FailoverBlocked.",
    ],
    [
      "one that changes too much memory",
      { status: { conditions: [condition("Ready", "False", "NotConverging"), settled] } },
      "Degraded: NotConverging.",
    ],
    [
      "one that does not run",
      { status: { conditions: [condition("Ready", "False", "NotRunning")] } },
      "Degraded: NotRunning.",
    ],
    [
      "one that is stopped as specified",
      { spec: { runState: "Stopped" }, status: withPower("Stopped") },
      "Healthy: Stopped.",
    ],
    ["one that is stopped against its spec", { spec: {}, status: withPower("Stopped") }, "Degraded: NotRunning."],
    ["one that starts", { spec: {}, status: withPower("Starting") }, "Progressing: Starting."],
    [
      "one that waits for a person",
      {
        status: { conditions: [condition("Ready", "False", "Stalled"), condition("Stalled", "True", "NodesMissing")] },
      },
      "Degraded: NodesMissing.",
    ],
    [
      "one being deleted",
      { metadata: { ...metadata, deletionTimestamp: "2026-01-31T08:30:00Z" }, status: { conditions: [settled] } },
      "Progressing: deletion is in progress",
    ],
  ])("of ProtectedVMs %s", (_what, object, health) => {
    expect(healthOf("ProtectedVM", { metadata, ...object })).toBe(health);
  });

  test.each([
    { what: "has just booted", unready: 90, running: 60, healthy: "True", health: "Progressing" },
    { what: "got no standby after its boot", unready: 400, running: 360, healthy: "True", health: "Degraded" },
    { what: "has lost its standby since", unready: 30, running: 60, healthy: "True", health: "Degraded" },
    { what: "has booted after a fault", unready: 90, running: 60, healthy: "False", health: "Degraded" },
  ])("of an unprotected VM that $what", ({ unready, running, healthy, health }) => {
    const ago = (seconds: number): string => encodeTime(Date.now() - seconds * 1_000);
    const conditions = [
      { ...condition("Ready", "False", "Unprotected"), lastTransitionTime: ago(unready) },
      { ...condition("Running", "True", "Running"), lastTransitionTime: ago(running) },
      { type: "ComponentsHealthy", status: healthy },
    ];
    expect(healthOf("ProtectedVM", { metadata, status: { conditions } })).toBe(`${health}: Unprotected.`);
  });

  test.each<[string, Json, string]>([
    ["a new one", {}, "Progressing: no agent has reported yet"],
    [
      "one without a quorum",
      {
        status: {
          sides: [
            {
              node: "a",
              role: "primary",
              state: "protected",
              conditions: [condition("QuorumReachable", "False", "Unreachable")],
            },
          ],
        },
      },
      "Degraded: a: Unreachable.",
    ],
    [
      "a protected one",
      {
        status: {
          sides: [
            { node: "b", role: "standby", state: "ready" },
            { node: "a", role: "primary", state: "protected" },
          ],
        },
      },
      "Healthy: a is the primary: protected",
    ],
    [
      "one alone",
      { status: { sides: [{ node: "a", role: "primary", state: "alone" }] } },
      "Progressing: a is the primary: alone",
    ],
    [
      "one in trouble",
      { status: { sides: [{ node: "a", role: "starting", state: "starting", trouble: "no shim" }] } },
      "Degraded: a: no shim",
    ],
  ])("of GuestPairs %s", (_what, object, health) => {
    expect(healthOf("GuestPair", { metadata, ...object })).toBe(health);
  });

  const [ready, unready] = ["True", "False"].map((status) => ({ type: "Ready", status }));
  const paused = {
    printableStatus: "Paused",
    created: true,
    conditions: [unready, { type: "Paused", status: "True" }],
  };
  const elsewhere = { annotations: { "twinrun.dev/primary-node": "b" } };

  test.each<[string, Json]>([
    ["Progressing: waiting for KubeVirt", {}],
    ["Progressing: Starting", { status: { printableStatus: "Starting", created: true, conditions: [unready] } }],
    ["Healthy: Running", { status: { printableStatus: "Running", created: true, conditions: [ready] } }],
    ["Suspended: Stopped", { status: { printableStatus: "Stopped", conditions: [unready] } }],
    ["Suspended: Paused", { status: paused }],
    ["Healthy: the VM runs on b", { metadata: elsewhere, status: paused }],
    ["Progressing: deletion is in progress", { metadata: { ...elsewhere, deletionTimestamp: "2026-01-31T08:30:00Z" } }],
  ])("of a VirtualMachine %s", (health, object) => {
    expect(healthOf("VirtualMachine", { metadata, ...object })).toBe(health);
  });
});
