import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { ABLATIONS } from "../../../../test/monitoring/layer-ablation.ts";
import { type Alter, type Conditions, SyntheticGuest } from "../../../../test/monitoring/synthetic-guest.ts";
import type { Layer, Slowdown } from "../../../api/monitoring-status.ts";

type Options = ConstructorParameters<typeof SyntheticGuest>[0];

const find = (slow: Conditions, options?: Options, usual: Conditions = {}): Slowdown =>
  new SyntheticGuest(options).run(120, usual).run(30, { ...usual, ...slow }).slowdown;

const SLOW_DISK = { latencyMs: 280, diskMs: 83 };
const STARVED_QEMU = { latencyMs: 140, vcpuWait: 0.8, mainLoopWait: 0.16, diskMs: 12, stopMs: 9, holdMs: 21 };
const LATE_ACK = { latencyMs: 240, holdMs: 214, acknowledgeMs: 208 };
const DURABLE: Options = { alter: (round) => ({ ...round, hasDurableCommits: true }) };
const DURABLE_MIRROR: Options = { ...DURABLE, mode: "HighAvailability" };
const BUSY = { latencyMs: 200, vcpuRun: 0.9, vcpuWait: 0.04 };

describe("each layer", () => {
  const causes: readonly (readonly [Layer, Conditions, Names])[] = [
    ["ClientLink", { latencyMs: 140, pathMs: 101 }, ["100 ms", "node-a"]],
    ["Disk", SLOW_DISK, ["240 ms", "orders-data", "node-a"]],
    ["NodeProcessor", STARVED_QEMU, "node-a"],
    ["ProcessorLimit", { ...STARVED_QEMU, throttled: 0.78 }, "orders"],
    ["Engine", { latencyMs: 120, engineWait: 0.5, holdMs: 64, acknowledgeMs: 50, diskMs: 8 }, "node-a"],
    ["Engine", { latencyMs: 100, standbyEngineWait: 0.6, holdMs: 74, acknowledgeMs: 68 }, "node-b"],
    ["ReplicationLink", LATE_ACK, ["200 ms", "node-a", "node-b"]],
    ["Resync", { ...LATE_ACK, resyncsCount: 1, rttMs: 150 }, "resync"],
    ["StandbyDisk", { ...LATE_ACK, standbyDiskMs: 32 }, ["orders-data", "node-b"]],
    ["GuestLoad", BUSY, "orders"],
    ["GuestMemory", { ...BUSY, pagesCount: 4_000, copyMs: 20, acknowledgeMs: 60, holdMs: 120 }, "orders"],
  ];

  test.each(causes)("%s is named, and the shares add up (%#)", (layer, slow, words) => {
    const { causes, says: message, shares, unexplainedMs, latencyMs, unmeasured, remedy } = find(slow);
    expect({ causes, unmeasured }).toEqual({ causes: [layer], unmeasured: undefined });
    expect(message).toEqual(textWith(words));
    expect(remedy).toBeDefined();
    expect(shares.reduce((sum, { ms }) => sum + ms, unexplainedMs)).toBeCloseTo(latencyMs - 40, 0);
  });

  test.each(causes)("%s without stats is reported as unmeasured, and no cause is named (%#)", (layer, slow) => {
    const { causes, says: message, unmeasured } = find(slow, { alter: ABLATIONS[layer] });
    expect(causes).toEqual([]);
    expect(unmeasured).toContain(layer);
    expect(message).toEqual(textWith(layer));
  });
});

