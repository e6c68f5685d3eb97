import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { ABLATIONS } from "../../../../test/monitoring/layer-ablation.ts";
import { type Conditions, SyntheticGuest } from "../../../../test/monitoring/synthetic-guest.ts";
import { present } from "../../../lib/assert.ts";

const SLOW_DISK = { latencyMs: 280, diskMs: 83 };
const WAITING = { latencyMs: 280 };

/** Guests that each depend on one other, and know its findings of the round before. */
function connect(needs: Readonly<Record<string, string | undefined>>): {
  guest: (name: string) => SyntheticGuest;
  advance: (seconds: number, conditions: Readonly<Record<string, Conditions>>) => void;
} {
  const guests = Object.entries(needs).map(([name, protectedVm]) => {
    const dependsOn = protectedVm === undefined ? [] : [{ protectedVm }];
    return [name, new SyntheticGuest({ name, dependsOn }).run(120)] as const;
  });
  return {
    guest: (name) => present(new Map(guests).get(name), name),
    advance: (seconds, conditions) => {
      for (let passed = 0; passed < seconds; passed += 5) {
        const dependencies = Object.fromEntries(guests.map(([name, { status }]) => [name, status]));
        guests.forEach(([name, guest]) => guest.run(5, conditions[name], (round) => ({ ...round, dependencies })));
      }
    },
  };
}

test("a guest that waits for a slow dependency names that one's cause and remedy, through a chain", () => {
  const { guest, advance } = connect({ web: "orders", orders: "ledger", ledger: undefined });
  advance(10, { web: WAITING, orders: WAITING, ledger: SLOW_DISK });
  expect(guest("orders").effects).toMatchObject([{ tag: "slowdownBegan", slowdown: { causes: ["Dependency"] } }]);
  advance(20, { web: WAITING, orders: WAITING, ledger: SLOW_DISK });
  expect(guest("web").slowdown).toMatchObject({
    says: textWith("web", "10:42 UTC", "280 ms", "40", "240", "240 ms", "orders", "ledger", "ledger-data", "node-a"),
    remedy: { command: "kubectl twinrun switchover ledger --to node-b -n shop" },
  });
  expect(guest("web").status.dependencies).toEqual([
    { kind: "ProtectedVM", name: "orders", state: "Slow", latencyMs: 280 },
  ]);
});

test("a new leader still follows the dependency when the slowdown changes its size", () => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  advance(60, { orders: WAITING, ledger: SLOW_DISK });
  ["orders", "ledger"].forEach((name) => guest(name).changeLeader());
  advance(60, { orders: { latencyMs: 880 }, ledger: { latencyMs: 880, diskMs: 283 } });
  expect(guest("orders").slowdown).toMatchObject({
    latencyMs: 880,
    says: textWith("ledger", "ledger-data", "node-a"),
    remedy: { command: expect.stringContaining("switchover ledger") },
  });
});

test("a dependency that slowed later, or much less, is not the cause", () => {
  const later = connect({ orders: "ledger", ledger: undefined });
  later.advance(60, { orders: WAITING });
  later.advance(60, { orders: WAITING, ledger: SLOW_DISK });
  const less = connect({ orders: "ledger", ledger: undefined });
  less.advance(60, { orders: WAITING, ledger: { latencyMs: 85, diskMs: 18 } });
  expect([later, less].map(({ guest }) => guest("orders").slowdown.causes)).toEqual([[], []]);
});

test("a dependency is not blamed for more than it slowed", () => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  advance(60, { orders: { latencyMs: 640 }, ledger: SLOW_DISK });
  expect(guest("orders").slowdown).toMatchObject({ causes: [], unexplainedMs: 360 });
});

test("a dependency that is fast again is not blamed, though its slowdown has not ended yet", () => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  advance(30, { ledger: SLOW_DISK });
  advance(20, { orders: WAITING });
  expect([guest("ledger").slowdown.until, guest("orders").slowdown.shares]).toEqual([undefined, []]);
});

test("a dependency's spike is not blamed for a guest that has slowed by a larger factor", () => {
  const ledger = new SyntheticGuest({ name: "ledger" }).run(120, { latencyMs: 200 }).run(5, { latencyMs: 500 });
  const orders = new SyntheticGuest({ dependsOn: [{ protectedVm: "ledger" }] }).run(120);
  orders.run(10, WAITING, (round) => ({ ...round, dependencies: { ledger: ledger.status } }));
  expect(orders.slowdown.causes).toEqual([]);
});

