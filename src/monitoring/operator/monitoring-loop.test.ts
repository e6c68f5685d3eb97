/** The leader's rounds with fake probers and agents; prober-controller.test.ts has their pods. */
import { afterEach, expect, jest, test } from "@jest/globals";
import { setImmediate as settle } from "node:timers/promises";
import { textWith } from "../../../test/fixtures/messages.ts";
import { FakeMonitoring } from "../../../test/fixtures/monitoring/fake-monitoring.ts";
import type { ShopOptions } from "../../../test/fixtures/monitoring/probed-shop.ts";
import { Random } from "../../lib/random.ts";

let world: FakeMonitoring;

async function start(...guestOptions: readonly ShopOptions[]): Promise<void> {
  world = new FakeMonitoring(...guestOptions);
  await world.advance(120);
}

afterEach(() => world.loop.stop());

const listAddresses = (place: string): unknown => {
  const { targets = [], paths } = world.assignments.get(place) ?? {};
  return { targets: targets.map(({ address, probe }) => `${address}:${probe.port}`), paths };
};
const listReasons = (): string[] => world.events.map(({ type, reason }) => `${type} ${reason}`);
const idle = { targets: [], paths: [] };

test("no requests are sent while no guest has probes", async () => {
  await start({ spec: { monitoring: undefined } }, { name: "mail", monitoring: { probes: [] } });
  expect(world.calls).toEqual([]);
});

test("a guest is probed from its standby's node, with one request per round for each prober and each node", async () => {
  await start({}, { name: "mail" });
  world.calls.length = 0;
  await world.advance(5);
  expect(world.calls.filter((call) => call.startsWith("ask")).sort()).toEqual([
    ...["ask agent node-a", "ask agent node-b"],
    ...["ask prober shop/node-a", "ask prober shop/node-b"],
  ]);
  expect(listAddresses("shop/node-a")).toEqual(idle);
  expect(listAddresses("shop/node-b")).toEqual({ targets: ["192.0.2.10:80", "192.0.2.10:80"], paths: ["192.0.2.201"] });
  expect(world.rounds.get("shop/web")).toMatchObject({
    probed: { pathMs: [0.3] },
    primary: { node: { node: "node-a" }, volumes: { "ua-data": "data-on-node-a" } },
    standby: { node: { node: "node-b" }, volumes: { "ua-data": "data-on-node-b" } },
  });
  expect(world.read()).toMatchObject({ probes: [{ name: "shop", state: "Met", latencyMs: 20 }] });
});

test("a round without a slowdown does not search the nodes for a spare", async () => {
  await start({});
  const listNodes = jest.spyOn(world.nodes, "values");
  await world.advance(10);
  expect(listNodes).not.toHaveBeenCalled();
  world.rounds.get("shop/web")?.findSpare?.();
  expect(listNodes).toHaveBeenCalledTimes(1);
});

test("a paused guest costs nothing", async () => {
  await start({});
  world.put({ status: { guestState: "Paused" } });
  world.calls.length = 0;
  await world.advance(30);
  expect([listAddresses("shop/node-b"), world.calls.filter((call) => call.includes("agent"))]).toEqual([idle, []]);
  expect(world.read()?.probes).toMatchObject([{ state: "Unknown", trouble: textWith() }]);
});

test("the address outlasts a takeover together with a change of leader", async () => {
  await start({});
  world.put({ primary: "node-b", interfaces: {} });
  await world.changeLeader();
  await world.advance(10);
  expect(listAddresses("shop/node-a")).toEqual({ targets: ["192.0.2.10:80"], paths: ["192.0.2.202"] });
});