describe("the verdict", () => {
  test("is unknown if the application sleeps", () => {
    expect(find({ latencyMs: 120 }).says).toEqual(textWith("orders", "10:42 UTC", "120 ms", "40", "80", "80 ms"));
  });

  test.each([
    [40.24, ["101", "101 ms"]],
    [40.26, "100 ms"],
  ])("never has a share that rounding has made larger than the whole (usually %d ms)", (usualMs, words) => {
    expect(find({ latencyMs: 140.74, pathMs: 200 }, {}, { latencyMs: usualMs }).says).toEqual(textWith(words));
  });

  test("names two layers that have 70 percent together, and none that have less", () => {
    const both = { pathMs: 49, diskMs: 11 };
    const { causes, says: message } = find({ ...both, latencyMs: 140 });
    expect(causes).toEqual(["ClientLink", "Disk"]);
    expect(message).toEqual(textWith("48", "100 ms", "node-a", "24 ms"));
    expect(find({ ...both, latencyMs: 160 }).causes).toEqual([]);
  });

  test("takes 70 percent for one layer while another is not measured", () => {
    const findBlind = (latencyMs: number): Slowdown => find({ latencyMs, diskMs: 23 }, { alter: ABLATIONS.ClientLink });
    expect(
      [find({ latencyMs: 240, pathMs: 121 }), find({ latencyMs: 240, pathMs: 121 }, { alter: ABLATIONS.Disk })].map(
        ({ causes }) => causes,
      ),
    ).toEqual([["ClientLink"], []]);
    expect(findBlind(110).causes).toEqual(["Disk"]);
  });

  test("is unknown if a contended node's waits have grown by no more than they vary", () => {
    const crowded = { latencyMs: 200, vcpuWait: 0.4, mainLoopWait: 0.2 };
    const guest = new SyntheticGuest().run(120, crowded).run(60, { latencyMs: 300, vcpuWait: 0.7, mainLoopWait: 0.35 });
    const { causes, says: message } = guest.slowdown;
    expect(causes).toEqual([]);
    expect(message).toEqual(textWith("100 ms"));
    const starved = new SyntheticGuest().run(120, crowded).run(60, { ...crowded, latencyMs: 340, vcpuRun: 0.08 });
    expect(starved.slowdown.causes).toEqual(["NodeProcessor"]);
  });

  test("takes 70 percent for the node if the guest was never idle, because more work of its own would not show", () => {
    const saturated = { latencyMs: 200, vcpuRun: 0.4, vcpuWait: 0.55, mainLoopWait: 0.1 };
    const crowdedOut = { vcpuRun: 0.2, vcpuWait: 0.78, mainLoopWait: 0.6 };
    const findCauses = (latencyMs: number): readonly Layer[] =>
      find({ ...crowdedOut, latencyMs }, {}, saturated).causes;
    expect([findCauses(400), findCauses(520)]).toEqual([["NodeProcessor"], []]);
  });

  test("is not a burst of the neighbours that the slowness has outlasted", () => {
    const guest = new SyntheticGuest().run(120).run(20, { ...STARVED_QEMU, latencyMs: 240 });
    expect(guest.run(5, LATE_ACK).slowdown.causes).toEqual(["NodeProcessor"]);
    expect(guest.run(5, LATE_ACK).slowdown).toMatchObject({ shares: [{ layer: "ReplicationLink", ms: 200 }] });
  });

  test("stays the node if only the requests of its burst end after the burst", () => {
    const guest = new SyntheticGuest().run(120).run(20, STARVED_QEMU);
    expect(guest.run(10, { latencyMs: [600, 40, 40, 40, 40] }).slowdown.shares[0]?.layer).toBe("NodeProcessor");
  });

  test("is unknown if no agent responds", () => {
    const alter: Alter = (round) => ({ ...round, primary: undefined, standby: undefined });
    expect(find(SLOW_DISK, { alter })).toMatchObject({ causes: [], unexplainedMs: 240 });
  });

  test("names what changed within a minute of the onset, as facts", () => {
    const edited: Alter = (round) => ({ ...round, changes: ["the spec was edited"] });
    const guest = new SyntheticGuest().run(60).run(5, {}, edited).run(120).run(20, { resyncsCount: 1 });
    const {
      causes,
      changes,
      says: message,
    } = guest.run(600, { ...SLOW_DISK, resyncsCount: 1, runningCount: 2 }).slowdown;
    expect(causes).toEqual(["Disk"]);
    expect(changes).toEqual([textWith("10:43 UTC", "node-a"), textWith("10:43 UTC", "node-a")]);
    expect(message).toEqual(textWith("10:43 UTC", "node-a"));
  });
});

describe("a shortage of CPU time is named within 15 s", () => {
  const contended = { latencyMs: 100, vcpuRun: 0.12, vcpuWait: 0.3, mainLoopWait: 0.1, engineWait: 0.04 };
  const crowdedOut = { latencyMs: 180, vcpuWait: 0.55, mainLoopWait: 0.19 };
  const findCauses = (usual: Conditions, slow: Conditions): readonly Layer[] | undefined =>
    new SyntheticGuest().run(120, usual).run(15, { ...usual, ...slow }).status.slowdown?.causes;

  test("if QEMU is crowded out on a contended node, but not in a burst that delays the engine alike", () => {
    expect(findCauses(contended, crowdedOut)).toEqual(["NodeProcessor"]);
    expect(findCauses(contended, { ...crowdedOut, engineWait: 0.09 })).toBeUndefined();
  });

  test("if a busy guest has one fast round in between", () => {
    const guest = new SyntheticGuest()
      .run(120)
      .run(5, BUSY)
      .run(5, { ...BUSY, latencyMs: 40 });
    expect(guest.run(5, BUSY).slowdown.causes).toEqual(["GuestLoad"]);
  });

  test.each<[string, Conditions, Conditions]>([
    ["gets little more than its share of a contended node", contended, { vcpuRun: 0.16, vcpuWait: 0.8 }],
    ["had only 30 percent of idle time left", { vcpuRun: 0.7 }, { vcpuRun: 0.95 }],
    ["still serves most requests at once", {}, { ...BUSY, latencyMs: [300, 40, 40, 300, 40] }],
  ])("if a busy guest %s", (_, usual, slow) => {
    expect(findCauses(usual, { latencyMs: 250, ...slow })).toEqual(["GuestLoad"]);
  });
});

