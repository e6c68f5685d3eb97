/** Host probes in the simulator: how soon each fault is detected, who continues, and what must not raise an alarm. */
import { describe, expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import type { ProbeLimit } from "../../src/replication/core/host-probe.ts";
import { planTiming } from "../../src/replication/core/timing.ts";
import type { SimHost } from "./host.ts";
import { LINKS, peerOf } from "./network.ts";
import { createSteps } from "./quorum-loss.ts";
import { World, type WorldOptions } from "./world.ts";

const SEEDS = 12;
/** The simulated clocks differ by several percent. That distorts the round trip, and may raise the limit by one step. */
const STEP_MS = 15;
const LASTING_MS = 5_000;

type Scene = ReturnType<typeof createSteps> & {
  readonly world: World;
  readonly primary: SimHost;
  readonly standby: SimHost;
  /** Resolves with the time that has passed. */
  readonly time: (what: string, holds: () => boolean) => Promise<number>;
};

/** Waits until the pair is protected and its limit is settled. */
async function settle(world: World): Promise<Scene> {
  const steps = createSteps(world);
  await steps.until("the VM is protected", () => world.isProtected());
  await steps.pass(2_500 + world.random.below(100));
  const primary = world.hosts.a.engine?.state === "protected" ? world.hosts.a : world.hosts.b;
  const time: Scene["time"] = async (what, holds) => {
    const fromMs = world.clock.nowMs;
    await steps.until(what, holds);
    return world.clock.nowMs - fromMs;
  };
  return { ...steps, world, primary, standby: world.hosts[peerOf(primary.node)], time };
}

/** Returns the script's result for each seed. No frame is lost, because the simulator's losses would decide some races. */
async function run<Result>(options: WorldOptions, script: (scene: Scene) => Promise<Result>): Promise<Result[]> {
  const results: Result[] = [];
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const { violation } = await new World(seed, {
      probesHosts: true,
      roundTripMs: 0,
      ...options,
      script: async (world) => {
        LINKS.forEach((link) => (world.path(link, "a").loss = world.path(link, "b").loss = 0));
        results.push(await script(await settle(world)));
      },
    }).run();
    expect(violation).toBeUndefined();
  }
  return results;
}

const readLimit = ({ engine }: SimHost): ProbeLimit => present(engine, "an engine").probeLimit;

/** The limits apply to the standby's own clock, so the time is measured on that. */
async function losePrimary({ world, primary, standby, time }: Scene): Promise<number> {
  world.faults.apply("powerLost", primary.node, LASTING_MS);
  return (await time("the standby asks", () => standby.engine?.state !== "holding")) / standby.clockRate;
}

function loseStandby({ world, primary, standby, time }: Scene): Promise<number> {
  world.faults.apply("powerLost", standby.node, LASTING_MS);
  return time("the primary asks", () => primary.engine?.state !== "protected");
}

function loseDataLink({ world, primary, time }: Scene): Promise<number> {
  const readLink = (): unknown => (primary.engine?.side.state as { readonly link?: string }).link;
  const link = present(
    LINKS.find((each) => each === readLink()),
    "a data link",
  );
  world.path(link, "a").isCut = world.path(link, "b").isCut = true;
  world.clock.after(1_000, () => (world.path(link, "a").isCut = world.path(link, "b").isCut = false));
  return time("the session moves", () => primary.engine?.state === "protected" && readLink() !== link);
}

test.each([
  // The standby's next heartbeat, its wait of 70 ms, and the grace period.
  ["the primary's host", losePrimary, planTiming().heartbeatMs + 70 + planTiming().graceUnreachableMs],
  ["the standby's host", loseStandby, 120 + STEP_MS],
  ["the data link", loseDataLink, 120 + STEP_MS],
])("the loss of %s is detected early, and only with probes", async (_, lose, limitMs) => {
  expect(Math.max(...(await run({}, lose)))).toBeLessThan(limitMs);
  expect(Math.min(...(await run({ probesHosts: false }, lose)))).toBeGreaterThan(280);
});

test("with a pair store the loss of a host is detected early too", async () => {
  // The standby's next heartbeat, its wait of 150 ms, and the grace period.
  const { heartbeatMs, graceUnreachableMs } = planTiming();
  const limitMs = heartbeatMs + 150 + graceUnreachableMs;
  expect(Math.max(...(await run({ witness: "quorum" }, losePrimary)))).toBeLessThan(limitMs);
});

