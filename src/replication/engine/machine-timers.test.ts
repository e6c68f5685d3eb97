import { beforeEach, expect, test } from "@jest/globals";
import { startSide } from "../core/side.ts";
import type { LinkLossCause, SideEvent } from "../core/side-state.ts";
import { planTiming, timerMs } from "../core/timing.ts";
import { MachineTimers } from "./machine-timers.ts";

const timing = planTiming(600);
const side = startSide({
  guest: "web",
  node: "b",
  peer: "a",
  createsRecord: false,
  mode: "HighAvailability",
  nonce: "1",
});

let nowMs = 0;
let planned: { readonly atMs: number; readonly run: () => void }[] = [];
const posted: SideEvent[] = [];

beforeEach(() => {
  nowMs = 1_000;
  planned = [];
  posted.length = 0;
});

function advanceTo(atMs: number): void {
  nowMs = atMs;
  const due = planned.filter((timer) => timer.atMs <= atMs);
  planned = planned.filter((timer) => timer.atMs > atMs);
  due.forEach(({ run }) => {
    run();
  });
}

function openTimers({
  isLeased = false,
  peerSilentMs = 0,
  waitsSinceMs = (): number | undefined => undefined,
} = {}): MachineTimers {
  const after = (delayMs: number, run: () => void): (() => void) => {
    const timer = { atMs: nowMs + delayMs, run };
    planned.push(timer);
    return () => {
      planned = planned.filter((each) => each !== timer);
    };
  };
  let attempts = 0;
  return new MachineTimers({
    time: { nowMs: () => nowMs, after, afterReading: after },
    timing: () => timing,
    side: () => side,
    countAttempt: () => attempts++,
    peerSilentMs: () => peerSilentMs,
    grantedMs: () => 0,
    isLeased: () => isLeased,
    waitsSinceMs,
    post: (event) => {
      posted.push(event);
    },
  });
}

/** Returns how long a standby waits after losing its last link before it requests a takeover. */
function readGrace(by: LinkLossCause, peer: { readonly isLeased: boolean; readonly peerSilentMs: number }): number {
  const timers = openTimers(peer);
  timers.recordLinkLost(by);
  timers.performers.startTimer({ tag: "startTimer", timer: "grace" });
  return (planned.at(-1)?.atMs ?? 0) - nowMs;
}

test("a standby waits out the primary's lease from its last contact, however the last link was lost", () => {
  const { leaseMs, graceLeasedMs, graceSilentMs, standbySilenceMs } = timing;
  expect(graceLeasedMs).toBeGreaterThan(1.2 * leaseMs);
  // The other link was closed 20 ms ago, and has renewed the lease until then.
  expect(readGrace("silent", { isLeased: true, peerSilentMs: 20 })).toBe(graceLeasedMs - 20);
  expect(readGrace("closed", { isLeased: true, peerSilentMs: 0 })).toBe(graceLeasedMs);
  expect(readGrace("silent", { isLeased: true, peerSilentMs: standbySilenceMs })).toBe(graceSilentMs);
  expect(readGrace("silent", { isLeased: false, peerSilentMs: 20 })).toBe(graceSilentMs);
});

test.each([
  ["closed", false, timing.graceClosedMs],
  ["closed", true, timing.graceClosedImpairedMs],
  ["silent", true, timing.graceSilentImpairedMs],
] as const)(
  "without a lease, the grace period depends on the link (%s) and on an impairment (%s)",
  (lostBy, isImpaired, ms) => {
    expect(timerMs(timing, "grace", { attempt: 0, lostBy, isImpaired })).toBe(ms);
  },
);

test("retries back off, and a cancelled timer does not fire", () => {
  const timers = openTimers();
  const delays = [1, 2, 3].map(() => {
    timers.performers.startTimer({ tag: "startTimer", timer: "retry" });
    return planned.map(({ atMs }) => atMs - nowMs);
  });
  expect(delays).toEqual([[20], [40], [80]]);
  timers.performers.stopTimer({ tag: "stopTimer", timer: "retry" });
  expect(planned).toEqual([]);
});

test("an epoch is overdue only after its acknowledgement has been outstanding for the whole timeout", () => {
  let waitsSinceMs = 2_000;
  const timers = openTimers({ waitsSinceMs: () => waitsSinceMs });
  timers.performers.startTimer({ tag: "startTimer", timer: "ackOverdue" });
  advanceTo(nowMs + timing.ackOverdueMs);
  expect(posted).toEqual([]);
  waitsSinceMs = 2_100; // Another one is the oldest by then.
  advanceTo(2_000 + timing.ackOverdueMs);
  expect(posted).toEqual([]);
  advanceTo(2_100 + timing.ackOverdueMs);
  expect(posted).toEqual([{ tag: "timerFired", timer: "ackOverdue" }]);
});
