/** What counts as silence of the peer's kernel. test/sim/host-probes.system.test.ts has the pair's behavior. */
import { expect, test } from "@jest/globals";
import { Clock } from "../../../../test/sim/clock.ts";
import { findHostDetection, formatHostDetection, type ProbeRole, type TcpProgress } from "../../core/host-probe.ts";
import { downgradeMessage } from "../../core/revision.ts";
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
  const prober: HostProber = new HostProber({
    time: { nowMs: () => clock.nowMs, after, afterReading: after },
    agentId: 2,
    role: () => role,
    readStore: () => "shared",
    confirm: (_, onResponse) => (clock.nowMs < respondsUntilMs ? after(1, onResponse) : () => undefined),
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
  return { prober, closedAtMs, connect, pass, tick };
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

test("the back-off ends after an hour", () => {
  const { prober, connect, pass, tick } = start("primary", dead);
  tick(2);
  connect();
  const offers = [0, 3_599_000, 1_000].map((ms) => (pass(ms), prober.renewOffer([0, 0]).probeMs));
  expect(offers).toEqual([140, 140, 70]);
});

test("a peer of 0.4.0 gets no offer, and without its offer the timeout applies", () => {
  const { prober, closedAtMs, connect, tick } = start("standby", dead);
  const heartbeat = { tag: "heartbeat", sequence: 1, echo: 0, waitedUs: 0 } as const;
  expect(downgradeMessage({ ...heartbeat, ...OFFER }, 9)).toEqual(heartbeat);
  connect({});
  tick(10);
  expect(closedAtMs).toEqual([]);
  expect(findHostDetection(formatHostDetection(prober.limit, 500))).toMatch(
    /^after the timeout of 500 ms: .*0[.]5[.]0/,
  );
});