test("without a witness, a partition that is shorter than the timeout causes no split brain", async () => {
  const states = await run({ witness: "none" }, async ({ world, primary, standby, pass }) => {
    world.faults.apply("allLinksCut", primary.node, 280);
    await pass(280);
    return [readLimit(primary).reason, primary.engine?.state, standby.engine?.state].join();
  });
  expect(new Set(states)).toEqual(new Set(["noWitness,protected,holding"]));
});

test("HighAvailability waits for its timeout", async () => {
  expect(Math.min(...(await run({ mode: "HighAvailability" }, losePrimary)))).toBeGreaterThan(500);
});

test.each(["primary", "standby"] as const)("stalls of the %s's engine close no link", async (role) => {
  const linksCounts = await run({}, async (scene) => {
    const { world, primary, standby, pass } = scene;
    const isIntact = (): boolean => [primary, standby].every(({ engine }) => engine?.side.links.length === 2);
    for (let stall = 0; stall < 5 && isIntact(); stall += 1) {
      world.faults.apply("engineFrozen", scene[role].node, 250);
      await world.runUntil(world.clock.nowMs + 700, () => !isIntact());
    }
    const counts = [primary, standby].map(({ engine }) => engine?.side.links.length);
    await pass(100);
    return counts;
  });
  expect(new Set(linksCounts.flat())).toEqual(new Set([2]));
});

describe.each<WorldOptions>([{}, { roundTripMs: 10 }, { witness: "quorum" }])("in a partition with %j", (options) => {
  test.each([
    ["a healthy primary asks first, and continues", false, "primary"],
    ["an impaired primary yields", true, "standby"],
  ] as const)("%s", async (_, isImpaired, expected) => {
    const outcomes = await run(options, async ({ world, primary, standby, until }) => {
      if (isImpaired) {
        world.faults.apply("impaired", primary.node, LASTING_MS);
      }
      world.faults.apply("allLinksCut", primary.node, LASTING_MS);
      const hasAsked = ({ engine }: SimHost): boolean => engine?.side.ask !== null || engine.state === "asking";
      await until("one side asks", () => [primary, standby].some(hasAsked));
      const first = hasAsked(standby) ? "standby" : "primary";
      await until("one side runs alone", () => [primary, standby].some(({ engine }) => engine?.state === "alone"));
      return { first, winner: primary.engine?.state === "alone" ? "primary" : "standby" };
    });
    expect(new Set(outcomes.map(({ first }) => first))).toEqual(new Set([expected]));
    // The simulated quorum delays 3 % of its writes by up to 400 ms.
    expect(outcomes.filter(({ winner }) => winner !== expected).length).toBeLessThan(0.1 * SEEDS);
  });
});

test("the last link gets the whole timeout", async () => {
  const states = await run({}, async (scene) => {
    const { world, primary, standby, pass } = scene;
    await loseDataLink(scene);
    await pass(300);
    const limit = readLimit(primary);
    const paths = LINKS.flatMap((link) => [world.path(link, "a"), world.path(link, "b")]).filter(({ isCut }) => !isCut);
    paths.forEach((path) => (path.isCut = true));
    await pass(200);
    paths.forEach((path) => (path.isCut = false));
    return [limit.reason, primary.engine?.state, standby.engine?.state].join();
  });
  expect(new Set(states)).toEqual(new Set(["oneLink,protected,holding"]));
});

test.each([
  [0, [70, 80]],
  [10, [100, 110]],
  [60, [undefined]],
])("with a round trip of %i ms the limit is one of %j", async (roundTripMs, expected) => {
  const limits = await run({ roundTripMs }, ({ primary, standby }) =>
    Promise.resolve([primary, standby].map(readLimit)),
  );
  expect(expected.map((probeMs) => ({ probeMs, reason: "roundTrip" }))).toEqual(expect.arrayContaining(limits.flat()));
});

test("each false alarm raises the limit, until the probes are suspended", async () => {
  const limits = await run({}, async ({ world, pass }) => {
    const seen: ProbeLimit[] = [];
    for (let alarm = 0; alarm < 2; alarm += 1) {
      world.faults.apply("allLinksCut", "a", 280);
      await pass(280);
      seen.push(readLimit((await settle(world)).standby));
    }
    return seen;
  });
  const expected = [{ probeMs: 140, reason: "falseAlarm" }, { reason: "falseAlarm" }];
  expect(limits).toEqual(Array.from({ length: SEEDS }, () => expected));
});

test("a host that has really failed raises no limit", async () => {
  const limits = await run({}, async (scene) => {
    await losePrimary(scene);
    return readLimit((await settle(scene.world)).primary).reason;
  });
  expect(new Set(limits)).toEqual(new Set(["roundTrip"]));
});
