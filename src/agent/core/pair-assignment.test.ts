import { expect, test } from "@jest/globals";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../test/fixtures/api/guest-pair-rows.ts";
import { buildGuestPair, pairRecovery } from "../../../test/fixtures/cluster/resources.ts";
import { parseGuestPair } from "../../api/guest-pair.ts";
import { encodeNotes, NOTES_ANNOTATION } from "../../cluster/core/objects/guest-notes.ts";
import { planPair } from "./pair-assignment.ts";

const object = { namespace: "twinrun", name: "web", generation: 2 };
const recoveryDirectory = "/var/lib/twinrun/recovery";
const plan = (node: string, spec = {}, annotations = {}): ReturnType<typeof planPair> =>
  planPair(parseGuestPair(buildGuestPair(spec), "object"), { object, annotations, recoveryDirectory }, node);

test("each side gets its half: its own addresses, the peer's, and devices to look for", () => {
  expect(plan("node-a")?.assignment).toEqual({
    guest: "shop.web",
    mode: "FaultTolerant",
    peerNode: "node-b",
    firstPrimary: "node-a",
    port: 7_500,
    links: [
      {
        name: "direct",
        localHost: "node-a.example",
        peerHost: "node-b.example",
      },
    ],
    disks: [{ id: "system", device: "ua-system" }],
    qemu: { tag: "pod", namespace: "shop", instance: "web-node-a" },
    checkpoint: {
      maxAddedLatencyMs: 50,
      maxIntervalMs: 1_000,
    },
    failover: { detectionTimeoutMs: 500 },
    tracker: "auto",
    isReleasing: false,
  });
  expect(plan("node-b")?.assignment).toMatchObject({
    peerNode: "node-a",
    firstPrimary: "node-a",
    links: [
      {
        name: "direct",
        localHost: "node-b.example",
        peerHost: "node-a.example",
      },
    ],
  });
});

test("a node that has seen a quorum record never creates an initial one, whatever the roles", () => {
  const sides = [buildReportedSide("node-a", buildReport({ term: 3 }))];
  const pair = parseGuestPair(buildGuestPair({}, { sides }), "object");
  const firstPrimaryOn = (node: string): string | undefined =>
    planPair(pair, { object, annotations: {}, recoveryDirectory }, node)?.assignment.firstPrimary;
  expect(firstPrimaryOn("node-a")).toBe("node-b");
  // It has seen no record, and the roles do not name it.
  expect(firstPrimaryOn("node-b")).toBe("node-a");
});

test("pod-local disks are marked", () => {
  expect(plan("node-a", { disks: ["system", "settings"], podDisks: ["settings"] })?.assignment.disks).toEqual([
    { id: "system", device: "ua-system" },
    { id: "settings", device: "ua-settings", isOfPod: true },
  ]);
});

test("each node has its own uplinks, and a full resync is requested of both", () => {
  const { sides } = buildGuestPair()["spec"] as { readonly sides: readonly object[] };
  const spec = { sides: [{ ...sides[0], uplinks: ["eth0", "eth1"] }, sides[1]], fullResync: "2026-11-27" };
  expect(plan("node-a", spec)?.assignment).toMatchObject({ uplinks: ["eth0", "eth1"], fullResync: "2026-11-27" });
  expect(plan("node-b", spec)?.assignment).toMatchObject({ fullResync: "2026-11-27" });
  expect(plan("node-b", spec)?.assignment.uplinks).toBeUndefined();
});

test("each node gets its own and the peer's link capacity, if declared", () => {
  const { sides } = buildGuestPair()["spec"] as { readonly sides: readonly object[] };
  const spec = { sides: [{ ...sides[0], linkMiBPerSecond: 1_000 }, sides[1]] };
  expect(plan("node-a", spec)?.assignment.linkCapacity).toEqual({ ownMiBPerSecond: 1_000 });
  expect(plan("node-b", spec)?.assignment.linkCapacity).toEqual({ peerMiBPerSecond: 1_000 });
  expect(plan("node-a")?.assignment).not.toHaveProperty("linkCapacity");
});

test("a node outside the pair gets no assignment", () => {
  expect(plan("node-c")).toBeUndefined();
});

test("the role request is included", () => {
  const annotations = { "twinrun.dev/failover-from": "node-a" };
  const planned = plan("node-a", { intent: "Release", roles: { term: 3, primary: "node-b" } }, annotations);
  expect(planned?.request).toEqual({
    guest: "shop.web",
    object,
    roles: { term: 3, primary: "node-b" },
    failoverFrom: "node-a",
    isStartRequested: false,
    latestTerm: 0,
  });
  expect(planned?.assignment).toMatchObject({
    isReleasing: true,
    firstPrimary: "node-b",
  });
});

test("an agent gets the complete recovery order, with the policy's credential files in its pod", () => {
  const { policy, vault, objectiveSeconds, consistency, memory, tests, group, bandwidth, guest } = pairRecovery;
  const { assignment, request } = plan("node-b", { recovery: pairRecovery }) ?? {};
  expect(assignment?.recovery).toEqual({
    policy,
    vault,
    objectiveSeconds,
    consistency,
    memory,
    tests,
    group,
    bandwidth,
    timeZone: "Europe/Berlin",
    guest,
    tls: {
      certPath: "/etc/twinrun/recovery/far-away_tls.crt",
      keyPath: "/etc/twinrun/recovery/far-away_tls.key",
      caPath: "/etc/twinrun/recovery/far-away_ca.crt",
    },
    whenSuperseded: "Stop",
    directory: recoveryDirectory,
  });
  expect(request?.object.recoveryObjectiveSeconds).toBe(60);
});

test("both sides of a migration know the instance that runs, and a side remembers that the guest has moved", () => {
  const liveProtection = { attempt: "one", sourceNode: "node-a" };
  const reported = (node: string, attempt: string) => ({
    ...buildReportedSide(node, buildReport()),
    liveProtection: { attempt, phase: "Moved" },
  });
  const sides = [reported("node-a", "one"), reported("node-b", "earlier")];
  const pair = parseGuestPair(buildGuestPair({ liveProtection }, { sides }), "object");
  const [source, target] = ["node-a", "node-b"].map(
    (node) => planPair(pair, { object, annotations: {}, recoveryDirectory }, node)?.assignment.migration,
  );
  const common = { attempt: "one", instance: pair.spec.sides[0]?.vmi, maxPauseMs: 300, isCalledOff: false };
  expect(source).toEqual({ ...common, role: "source", hasMoved: true });
  expect(target).toEqual({ ...common, role: "target", hasMoved: false });
});

test.each([
  ["waits for its peer's boot", { restoredClaims: ["uid"], otherVolumesOn: "node-b" }, true],
  ["was selected", { restoredClaims: ["uid"], otherVolumesOn: "node-a" }, undefined],
  ["follows a peer that has booted", { restoredClaims: ["uid"] }, undefined],
  ["was not restored", { otherVolumesOn: "node-b" }, undefined],
])("only a restored replica is held, and only until its peer runs: it %s", (_, override, expected) => {
  const annotations = { [NOTES_ANNOTATION]: encodeNotes({ first: "node-a", machine: {}, override }, undefined) };
  expect(plan("node-a", {}, annotations)?.assignment.isHeld).toBe(expected);
});
