/** Two replicas whose detection timeouts differ, because a change has reached only one. Heartbeats, lease and timers are real. */
import { expect, jest, test } from "@jest/globals";
import { buildSide, holding, session } from "../../../../test/fixtures/replication/protocol-side.ts";
import { Clock } from "../../../../test/sim/clock.ts";
import type { AvailabilityMode } from "../../core/messages.ts";
import type { SideState } from "../../core/side-state.ts";
import { planTiming } from "../../core/timing.ts";
import { type Gate, GuestOutput } from "../guest/guest-output.ts";
import { MachineTimers } from "../machine-timers.ts";
import { Heartbeats, limitsOf } from "./heartbeats.ts";

const epochs = { first: 1, captured: 1, acked: 1 };
const protectedState = { role: "primary", tag: "protected", session, link: "one", epochs } as SideState;
const nothing = (): void => undefined;

type Heartbeat = Parameters<Heartbeats["receive"]>[1];

function startPair(
  timeoutMs: number,
  mode: AvailabilityMode = "HighAvailability",
  transmit = (sent: Heartbeat) => sent,
) {
  const clock = new Clock();
  const after = (delayMs: number, run: () => void): (() => void) => {
    const task = clock.after(delayMs, run);
    return () => (task.isCancelled = true);
  };
  const time = { nowMs: () => clock.nowMs, after, afterReading: after };
  const seen = { isCut: false, leasedUntilMs: 0, askedAtMs: Infinity, silentCount: 0 };
  const timings = { primary: planTiming(timeoutMs), standby: planTiming(timeoutMs) };
  const sides = { primary: buildSide("a", protectedState, ["one"], 0), standby: buildSide("b", holding, ["one"], 0) };
  const gate = { mode: "leased", permitUntil: (untilMs: number) => (seen.leasedUntilMs = untilMs) };
  const output = new GuestOutput(
    () => gate as unknown as Gate,
    () => timings.primary.leaseMs,
  );
  const createHeartbeats = (peer: "primary" | "standby"): Heartbeats =>
    new Heartbeats({
      time,
      send: (link, heartbeat) => after(1, () => seen.isCut || heartbeats[peer].receive(link, transmit(heartbeat))),
      onSilent: () => (seen.silentCount += 1),
      onEchoed: peer === "standby" ? (sinceMs, leaseMs) => output.renewLease(sinceMs, leaseMs) : nothing,
      onPeerAlive: nothing,
    });
  const heartbeats = { primary: createHeartbeats("standby"), standby: createHeartbeats("primary") };
  const timers = new MachineTimers({
    time,
    timing: () => timings.standby,
    side: () => ({ ...sides.standby, mode }),
    countAttempt: () => 0,
    peerSilentMs: () => heartbeats.standby.peerSilentMs,
    grantedMs: () => heartbeats.standby.grantedMs,
    isLeased: () => true,
    waitsSinceMs: () => undefined,
    post: () => (seen.askedAtMs = clock.nowMs),
  });
  const pass = (ms: number): void => {
    const { atMs } = clock.after(ms, nothing);
    while (clock.nowMs < atMs) {
      clock.step();
    }
  };
  const setTimeoutOf = (role: "primary" | "standby", ms: number): void => {
    timings[role] = planTiming(ms);
    heartbeats[role].setLimits(limitsOf(timings[role], sides[role]));
  };
  for (const role of ["primary", "standby"] as const) {
    setTimeoutOf(role, timeoutMs);
    heartbeats[role].add("one");
  }
  pass(3 * timeoutMs);
  /** Closes the link. Returns when the primary's lease ends and when the standby asks the quorum, counted from then. */
  const cut = (): { leaseMs: number; askedMs: number } => {
    const atMs = clock.nowMs;
    seen.isCut = true;
    timers.performers.startTimer({ tag: "startTimer", timer: "grace" });
    pass(100_000);
    return { leaseMs: seen.leasedUntilMs - atMs, askedMs: seen.askedAtMs - atMs };
  };
  return { seen, pass, setTimeoutOf, cut };
}

const CHANGES = [
  ["primary", 2_000, 20_000],
  ["primary", 20_000, 2_000],
  ["standby", 2_000, 20_000],
  ["standby", 20_000, 2_000],
] as const;

test.each(CHANGES)("the lease ends before the takeover if only the %s changes from %i to %i ms", (role, from, to) => {
  for (const laterMs of [0, 150, 400, 1_500, 4_000, 30_000]) {
    const { pass, setTimeoutOf, cut } = startPair(from);
    setTimeoutOf(role, to);
    pass(laterMs);
    const { leaseMs, askedMs } = cut();
    expect(askedMs - leaseMs).toBeGreaterThan(400);
  }
});

test.each(CHANGES)("the link stays up if only the %s changes from %i to %i ms", (role, from, to) => {
  for (const laterMs of [0, 200, 1_000, 2_500]) {
    const { seen, pass, setTimeoutOf } = startPair(from);
    pass(laterMs);
    setTimeoutOf(role, to);
    pass(60_000);
    expect(seen.silentCount).toBe(0);
  }
});

test.each([2_000, 20_000])("a timeout of %i ms is in force once both replicas have it", (ms) => {
  const { pass, setTimeoutOf, cut } = startPair(6_000);
  setTimeoutOf("primary", ms);
  setTimeoutOf("standby", ms);
  pass(30_000);
  const { leaseMs, askedMs } = cut();
  expect(leaseMs).toBeGreaterThan(0.3 * ms);
  expect(askedMs).toBeLessThanOrEqual(0.83 * ms);
});

test.each([
  ["FaultTolerant", 1_500, 1_660],
  ["HighAvailability", 300, 415],
] as const)("with a timeout of 500 ms, a %s standby without memory waits at least %i ms", (mode, min, max) => {
  const { askedMs } = startPair(500, mode).cut();
  expect(askedMs).toBeGreaterThan(min);
  expect(askedMs).toBeLessThanOrEqual(max);
});

test("a heartbeat that echoes nothing grants no lease", () => {
  const { seen } = startPair(2_000, "HighAvailability", (sent) => ({ ...sent, echo: 0 }));
  expect([seen.leasedUntilMs, seen.silentCount]).toEqual([0, 0]);
});

test("limits that are set again and again do not delay the heartbeats", () => {
  const { seen, pass, setTimeoutOf } = startPair(2_000);
  for (let count = 0; count < 50; count += 1) {
    setTimeoutOf("primary", 2_000);
    pass(100);
  }
  expect(seen.silentCount).toBe(0);
});

test.each([
  ["a later echo shortens the lease", 1_001, 1_301],
  ["so does a repeated one", 1_000, 1_300],
  ["an earlier one from a slower link changes nothing", 999, 2_200],
])("%s", (_what, sentAtMs, untilMs) => {
  const permitUntil = jest.fn();
  const output = new GuestOutput(
    () => ({ mode: "leased", permitUntil }) as unknown as Gate,
    () => 5_000,
  );
  output.renewLease(1_000, 1_200);
  output.renewLease(sentAtMs, 300);
  expect(permitUntil).toHaveBeenLastCalledWith(untilMs);
});

test.each([undefined, "held"])("an echo does not open a gate that is %s", (mode) => {
  const permitUntil = jest.fn();
  const output = new GuestOutput(
    () => (mode === undefined ? undefined : ({ mode, permitUntil } as unknown as Gate)),
    () => 5_000,
  );
  output.renewLease(1_000, 1_200);
  expect(permitUntil).not.toHaveBeenCalled();
});
