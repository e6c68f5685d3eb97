import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { type Alter, SyntheticGuest } from "../../../../test/monitoring/synthetic-guest.ts";
import type { MonitoringRound } from "./monitoring-round.ts";
import { evaluateSlo } from "./objective.ts";

const SLOW_DISK = { latencyMs: 280, diskMs: 83 };
const MOVED = { node: "node-b", instance: "second" };
const REFUSED = { latencyMs: [undefined, undefined, undefined, undefined, undefined] };
const gone: Alter = (round) => ({ ...round, probed: { problem: "the prober does not answer" } });
const healthyGuest = (...options: ConstructorParameters<typeof SyntheticGuest>): SyntheticGuest =>
  new SyntheticGuest(...options).run(120);

describe("detection", () => {
  test("a slowdown is reported once after ten seconds, with its onset, and once when it has ended", () => {
    const guest = healthyGuest().run(5, SLOW_DISK);
    expect(guest.tags).toEqual([]);
    expect(guest.run(5, SLOW_DISK).tags).toEqual(["slowdownBegan"]);
    expect(guest.run(600, SLOW_DISK).slowdown).toMatchObject({ since: "2026-03-02T10:42:00Z", healthyMs: 40 });
    expect(evaluateSlo(guest.status)).toEqual({ status: "False", reason: "Slow", message: guest.slowdown.says });
    expect(guest.run(30).tags).toEqual(["slowdownBegan", "slowdownEnded"]);
    expect(guest.slowdown).toMatchObject({ latencyMs: 280, causes: ["Disk"], until: expect.any(String) });
    expect(evaluateSlo(guest.status).status).toBe("True");
  });

  test.each([
    [10, 24, []],
    [10, 26, ["slowdownBegan"]],
    [100, 139, []],
    [100, 141, ["slowdownBegan"]],
  ])("from %i ms to %i ms gives %j: it takes 15 ms and 40 percent", (healthyMs, latencyMs, tags) => {
    expect(new SyntheticGuest().run(600, { latencyMs: healthyMs }).run(60, { latencyMs }).tags).toEqual(tags);
  });

  test("a spike is not a slowdown, misses no objective, and does not hide the next slowdown", () => {
    const guest = healthyGuest({ objective: { latencyMs: 100, percent: 100 } });
    guest.run(5, { latencyMs: [40, 40, 2_500] }).run(5, { latencyMs: [900, 40, 40, 40, 40] });
    expect(guest.run(60).tags).toEqual([]);
    expect(guest.run(10, { latencyMs: 90 }).tags).toEqual(["slowdownBegan"]);
  });

  test("some slow requests in every round are a slowdown after half a minute", () => {
    const some = { latencyMs: [40, 40, 300, 40, 40] };
    expect(healthyGuest().run(25, some).tags).toEqual([]);
    expect(healthyGuest().run(30, some).tags).toEqual(["slowdownBegan"]);
  });

  test("the onset is the request at which the times changed, not a round that was slower by chance", () => {
    const guest = healthyGuest()
      .run(5, { latencyMs: 57 })
      .run(5, { latencyMs: [40, 40, 280, 280, 280] });
    expect(guest.tags).toEqual([]);
    expect(guest.run(10, SLOW_DISK).slowdown).toMatchObject({ since: "2026-03-02T10:42:07Z", latencyMs: 280 });
  });

  test("a burst of six seconds is no slowdown, though it makes two rounds slow", () => {
    const guest = healthyGuest().run(5, { latencyMs: [40, 200, 200, 200, 200] });
    expect(guest.run(5, { latencyMs: [200, 200, 40, 40, 40] }).run(30).tags).toEqual([]);
  });

  test("a mild slowdown is reported after 15 s, though some of its rounds are below the threshold", () => {
    const guest = healthyGuest().run(5, { latencyMs: 54 }).run(5, { latencyMs: 62 });
    expect(guest.tags).toEqual([]);
    expect(guest.run(5, { latencyMs: 55 }).tags).toEqual(["slowdownBegan"]);
  });

  test("the usual rounds before a slowdown do not end it", () => {
    const guest = healthyGuest().run(10, { latencyMs: 54 }).run(5, { latencyMs: 66 });
    expect(guest.run(5, { latencyMs: 50 }).tags).toEqual(["slowdownBegan"]);
  });

  test("a service that hovers at the threshold has one slowdown", () => {
    const guest = healthyGuest();
    for (let turn = 0; turn < 20; turn += 1) {
      guest.run(20, { latencyMs: 60 }).run(40, { latencyMs: 54 });
    }
    expect(guest.tags).toEqual(["slowdownBegan"]);
  });

  test("mild fluctuations are reported only until they are learned, and larger ones still are", () => {
    const guest = new SyntheticGuest();
    const swing = (times: number): number => {
      for (let turn = 0; turn < times; turn += 1) {
        guest.run(40, { latencyMs: 75 }).run(60, { latencyMs: 45 });
      }
      return guest.effects.length;
    };
    guest.run(300, { latencyMs: 45 });
    const reportedCount = swing(5);
    expect([reportedCount > 0, swing(20)]).toEqual([true, reportedCount]);
    expect(guest.run(15, { latencyMs: 200 }).tags.slice(reportedCount)).toEqual(["slowdownBegan"]);
  });

  test("two probes that are slow are one slowdown, of the one that is affected more", () => {
    const second: Alter = (round) => {
      const [probe] = round.spec.probes ?? [];
      const shop = "probes" in round.probed ? (round.probed.probes["shop"] ?? []) : [];
      const probes = { shop, constructor: shop.map((sample) => ({ ...sample, ms: 2 * sample.ms })) };
      const spec = { probes: probe && [probe, { ...probe, name: "constructor" }] };
      return { ...round, spec, probed: { ...round.probed, probes } };
    };
    const guest = healthyGuest({ alter: second }).run(30, SLOW_DISK);
    expect([guest.tags, guest.slowdown.probe]).toEqual([["slowdownBegan"], "constructor"]);
  });
});

