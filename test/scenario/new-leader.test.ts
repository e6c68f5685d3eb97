/** A new leader that finds only old reports refuses old requests, which may come from a backup, and carries out recent ones. */
import { expect, test } from "@jest/globals";
import { POWER_ERROR_ANNOTATION } from "../../src/api/requests.ts";
import { World } from "./random/world.ts";

/** The standby has missed writes and the primary's node is lost, so only an override starts the VM. */
const OUTAGE = "power node-b off; wait 8; power node-a off; agent node-b off; power node-b on; wait 20";

/** Returns the lines of the timeline from the new leader on. */
async function lead(world: World, commands: string): Promise<string> {
  const { cluster } = world.scenario;
  const { length } = world.scenario.lines;
  cluster.leadingSinceMs = cluster.nowMs;
  await world.play(`operator on; ${commands}`);
  return world.scenario.lines.slice(length).join("\n");
}

test.each([
  ["just before the leader changed", "twinrun restart db; skip 30", "wait 0"],
  ["during its wait", "wait 0", "wait 5; twinrun restart db"],
])("a restart that was requested %s follows once the agents report", async (_, before, after) => {
  const world = await World.create({ source: "template" });
  const { bootsCount } = world.oracle;
  await world.play(`operator off; mute node-a; mute node-b; skip 400; ${before}`);
  await lead(world, `${after}; wait 20`);
  expect([world.vm?.status?.power, world.oracle.bootsCount]).toEqual([undefined, bootsCount]);

  await world.play("unmute node-a; unmute node-b; wait 90");
  expect([world.isReady, world.oracle.bootsCount]).toEqual([true, bootsCount + 1]);
  expect(world.vm?.metadata.annotations?.[POWER_ERROR_ANNOTATION]).toBeUndefined();
});

test("an override starts the VM although its primary never reports again", async () => {
  const world = await World.create({ source: "template" });
  await world.play(`${OUTAGE}; agent node-b on; wait 70; operator off; mute node-b; skip 400`);
  expect(world.oracle.running).toBeUndefined();
  const timeline = await lead(world, "override node-b; wait 10; unmute node-b; wait 100");
  expect([timeline.includes("Refused"), world.vm?.status?.primary?.node]).toEqual([false, "node-b"]);
  expect(world.oracle.running).toBeDefined();
});

test.each([
  ["twinrun restart db", "PowerRefused"],
  ["annotate db twinrun.dev/failover-from node-a", "FailoverRefused"],
  ["force db node-b certain", "OverrideRefused"],
])("an old `%s` is refused with %s, for which the plugin waits", async (request, reason) => {
  const world = await World.create({ source: "template" });
  const { bootsCount, running } = world.oracle;
  await world.play(`operator off; ${request}; mute node-a; mute node-b; skip 400`);
  const timeline = await lead(world, "wait 5; unmute node-a; unmute node-b; wait 90");
  expect(timeline).toMatch(new RegExp(`${reason}.*may come from a backup`));
  expect([world.oracle.bootsCount, world.oracle.running?.metadata.uid]).toEqual([bootsCount, running?.metadata.uid]);
});