describe("a symptom is charged to its cause", () => {
  test("the disk requests of other clients are not the probe's", () => {
    const slow = { latencyMs: 240, diskMs: 4 };
    expect(find(slow, {}, { requestsPerSecond: 200 })).toMatchObject({ causes: [] });
    expect(find(slow, {}, { requestsPerSecond: 200 }).unexplainedMs).toBeGreaterThan(190);
  });

  test("a slow disk is not charged with time that is measured on the link", () => {
    expect(find({ latencyMs: 140, pathMs: 101, diskMs: 300 }).causes).toEqual(["ClientLink"]);
  });

  test("time that may be a longer hold is not charged to a slower disk while checkpoints are not measured", () => {
    const slow = { latencyMs: 200, pagesCount: 4_000, copyMs: 20, acknowledgeMs: 60, holdMs: 120, diskMs: 23 };
    expect(find(slow).causes).toEqual(["GuestMemory"]);
    expect(find(slow, { alter: ABLATIONS.GuestMemory }).causes).toEqual([]);
  });

  test("a checkpoint that waits for disk requests is the disk's", () => {
    expect(find({ latencyMs: 340, diskMs: 83, stopMs: 52, holdMs: 64 }).shares).toMatchObject([
      { layer: "Disk", ms: 300 },
    ]);
  });

  test("an engine that waits as the guest does is the node's", () => {
    const { shares } = find({ ...STARVED_QEMU, latencyMs: 170, engineWait: 0.16, acknowledgeMs: 23, holdMs: 37 });
    expect(shares.map(({ layer }) => layer)).toEqual(["NodeProcessor"]);
  });

  test.each<[Layer, Conditions]>([
    ["GuestLoad", {}],
    ["GuestMemory", { pagesCount: 900, engineWait: 0.2, standbyEngineWait: 0.2, acknowledgeMs: 38, holdMs: 44 }],
  ])("a guest that gets more CPU time and waits more for it has lost none to the node, but to %s", (layer, slow) => {
    const { shares } = find({ latencyMs: 100, vcpuRun: 0.45, vcpuWait: 0.5, mainLoopWait: 0.3, ...slow });
    expect(shares).toMatchObject([{ layer, ms: 60 }]);
  });

  test("a request's CPU wait is no longer than that of the vCPUs", () => {
    const { shares, causes } = find({ latencyMs: 900, vcpuRun: 0.002, vcpuWait: 0.1 });
    expect([causes, shares[0]?.layer]).toEqual([[], "NodeProcessor"]);
    expect(shares[0]?.ms).toBeCloseTo(100, 0);
  });

  test("the waits of QEMU's main thread are the node's", () => {
    expect(find({ latencyMs: 100, mainLoopWait: 0.5 }).causes).toEqual(["NodeProcessor"]);
  });

  test("a clearly longer hold delays a response at most twice", () => {
    expect(find({ ...LATE_ACK, latencyMs: 540 })).toMatchObject({ causes: ["ReplicationLink"], unexplainedMs: 100 });
  });

  test("checkpoints that have more pages only because they are rarer are the link's", () => {
    expect(find({ ...LATE_ACK, requestsPerSecond: 2, pagesCount: 900 }).causes).toEqual(["ReplicationLink"]);
  });

  test("a standby's disk that is slower but keeps up costs nothing in FaultTolerant", () => {
    expect(find({ ...LATE_ACK, standbyDiskMs: 10 }).causes).toEqual(["ReplicationLink"]);
  });

  test("with durable commits a reply waits for the standby's disk, even if that keeps up", () => {
    const usual = { standbyDiskMs: 4, requestsPerSecond: 2 };
    const slow = { latencyMs: 130, standbyDiskMs: 34 };
    const shares = [{ layer: "StandbyDisk", ms: expect.closeTo(90, 0), subject: "volume orders-data on node-b" }];
    expect(find({ ...slow, holdMs: 104, acknowledgeMs: 98 }, DURABLE, usual).shares).toEqual(shares);
    expect(find(slow, DURABLE_MIRROR, usual).shares).toEqual(shares);
  });

  test("with durable commits a slow link is not the standby's disk", () => {
    expect(find(LATE_ACK, DURABLE).causes).toEqual(["ReplicationLink"]);
    expect(find({ latencyMs: 140, rttMs: 100.5 }, DURABLE_MIRROR).causes).toEqual(["ReplicationLink"]);
  });

  test.each([
    { what: "completes nothing", counters: () => ({ count: 3_600, ms: 7_200 }) },
    {
      what: "has completed only a part of a stall",
      counters: (count: number) => ({ count: 3_600 + count / 10, ms: 7_200 + 10 * count }),
    },
  ])("the link is not blamed while the standby's disk $what", ({ counters }) => {
    const alter: Alter = (round) => {
      const { standby } = round;
      const [disk] = standby?.side.disks ?? [];
      return standby === undefined || disk === undefined || disk.count <= 3_600
        ? round
        : {
            ...round,
            standby: { ...standby, side: { ...standby.side, disks: [{ ...disk, ...counters(disk.count - 3_600) }] } },
          };
    };
    expect(find(LATE_ACK, { alter })).toMatchObject({ causes: [], unexplainedMs: 200 });
  });

  test("each round trip includes the link's delay", () => {
    const { shares } = find({ latencyMs: 220, pathMs: 51 }, {}, { latencyMs: 70, roundTripsCount: 3 });
    expect(shares).toMatchObject([{ layer: "ClientLink", ms: 150 }]);
  });

  test.each<[Layer, Conditions]>([
    ["Disk", {}],
    ["ReplicationLink", { rttMs: 75 }],
    ["StandbyDisk", { standbyDiskMs: 80 }],
  ])("in HighAvailability slow disk requests can be %s", (layer, slow) => {
    const options = { mode: "HighAvailability" } as const;
    expect(find({ ...SLOW_DISK, ...slow }, options).causes).toEqual([layer]);
    expect(find({ ...SLOW_DISK, ...slow }, { ...options, alter: ABLATIONS[layer] }).causes).toEqual([]);
  });
});