describe("on a contended node", () => {
  const CROWDED = { latencyMs: 100, vcpuRun: 0.1, vcpuWait: 0.3 };
  const BURST = { ...CROWDED, latencyMs: 170, vcpuWait: 0.4 };
  const crowdedGuest = (...options: ConstructorParameters<typeof SyntheticGuest>): SyntheticGuest =>
    new SyntheticGuest(...options).run(120, CROWDED);

  test("a burst of the neighbours is no slowdown", () => {
    const guest = crowdedGuest().run(25, BURST);
    expect([guest.state, guest.run(60, CROWDED).tags]).toEqual(["Met", []]);
  });

  test.each([
    [145, 60],
    [170, 35],
    [360, 10],
  ])("%i ms without a cause are reported after %i s, with their onset", (latencyMs, seconds) => {
    const guest = crowdedGuest().run(seconds, { ...BURST, latencyMs });
    expect([guest.tags, guest.slowdown.since]).toEqual([["slowdownBegan"], "2026-03-02T10:42:00Z"]);
  });

  test("a burst is no slowdown although the stats prove it, unless it lasts", () => {
    const proved = { ...BURST, vcpuWait: 0.9 };
    const guest = crowdedGuest().run(25, proved);
    expect(guest.tags).toEqual([]);
    expect(guest.run(10, proved).slowdown.causes).toEqual(["NodeProcessor"]);
  });

  test("the usual waits are not known in the first minute, so uneven slowness without a cause may be a burst", () => {
    const guest = new SyntheticGuest()
      .run(20, CROWDED)
      .run(25, { ...BURST, latencyMs: [130, 190, 130, 200, 200], vcpuWait: 0.25 });
    expect(guest.tags).toEqual([]);
  });

  test.each([
    ["that has another cause", { ...BURST, pathMs: 61 }, {}],
    ["during which the guest waits no more than usual", { ...BURST, vcpuWait: 0.25 }, {}],
    ["that is larger than the added waits explain", { ...BURST, latencyMs: 200 }, {}],
    ["that misses the objective", BURST, { objective: { latencyMs: 150 } }],
  ])("a slowdown %s is reported at once", (_, slow, options) => {
    expect(crowdedGuest(options).run(10, slow).tags).toEqual(["slowdownBegan"]);
  });
});