test.each<[string, Conditions, Conditions, string]>([
  ["is busy by itself", { latencyMs: 200, vcpuRun: 0.9 }, WAITING, "GuestLoad"],
  ["has lost far less, and much of that on its link", { latencyMs: 140, pathMs: 61 }, SLOW_DISK, "ClientLink"],
])("a slow dependency has no share of a guest that %s", (_, orders, ledger, layer) => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  advance(60, { orders, ledger });
  expect(guest("orders").slowdown.shares).toMatchObject([{ layer }]);
});

test("what a dependency loses to the same node is not charged to a guest that does not wait for CPUs", () => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  advance(60, { orders: { latencyMs: 120 }, ledger: { latencyMs: 100, vcpuWait: 0.8, mainLoopWait: 0.16 } });
  expect([guest("ledger").slowdown.causes, guest("orders").slowdown.shares]).toEqual([["NodeProcessor"], []]);
});

test("a dependency that has always missed its objective has not slowed", () => {
  const ledger = new SyntheticGuest({ name: "ledger", objective: { latencyMs: 100 } }).run(150, SLOW_DISK);
  const orders = new SyntheticGuest({ dependsOn: [{ protectedVm: "ledger" }] }).run(120);
  orders.run(30, WAITING, (round) => ({ ...round, dependencies: { ledger: ledger.status } }));
  expect(orders.slowdown.causes).toEqual([]);
});

test("a guest's own layers come before a dependency that suffers from the same", () => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  advance(60, { orders: SLOW_DISK, ledger: SLOW_DISK });
  expect(guest("orders").slowdown.causes).toEqual(["Disk"]);
});

test("a dependency behind the same narrow link adds to the link's share", () => {
  const { guest, advance } = connect({ orders: "ledger", ledger: undefined });
  const narrow = { latencyMs: 240, holdMs: 214, acknowledgeMs: 208 };
  advance(60, { orders: { ...narrow, latencyMs: 440 }, ledger: narrow });
  expect(guest("orders").slowdown.shares).toMatchObject([{ layer: "ReplicationLink", ms: 400 }]);
});

test("a dependency is not blamed for what may lie below both, unless its cause is its own", () => {
  const findCauses = (slow: Conditions): readonly string[] => {
    const ledger = new SyntheticGuest({ name: "ledger", alter: ABLATIONS.ClientLink }).run(120).run(30, slow);
    const orders = new SyntheticGuest({ dependsOn: [{ protectedVm: "ledger" }], alter: ABLATIONS.ClientLink }).run(120);
    return orders.run(30, WAITING, (round) => ({ ...round, dependencies: { ledger: ledger.status } })).slowdown.causes;
  };
  expect([findCauses({ ...WAITING, pathMs: 241 }), findCauses(SLOW_DISK)]).toEqual([[], ["Dependency"]]);
});

test.each([{ a: "b", b: "a" }, { a: "b", b: "c", c: "a" }, { a: "a" }])("the cycle %j ends, and stays so", (needs) => {
  const { guest, advance } = connect(needs);
  const all = { a: WAITING, b: WAITING, c: WAITING };
  const listMessages = (): readonly string[] => Object.keys(needs).map((name) => guest(name).slowdown.says);
  advance(60, all);
  const messages = listMessages();
  expect(guest("a").slowdown.causes).toEqual([]);
  for (let round = 0; round < 5; round += 1) {
    advance(5, all);
    expect(listMessages()).toEqual(messages);
  }
});

test("a Service that responds more slowly is the cause", () => {
  const guest = new SyntheticGuest({ dependsOn: [{ service: "payments" }] })
    .run(120)
    .run(30, { ...WAITING, serviceMs: 230 });
  expect(guest.slowdown.says).toEqual(textWith("228", "240 ms", "Service payments"));
  expect(guest.status.dependencies).toEqual([{ kind: "Service", name: "payments", state: "Slow", latencyMs: 230 }]);
});

test("unmeasured dependencies have a reason, and a slowdown lists them as unmeasured", () => {
  const guest = new SyntheticGuest({
    dependsOn: [{ protectedVm: "constructor" }, { service: "payments" }],
    alter: (round) => ({ ...round, serviceProblems: { payments: "there is no such Service" } }),
  });
  expect(guest.run(120).status.dependencies).toMatchObject([
    { state: "Unknown", trouble: textWith("spec.monitoring.probes") },
    { state: "Unknown", trouble: "there is no such Service" },
  ]);
  expect(guest.run(30, WAITING).slowdown.unmeasured).toEqual(["Dependency"]);
});