test("the prober on the guest's own node takes over, without a path, until the other one responds again", async () => {
  await start({});
  const { intercept } = world;
  world.intercept = (prober, response) =>
    prober.node === "node-b" ? Promise.reject(new Error("timed out")) : intercept(prober, response);
  await world.advance(10);
  expect(listAddresses("shop/node-a")).toEqual({ targets: ["192.0.2.10:80"], paths: [] });
  expect(world.rounds.get("shop/web")?.changes).toEqual([textWith("node-a")]);
  world.intercept = intercept;
  await world.advance(10);
  expect([listAddresses("shop/node-a"), world.events]).toEqual([idle, []]);
});

test("a prober that hangs or sends garbage delays no guest of another namespace", async () => {
  await start({}, { namespace: "bank" });
  const late = Promise.withResolvers<unknown>();
  world.intercept = ({ namespace }, response) => (namespace === "shop" ? late.promise : Promise.resolve(response));
  world.rounds.clear();
  const collecting = world.loop.collect();
  await settle();
  expect([...world.rounds.keys()]).toEqual(["bank/web"]);
  late.resolve("marked-nonsense");
  await collecting;
  await world.advance(30);
  expect(world.read()?.probes).toMatchObject([{ state: "Unknown", trouble: textWith() }]);
  expect(world.read("bank/web")?.probes).toMatchObject([{ state: "Met" }]);
});

test("a slowdown has one Warning and one Normal event, also when the leader changes meanwhile", async () => {
  await start({});
  world.latencyMs = () => 300;
  await world.advance(60);
  const { since, says: message } = world.read()?.slowdown ?? {};
  expect(message).toEqual(textWith("20"));
  await world.changeLeader();
  await world.advance(60);
  world.latencyMs = () => 20;
  await world.advance(120);
  expect(listReasons()).toEqual(["Warning ServiceSlow", "Normal SlowdownEnded"]);
  expect(world.events[0]?.message).toEqual(textWith("20"));
  expect(world.read()?.slowdown).toMatchObject({ since, until: expect.any(String) });
  const times = world.writes.map(({ at }) => Date.parse(at));
  expect(Math.min(...times.slice(1).map((ms, index) => ms - (times[index] ?? 0)))).toBeGreaterThanOrEqual(10_000);
});

test("a probe that fails has an event, and so has its recovery", async () => {
  await start({});
  world.latencyMs = () => Infinity;
  await world.advance(30);
  expect(world.read()?.probes).toMatchObject([{ state: "Failing", trouble: textWith("80") }]);
  world.latencyMs = () => 20;
  await world.advance(400);
  expect(listReasons()).toEqual(["Warning ProbeFailed", "Normal ProbeRecovered"]);
});

test("the status of a quiet guest is written every ten minutes", async () => {
  await start({});
  const random = new Random(1);
  world.latencyMs = () => 17 + 6 * random.fraction();
  world.writes.length = 0;
  await world.advance(1_200);
  expect(world.writes).toHaveLength(2);
});

test("a round has the findings of the same round for dependencies, the Services' samples, and edits", async () => {
  const dependsOn = [{ protectedVm: "zebra" }, { protectedVm: "gone" }, { service: "payments" }, { service: "none" }];
  await start({ monitoring: { dependsOn } }, { name: "zebra" }, { namespace: "bank", name: "gone" });
  world.services.set("shop/payments", { clusterIP: "10.96.0.9", ports: [{ port: 443 }] });
  await world.advance(35);
  world.put({ monitoring: { dependsOn }, spec: { checkpoint: { minIntervalMs: 10 } } });
  await world.advance(5);
  const round = world.rounds.get("shop/web");
  expect(Date.parse(round?.dependencies["zebra"]?.at ?? "")).toBe(round?.atMs);
  expect(round?.changes).toEqual([textWith()]);
  expect(listAddresses("shop/node-b")).toMatchObject({ targets: expect.arrayContaining(["10.96.0.9:443"]) });
  expect(world.read()?.dependencies).toMatchObject([
    { name: "zebra", state: "Met" },
    { name: "gone", state: "Unknown" },
    { name: "payments", state: "Met" },
    { name: "none", state: "Unknown", trouble: textWith("Service none") },
  ]);
});