describe("the healthy window", () => {
  test("does not follow a service that gets slower minute by minute", () => {
    const guest = new SyntheticGuest().run(1_800);
    for (let minute = 1; minute <= 20; minute += 1) {
      guest.run(60, { latencyMs: 40 + 2 * minute });
    }
    expect(guest.tags).toEqual(["slowdownBegan"]);
    expect(guest.slowdown.healthyMs).toBeLessThan(45);
  });

  test("forgets how slow a guest was while it started", () => {
    const guest = new SyntheticGuest().run(60, { latencyMs: 900 }).run(120);
    expect(guest.status.probes[0]?.healthyMs).toBe(40);
  });

  test.each([
    ["becomes what has lasted for a day", undefined, ["slowdownBegan", "slowdownEnded"], 90],
    ["never becomes what misses the objective", { latencyMs: 80 }, ["slowdownBegan"], 40],
  ])("%s", (_, objective, tags, healthyMs) => {
    const guest = healthyGuest(objective && { objective }).run(60, { latencyMs: 90 });
    guest.atMs += 86_400_000 - 300_000;
    // The day passes for the slowdown only; the probe was measured all the time.
    const probes = [...guest.monitor.probes].map(
      ([name, known]) => [name, { ...known, track: { ...known.track, measuredAtMs: guest.atMs } }] as const,
    );
    guest.monitor = { ...guest.monitor, probes: new Map(probes) };
    expect(guest.run(200, { latencyMs: 90 }).tags).toEqual(["slowdownBegan"]);
    expect(guest.run(200, { latencyMs: 90 }).tags).toEqual(tags);
    expect(guest.status.probes[0]?.healthyMs).toBe(healthyMs);
    expect(guest.slowdown.says).toEqual(textWith());
  });

  test("is reset when the probe is edited", () => {
    const edited: Alter = (round) => ({
      ...round,
      spec: { probes: round.spec.probes?.map((probe) => ({ ...probe, reconnect: true })) },
    });
    expect(healthyGuest().run(60, { latencyMs: 120 }, edited).tags).toEqual([]);
  });

  test("is that of a protected guest", () => {
    const alone = { latencyMs: 22, holdMs: 0, isInSync: false };
    expect(new SyntheticGuest().run(120, alone).run(120).tags).toEqual([]);
    expect(healthyGuest().run(1_800, alone).run(120).tags).toEqual([]);
  });
});

describe("the objective", () => {
  const objective = { latencyMs: 100 };

  test("stays met during a slowdown within it, which is still reported", () => {
    const guest = healthyGuest({ objective }).run(30, { latencyMs: 85, diskMs: 18 });
    expect([guest.tags, guest.state, guest.slowdown.causes]).toEqual([["slowdownBegan"], "Met", ["Disk"]]);
    expect(evaluateSlo(guest.status)).toMatchObject({ status: "True", reason: "Met" });
  });

  test("decides for a service that is slow from the first day, whose shares are those of the whole time", () => {
    const guest = new SyntheticGuest({ objective }).run(600, SLOW_DISK);
    expect([guest.tags, guest.state, guest.slowdown.healthyMs]).toEqual([["slowdownBegan"], "Slow", undefined]);
    expect(guest.slowdown.says).toEqual(
      textWith("orders", "10:40 UTC", "280 ms", "100", "258", "orders-data", "node-a"),
    );
    expect(guest.run(30).tags).toEqual(["slowdownBegan", "slowdownEnded"]);
  });

  test.each([
    [99, "Slow", ["slowdownBegan"]],
    [95, "Met", []],
  ])("of %i percent is %s if one request in 50 is late", (percent, state, tags) => {
    const guest = healthyGuest({ objective: { ...objective, percent } });
    for (let turn = 0; turn < 24; turn += 1) {
      guest.run(45).run(5, { latencyMs: [40, 40, 110, 40, 40] });
    }
    expect([guest.state, guest.tags, guest.status.probes[0]?.withinPercent]).toEqual([state, tags, 98]);
    expect(guest.status.slowdown?.causes ?? []).toEqual([]);
    expect(guest.run(300).state).toBe("Met");
  });

  test("is not known without a status", () => {
    expect(evaluateSlo(undefined)).toMatchObject({ status: "Unknown", reason: "NotMeasured" });
  });
});

