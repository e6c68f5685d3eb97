/** After blackouts and stops, a complete copy does not stay down, and copies that are no longer needed do not pile up. */
import { describe, expect, test } from "@jest/globals";
import { readText } from "../../src/lib/json-merge.ts";
import { OperatorMetrics } from "../../src/operator/operator-metrics.ts";
import type { Setup } from "./random/cases.ts";
import { World } from "./random/world.ts";

const STOP = "twinrun stop db; wait 10";
const LATE_STANDBY = "power P off; power S off; wait 8; power P on; wait 10; skip 80; wait 15";

async function play(setup: Setup, ...steps: readonly string[]): Promise<World> {
  const world = await World.create(setup);
  for (const step of steps) {
    await world.play(step);
  }
  expect(world.oracle.violations).toEqual([]);
  return world;
}

const findNode = ({ oracle }: World): string | undefined => readText(oracle.running, "status", "nodeName");
const listRetired = ({ vm }: World): readonly string[] =>
  (vm?.status?.retiredVolumes ?? []).map(({ reason, node = "" }) => `${reason} ${node}`);

const metrics = new OperatorMetrics();
const formatMetrics = ({ vm }: World): string =>
  metrics.format({
    waitingCount: 0,
    failingCount: 0,
    protectedVms: vm === undefined ? [] : [vm],
    drPolicies: [],
    pairs: [],
    nodes: [],
    agents: [],
  });

describe("a replica that was replaced while its node was off", () => {
  const setup: Setup = { source: "template", nodesCount: 3 };

  test("is deleted when the node confirms that it was only a standby", async () => {
    const blackout = `${LATE_STANDBY}; power S on; wait 10`;
    const world = await play({ ...setup, operatorDies: true }, blackout, blackout, blackout);
    expect([world.isReady, listRetired(world)]).toEqual([true, []]);
    expect(world.scenario.cluster.listKind("PersistentVolumeClaim")).toHaveLength(2);
  });

  test("stays until then, also through a failover", async () => {
    const world = await play(setup, `${LATE_STANDBY}; kill P; wait 15`);
    expect([world.isReady, listRetired(world)]).toEqual([true, ["Diverged node-b"]]);
    expect(formatMetrics(world)).toContain('twinrun_retired_volumes{namespace="shop",name="db",reason="Diverged"} 1');
    await world.play("power node-b on; wait 10");
    expect(formatMetrics(world)).not.toContain("twinrun_retired_volumes{");
    expect([listRetired(world), world.oracle.violations]).toEqual([[], []]);
  });

  test("stays if it ran the VM before a restore of etcd, even when the new history has passed its term", async () => {
    const switchover = "annotate db twinrun.dev/switchover-to S; wait 15";
    const world = await play(
      { source: "adopted", nodesCount: 3 },
      "backup-etcd; power node-a off; wait 10; power node-b off; wait 5",
      "operator off; restore-etcd; power node-a on; operator on; wait 10; skip 80; wait 15",
      ...[switchover, switchover, "power node-b on; wait 10"],
    );
    expect([world.isReady, world.vm?.status?.term, listRetired(world)]).toEqual([true, 3, ["Diverged node-b"]]);
  });

  test("stays if it has seen a reverted primary boot, but had no QEMU to refuse it", async () => {
    const world = await play(setup, "power P off; power S off; wait 8; cordon S");
    world.scenario.agents.replicaOf(world.pair?.spec.guest ?? "", "node-a").sharedSerial -= 10;
    await world.play("power P on; power S on; wait 25; power S off; wait 10; skip 80; wait 15; power S on; wait 10");
    expect([world.isReady, listRetired(world)]).toEqual([true, ["Diverged node-b"]]);
  });

  test("stays if an override has followed", async () => {
    const override = "power P off; power S off; wait 8; power S on; wait 10; override S; wait 10; power P on; wait 25";
    const world = await play(setup, LATE_STANDBY, override, "power node-b on; wait 10");
    expect([world.isReady, listRetired(world)]).toEqual([true, expect.arrayContaining(["Diverged node-b"])]);
  });
});

describe("after a clean stop", () => {
  test.each<[string, Setup]>([
    ["empty-volume P", { source: "template" }],
    ["empty-volume P", { source: "adopted", mode: "HighAvailability", operatorDies: true }],
    ["empty-volume P firmware-state", { source: "template", hasTpm: true }],
    ["twinrun snapshot db late; wait 20; empty-volume P", { source: "template", hasVault: true }],
  ])("[operator-starts-standby] the standby starts the VM after %s, with %j", async (fault, setup) => {
    const world = await play(setup, `${STOP}; ${fault}; twinrun start db; wait 30`);
    expect([findNode(world), world.isReady, listRetired(world)]).toEqual(["node-b", true, []]);
    expect(world.scenario.lines.join()).not.toContain("VolumeLost");
  });

  test("the standby starts the VM if the owner's volume belongs to another VM", async () => {
    const world = await play({ source: "template" }, `${STOP}; foreign-volume P; twinrun start db; wait 20`);
    expect(findNode(world)).toBe("node-b");
  });

  test("the standby starts the VM if only the owner's pod fails", async () => {
    const world = await play({ source: "template" }, STOP);
    Object.assign(world.scenario.cluster, { startFailure: "cannot open the volume", startFailureNode: "node-a" });
    await world.play("twinrun start db; wait 10; skip 60; wait 20");
    expect([findNode(world), world.oracle.violations]).toEqual(["node-b", []]);
  });

  test.each([
    ["its own volume is empty too", `${STOP}; empty-volume S`],
    ["a snapshot was restored since", `${STOP}; twinrun restore db good; wait 30`],
    ["the VM has run without it", `${STOP}; power S off; twinrun start db; wait 15; ${STOP}; power S on; wait 5`],
  ])("the standby does not start the VM if %s", async (_, commands) => {
    const world = await play(
      { source: "template", hasVault: true },
      `${commands}; empty-volume P; twinrun start db; wait 20`,
    );
    expect([findNode(world), world.findCondition("Stalled")?.reason]).toEqual([undefined, "VolumeLost"]);
  });

  test("the standby's claim is stale once the VM has run without it", async () => {
    const alone = `power S off; twinrun start db; wait 15; ${STOP}; power S on; wait 5`;
    const world = await play({ source: "template" }, STOP, alone);
    expect(world.vm?.status?.staleClaims).toHaveLength(1);
  });

  test("engines that report no content start the VM", async () => {
    const world = await play({ source: "template" }, `engines earlier; wait 2; ${STOP}; twinrun start db; wait 20`);
    expect([findNode(world), world.isReady, world.vm?.status?.staleClaims]).toEqual(["node-a", true, undefined]);
  });
});

test.each([
  [
    "a blackout without durable commits",
    'spec db {"checkpoint":{"durableCommits":false}}; wait 10; power P off; power S off; wait 10; power S on',
  ],
  ["an unclean stop", `unclean-stops; ${STOP}; power P off; wait 10; skip 90; twinrun start db`],
])("Ready names the override if only the standby's node is up after %s", async (_, commands) => {
  const world = await play({ source: "template" }, `${commands}; wait 10; skip 90; wait 5`);
  expect(world.findCondition("Ready")?.message).toMatch(/bring node-a back.*failover db -n shop --force-owner node-b/);
  await world.play("force db node-b; wait 15");
  expect([findNode(world), world.oracle.violations]).toEqual(["node-b", []]);
});