describe("the remedy", () => {
  const command = "kubectl twinrun switchover orders --to node-b -n shop";

  test("for a slow disk is a switchover, which says what the disk may still cost", () => {
    expect(find(SLOW_DISK).remedy).toEqual({
      says: textWith("orders", "node-b", "2 ms"),
      command,
    });
  });

  const withSpare = (options: Options = {}, node = "node-c"): Options => ({
    ...options,
    alter: (round) => ({
      ...(options.alter?.(round) ?? round),
      findSpare: () => ({ node, placement: ["node-a", "node-b"] }),
    }),
  });
  const formatMove = (nodes: string): string =>
    `kubectl patch pvm orders -n shop --type merge -p '{"spec":{"placement":{"nodes":[${nodes}]}}}'`;

  test.each<[string, Options]>([
    ["every commit", DURABLE],
    ["every commit", DURABLE_MIRROR],
    ["every write", { mode: "HighAvailability" }],
  ])("for a slow disk is a move of its replica if %s would wait for it after a switchover (%#)", (wait, options) => {
    expect(find(SLOW_DISK, withSpare(options)).remedy).toEqual({
      says: textWith("orders-data on node-a", "node-c", "unprotected", "connections on the pod network", wait),
      command: formatMove('"node-c","node-b"'),
    });
    expect(find(SLOW_DISK, options).remedy).toEqual({ says: textWith("spec.placement", "spec.storage", wait) });
  });

  test("for the standby's slow disk is a move of that replica, with a command that fits into the status", () => {
    const slow = { ...LATE_ACK, standbyDiskMs: 32 };
    expect(find(slow, withSpare()).remedy?.command).toBe(formatMove('"node-a","node-c"'));
    expect(find(slow, withSpare()).remedy?.says).not.toContain("connections on");
    expect(find(slow, withSpare({}, "n".repeat(512))).remedy).toEqual({ says: textWith("spec.placement") });
  });

  test("for a contended node is a switchover to one that is not", () => {
    expect(find({ ...STARVED_QEMU, pressure: 0.9 }).remedy).toEqual({ says: textWith("agent on node-a"), command });
  });

  test.each<[Names, Conditions, Options]>([
    [["node-b", "60 ms"], { ...SLOW_DISK, standbyDiskMs: 60 }, {}],
    [[], { ...SLOW_DISK, isInSync: false }, {}],
    ["node-b", SLOW_DISK, { alter: ABLATIONS.StandbyDisk }],
    ["node-b", { ...STARVED_QEMU, pressure: 0.9, standbyPressure: 0.8 }, {}],
    [[], { ...STARVED_QEMU, throttled: 0.78, pressure: 0.9 }, {}],
  ])("is no switchover, and gives the reason (%#)", (words, slow, options) => {
    expect(find(slow, options).remedy).toEqual({ says: textWith(words) });
  });

  test("for several round trips in FaultTolerant is to keep connections", () => {
    const usual = { latencyMs: 70, roundTripsCount: 3 };
    const slow = { latencyMs: 220, holdMs: 64, acknowledgeMs: 58 };
    expect(find(slow, {}, usual).remedy?.says).toEqual(textWith("3", "128 ms"));
    expect(find({ latencyMs: 220 }, { mode: "HighAvailability" }, usual).remedy).toBeUndefined();
  });
});