describe("a probe that fails", () => {
  test("is reported once, with the prober's message, and once when it recovers", () => {
    const guest = healthyGuest().run(120, REFUSED);
    const message = "probe shop fails: port 80 refuses connections; start the service";
    expect(guest.effects).toEqual([{ tag: "probeFailed", probe: "shop", message }]);
    expect(evaluateSlo(guest.status)).toEqual({ status: "False", reason: "Failing", message });
    expect([guest.run(15).tags, guest.state]).toEqual([["probeFailed", "probeRecovered"], "Met"]);
  });

  test("once is not reported; every other time it is", () => {
    const guest = healthyGuest().run(5, { latencyMs: [40, undefined, 40, 40, 40] });
    expect(guest.run(60).tags).toEqual([]);
    expect(guest.run(300, { latencyMs: [40, undefined, 40, undefined, 40] }).tags).toEqual(["probeFailed"]);
  });

  const responding =
    (shop: object[]): Alter =>
    (round) =>
      ({ ...round, probed: { ...round.probed, probes: { shop } } }) as MonitoringRound;
  const sample = { ageMs: 0, ms: 3_500, phases: {}, roundTripsCount: 1 };
  const hanging = { ...sample, isPending: true, failure: { code: "TimedOut", message: "no answer" } };

  test("may hang; one that takes seconds is only slow", () => {
    expect(healthyGuest().run(15, {}, responding([hanging])).state).toBe("Failing");
    expect(healthyGuest().run(300, {}, responding([sample, hanging])).tags).toEqual(["slowdownBegan"]);
  });

  test("by hanging a second time is a slowdown, whose cause is in the stats from before the layers stalled", () => {
    const backlog = { requestsPerSecond: 0.4, holdMs: 5_000, acknowledgeMs: 4_000, standbyDiskMs: 600 };
    const guest = healthyGuest().run(5, backlog, responding([{ ...sample, ms: 5_200 }]));
    expect(guest.tags).toEqual([]);
    guest.run(5, { requestsPerSecond: 0 }, responding([{ ...hanging, ms: 4_800 }]));
    expect(guest.slowdown).toMatchObject({ latencyMs: 5_000, causes: ["StandbyDisk"] });
  });

  test("once for ten seconds is a spike; continued timeouts are a slowdown too", () => {
    const timedOut = responding([{ ...hanging, ms: 10_000, isPending: false }]);
    const stall = (guest: SyntheticGuest): SyntheticGuest =>
      guest.run(5, {}, responding([hanging])).run(5, {}, timedOut);
    expect(stall(healthyGuest()).run(60).tags).toEqual([]);
    expect(stall(stall(healthyGuest())).tags).toEqual(["probeFailed", "slowdownBegan"]);
  });

  test("by hanging for ever has one slowdown, which is closed", () => {
    const guest = healthyGuest().run(1_800, {}, responding([{ ...hanging, ms: 10_000, isPending: false }]));
    expect(guest.tags).toEqual(["probeFailed", "slowdownBegan", "slowdownEnded"]);
  });

  test("from its first request on is never reported as on time", () => {
    const guest = new SyntheticGuest().run(5, {}, responding([hanging]));
    const message = "probe shop is not measured: its first requests have failed: no answer";
    expect(evaluateSlo(guest.status)).toEqual({ status: "Unknown", reason: "NotMeasured", message });
    expect(guest.run(10, {}, responding([hanging])).state).toBe("Failing");
  });

  test("for ten minutes closes the slowdown that came before", () => {
    const guest = healthyGuest().run(30, SLOW_DISK).run(590, REFUSED);
    expect(guest.tags).toEqual(["slowdownBegan", "probeFailed"]);
    expect([guest.run(60, REFUSED).tags.slice(2), guest.state]).toEqual([["slowdownEnded"], "Failing"]);
    expect(guest.slowdown.says).toEqual(textWith());
  });

  test("because its password is missing is not measured", () => {
    const failure = { code: "NoCredentials", message: "the Secret is missing" };
    const guest = healthyGuest().run(30, {}, responding([{ ...sample, failure }]));
    expect([guest.state, guest.tags]).toEqual(["Unknown", []]);
  });
});

describe("without good measurements", () => {
  test("a prober that is gone makes the condition Unknown, and neither begins nor ends a slowdown", () => {
    const guest = healthyGuest().run(60, SLOW_DISK, gone);
    const message = "probe shop is not measured: the prober does not answer";
    expect([evaluateSlo(guest.status), guest.tags]).toEqual([
      { status: "Unknown", reason: "NotMeasured", message },
      [],
    ]);
    expect(guest.run(30, SLOW_DISK).run(120, {}, gone).run(30, SLOW_DISK).tags).toEqual(["slowdownBegan"]);
  });

  test("a slowdown that is unmeasured for ten minutes is closed with an explanation", () => {
    const guest = healthyGuest().run(30, SLOW_DISK).run(620, {}, gone);
    expect(guest.tags).toEqual(["slowdownBegan", "slowdownEnded"]);
    expect(guest.slowdown.says).toEqual(textWith());
  });

  test("a starved prober measures itself", () => {
    const guest = healthyGuest().run(60, { latencyMs: 300, pathMs: 200, proberWait: 0.6 });
    expect([guest.state, guest.tags]).toEqual(["Unknown", []]);
    expect(guest.status.probes[0]?.trouble).toEqual(textWith());
  });

  test("a prober without samples has measured nothing", () => {
    expect(healthyGuest().run(30, { latencyMs: [] }).state).toBe("Unknown");
  });

  test("counter resets, missing rounds and a clock that is set back leave the finding right", () => {
    const guest = healthyGuest().run(20, SLOW_DISK);
    for (const jumpMs of [0, 120_000, -600_000]) {
      guest.atMs += jumpMs;
      guest.run(20, { ...SLOW_DISK, instance: `after ${jumpMs}` });
      expect(guest.slowdown.shares[0]).toMatchObject({ layer: "Disk", ms: 240 });
    }
    expect(guest.tags).toEqual(["slowdownBegan"]);
    expect(guest.run(40).tags).toEqual(["slowdownBegan", "slowdownEnded"]);
  });
});

