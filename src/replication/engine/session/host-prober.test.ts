/** What counts as silence of the peer's kernel. test/sim/host-probes.system.test.ts has the pair's behavior. */
import { expect, test } from "@jest/globals";
import { Clock } from "../../../../test/sim/clock.ts";
import {
  findHostDetection,
  formatHostDetection,
  type ProbeRole,
  type StoreKind,
  type TcpProgress,
} from "../../core/host-probe.ts";
import { HostProber } from "./host-prober.ts";

const LINKS = ["one", "two"];
const OFFER = { probeMs: 70, probeReason: "roundTrip", agentId: 1 };
const INTERVAL_MS = 50;

/** `readKernel` gets the time since the start. Until `respondsUntilMs`, a new connection gets a response after 1 ms. */
function start(role: ProbeRole, readKernel: (nowMs: number) => TcpProgress | undefined, respondsUntilMs = 0) {
  const clock = new Clock();
  const after = (delayMs: number, run: () => void): (() => void) => {
    const task = clock.after(delayMs, run);
    return () => (task.isCancelled = true);
  };
  const closedAtMs: number[] = [];
  const seen = { store: "shared" as StoreKind | undefined, confirmations: [] as string[], falseAlarms: [] as number[] };
  const prober: HostProber = new HostProber({
    time: { nowMs: () => clock.nowMs, after, afterReading: after },
    agentId: 2,
    role: () => role,
    readStore: () => seen.store,
    confirm: (link, onResponse) => {
      const record = (what: string): unknown => link === "one" && seen.confirmations.push(`${what} at ${clock.nowMs}`);
      record("begun");
      return clock.nowMs < respondsUntilMs ? after(1, onResponse) : () => record("cancelled");
    },
    onFalseAlarm: (probeMs) => seen.falseAlarms.push(probeMs),
    readProgress: () => readKernel(clock.nowMs),
    onUnreachable: (link) => {
      closedAtMs.push(clock.nowMs);
      prober.remove(link);
    },
  });
  const connect = (offer: Parameters<HostProber["receive"]>[0] = OFFER): void => {
    LINKS.forEach((link) => prober.add(link));
    prober.renewOffer([0, 0]);
    prober.receive(offer);
  };
  const pass = (ms: number): void => {
    for (const { atMs } = clock.after(ms, () => undefined); clock.nowMs < atMs;) {
      clock.step();
    }
  };
  const tick = (count: number): void => {
    for (let index = 0; index < count; index += 1) {
      prober.check(0, INTERVAL_MS);
      pass(INTERVAL_MS);
    }
  };
  connect();
  return { prober, closedAtMs, seen, connect, pass, tick };
}

const dead = (nowMs: number): TcpProgress => ({ sentBytes: 1 + nowMs, acknowledgedBytes: 0, silentMs: nowMs });

test.each<[string, ProbeRole, (nowMs: number) => TcpProgress | undefined, number[]]>([
  ["a dead host, for a primary", "primary", dead, [70, 70]],
  ["a dead host, for a standby", "standby", dead, [120, 120]],
  ["a dead host, during a resync", "idle", dead, []],
  ["a connection on which nothing waits", "primary", (nowMs) => ({ ...dead(nowMs), sentBytes: 0 }), []],
  ["a lost segment, while others arrive", "primary", (nowMs) => ({ ...dead(nowMs), silentMs: nowMs % 60 }), []],
  ["a kernel that reports nothing", "primary", () => undefined, []],
  [
    "heartbeats that this process sends only after 100 ms",
    "primary",
    (nowMs) => ({ ...dead(nowMs), sentBytes: nowMs < 100 ? 0 : nowMs }),
    [170, 170],
  ],
  [
    "an acknowledgement of only the first heartbeat, which does not restart the second one's wait",
    "primary",
    (nowMs) => (nowMs < 55 ? dead(nowMs) : { ...dead(nowMs), acknowledgedBytes: 1, silentMs: nowMs - 55 }),
    [125, 125],
  ],
])("when the links are closed with %s", (_, role, readKernel, expected) => {
  const { closedAtMs, tick } = start(role, readKernel);
  tick(10);
  expect(closedAtMs).toEqual(expected);
});