describe("after a takeover or a switchover", () => {
  test("there is no verdict for 30 s, and the new node's latency becomes the healthy one", () => {
    const guest = healthyGuest().run(30, { ...MOVED, latencyMs: 2_000 });
    expect(guest.state).toBe("Unknown");
    guest.run(60, { ...MOVED, latencyMs: 70 });
    expect([guest.tags, guest.status.probes[0]]).toMatchObject([[], { state: "Met", healthyMs: 70 }]);
  });

  test("a remedy that helped ends the slowdown", () => {
    const guest = healthyGuest({ objective: { latencyMs: 100 } })
      .run(60, SLOW_DISK)
      .run(60, MOVED);
    expect([guest.tags, guest.state]).toEqual([["slowdownBegan", "slowdownEnded"], "Met"]);
  });

  test("the switchover is not offered any more, because it would lead back", () => {
    const guest = healthyGuest().run(60, SLOW_DISK);
    expect(guest.slowdown.remedy?.command).toContain("switchover");
    expect(guest.run(5, MOVED).slowdown.remedy).toBeUndefined();
    expect([guest.run(35, MOVED).slowdown.remedy, guest.tags]).toEqual([undefined, ["slowdownBegan"]]);
  });

  test("a remedy that did not help is not the new baseline", () => {
    const guest = healthyGuest()
      .run(60, SLOW_DISK)
      .run(600, { ...MOVED, ...SLOW_DISK });
    expect([guest.tags, guest.state, guest.slowdown.healthyMs]).toEqual([["slowdownBegan"], "Slow", 40]);
    expect(guest.slowdown.says).toContain("volume orders-data on node-b");
  });
});

describe("a new leader of the operator", () => {
  test.each([undefined, { latencyMs: 100 }, { latencyMs: 500 }])(
    "keeps a slowdown and reports its end (%j)",
    (objective) => {
      const guest = healthyGuest(objective && { objective }).run(60, SLOW_DISK);
      const { slowdown, state } = guest;
      guest.changeLeader().run(5, {}, gone).changeLeader().run(120, SLOW_DISK);
      expect([guest.tags, guest.slowdown, guest.state]).toEqual([["slowdownBegan"], slowdown, state]);
      expect(guest.run(40).tags).toEqual(["slowdownBegan", "slowdownEnded"]);
    },
  );

  test("does not keep a finding that no longer fits", () => {
    const guest = healthyGuest().run(60, SLOW_DISK).changeLeader().run(60, { latencyMs: 900, pathMs: 860 });
    expect([guest.tags, guest.slowdown.causes]).toEqual([["slowdownBegan"], ["ClientLink"]]);
  });

  test("knows the healthy latency, and that a probe fails", () => {
    expect(healthyGuest().changeLeader().run(15, SLOW_DISK).tags).toEqual(["slowdownBegan"]);
    expect(healthyGuest().run(20, REFUSED).changeLeader().run(20, REFUSED).tags).toEqual(["probeFailed"]);
  });
});

test("the state does not grow", () => {
  const sizeOf = ({ monitor }: SyntheticGuest): number =>
    JSON.stringify(monitor, (_, value: unknown) =>
      value instanceof Map ? [...value] : typeof value === "number" ? 0 : value,
    ).length;
  const busy: Alter = (round) => ({ ...round, changes: ["the spec was edited"] });
  const guest = new SyntheticGuest({ objective: { latencyMs: 100 }, alter: busy }).run(600);
  const size = sizeOf(guest);
  expect(sizeOf(guest.run(1_800))).toBe(size);
});