test.each([
  ["primary", 340],
  ["standby", 322],
] as const)("a %s tolerates silent connections for as long as the kernel responds to new ones", (role, expectedMs) => {
  const { closedAtMs, tick } = start(role, dead, 300);
  tick(10);
  expect(closedAtMs).toEqual([expectedMs, expectedMs]);
});

test("after a pause of this host, its kernel gets time to read what has arrived", () => {
  const { prober, closedAtMs, pass } = start("primary", (nowMs) =>
    nowMs <= 300 ? dead(nowMs) : { sentBytes: 400, acknowledgedBytes: 400, silentMs: 0 },
  );
  prober.check(0, INTERVAL_MS);
  pass(300);
  prober.check(250, INTERVAL_MS);
  pass(INTERVAL_MS);
  expect(closedAtMs).toEqual([]);
});

test.each<[string, (nowMs: number) => TcpProgress, string[]]>([
  ["the link is closed", dead, ["begun at 50", "cancelled at 70"]],
  [
    "a segment arrives",
    (nowMs) => (nowMs < 60 ? dead(nowMs) : { ...dead(nowMs), silentMs: 0 }),
    ["begun at 50", "cancelled at 70"],
  ],
])("a new connection is tried once, until %s", (_, readKernel, expected) => {
  const { seen, tick } = start("primary", readKernel);
  tick(4);
  expect(seen.confirmations).toEqual(expected);
});

test("a new connection that this process tries late still gets its time", () => {
  const { prober, closedAtMs, pass } = start("primary", dead);
  prober.check(0, INTERVAL_MS);
  pass(65);
  prober.check(15, INTERVAL_MS);
  pass(INTERVAL_MS);
  expect(closedAtMs).toEqual([85, 85]);
});

test("a check that is late closes no link, and is repeated", () => {
  const { prober, closedAtMs, pass } = start("primary", dead);
  prober.check(0, INTERVAL_MS);
  pass(50);
  prober.check(0, 0);
  pass(250);
  prober.check(250, INTERVAL_MS);
  pass(INTERVAL_MS);
  expect(closedAtMs).toEqual([310, 310]);
});

test("nothing happens after the prober is closed", () => {
  const { prober, closedAtMs, seen, pass, tick } = start("primary", dead);
  tick(1);
  prober.check(0, INTERVAL_MS);
  prober.close();
  pass(INTERVAL_MS);
  expect([closedAtMs, seen.confirmations]).toEqual([[], ["begun at 50", "cancelled at 50"]]);
});

test("the last link gets the timeout once a heartbeat has arrived on it", () => {
  const { prober } = start("primary", dead);
  prober.remove("one");
  expect([prober.limit.probeMs, prober.intervalMs]).toEqual([70, INTERVAL_MS]);
  prober.receive(OFFER);
  expect([prober.limit, prober.intervalMs]).toEqual([{ reason: "oneLink" }, Infinity]);
});

test("the offer follows the slowest link, and a store that stops responding keeps its kind", () => {
  const { prober, seen } = start("standby", dead);
  expect(prober.renewOffer([0, 10])).toEqual({ probeMs: 100, probeReason: "roundTrip", agentId: 2 });
  const reasons = (["pairWithoutWitness", undefined, "pair"] as const).map((store) => {
    seen.store = store;
    return prober.renewOffer([0, 0]).probeReason;
  });
  expect(reasons).toEqual(["noWitness", "noWitness", "pairStore"]);
});

test.each([
  [1, [70]],
  [3, []],
])("after an alarm, a peer with agent %i makes %j false", (agentId, expected) => {
  const { seen, connect, tick } = start("primary", dead);
  tick(2);
  connect({ ...OFFER, agentId });
  connect({ ...OFFER, agentId });
  expect(seen.falseAlarms).toEqual(expected);
});

test("the back-off ends after an hour", () => {
  const { prober, connect, pass, tick } = start("primary", dead);
  tick(2);
  connect();
  const offers = [0, 3_599_000, 1_000].map((ms) => (pass(ms), prober.renewOffer([0, 0]).probeMs));
  expect(offers).toEqual([140, 140, 70]);
});

test("if the peer makes no offer, the timeout applies", () => {
  const { prober, closedAtMs, connect, tick } = start("standby", dead);
  connect({});
  tick(10);
  expect(closedAtMs).toEqual([]);
  expect(findHostDetection(formatHostDetection(prober.limit, 500))).toMatch(
    /^after the timeout of 500 ms: the other replica does not use host probes$/,
  );
});
