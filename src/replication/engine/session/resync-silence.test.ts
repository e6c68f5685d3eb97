/** How long the links of a side may be silent: longer during a resync, but only where nobody waits for the peer. */
import { expect, test } from "@jest/globals";
import { buildSide, holding, session } from "../../../../test/fixtures/replication/protocol-side.ts";
import { Clock } from "../../../../test/sim/clock.ts";
import type { SideState } from "../../core/side-state.ts";
import { planTiming } from "../../core/timing.ts";
import { Heartbeats, limitsOf } from "./heartbeats.ts";

const timing = planTiming();
const LINKS = ["one", "two"];
const inSession = { role: "primary", session, link: "one", mode: "FaultTolerant", held: false } as const;
const syncing = { ...inSession, tag: "syncing", copied: false } as const;
const epochs = { first: 1, captured: 1, acked: 0 };
const declaring = { ...inSession, tag: "declaring", epochs, requested: false } as const;
const receiving = { role: "standby", tag: "receiving", session, link: "one", term: 2 } as const;
const nothing = (): void => undefined;

function start(first: SideState) {
  const clock = new Clock();
  const after = (delayMs: number, run: () => void): (() => void) => {
    const task = clock.after(delayMs, run);
    return () => (task.isCancelled = true);
  };
  const lostAtMs: Record<string, number> = {};
  let frozenMs = 0;
  const heartbeats = new Heartbeats({
    time: { nowMs: () => clock.nowMs + frozenMs, after, afterReading: after },
    send: nothing,
    onSilent: (link) => (lostAtMs[link] = clock.nowMs),
    onEchoed: nothing,
    onPeerAlive: nothing,
  });
  const enter = (state: SideState): void => heartbeats.setLimits(limitsOf(timing, buildSide("a", state, LINKS, 0)));
  const pass = (ms: number, activeLinks: readonly string[] = []): void => {
    for (const { atMs } = clock.after(ms, nothing); clock.nowMs < atMs; clock.step()) {
      activeLinks.forEach((link) => heartbeats.recordReceived(link));
    }
  };
  enter(first);
  LINKS.forEach((link) => heartbeats.add(link));
  /** This process gets no CPU, and then reads what has arrived before its timers run. */
  const freeze = (ms: number): void => {
    frozenMs += ms;
    LINKS.forEach((link) => heartbeats.recordReceived(link));
  };
  return { heartbeats, lostAtMs, enter, pass, freeze };
}

test.each([
  ["a primary that copies", syncing, 5_000],
  ["a standby that receives a copy", receiving, 5_000],
  ["a primary that copies with buffered output", { ...syncing, held: true }, timing.primarySilenceMs],
  ["a primary that has sent a checkpoint", declaring, timing.primarySilenceMs],
  ["a standby that may take over", holding, timing.standbySilenceMs],
])("the timeout of %s", (_what, state, limitMs) => {
  const { lostAtMs, pass } = start(state);
  pass(10_000);
  expect(lostAtMs).toEqual({ one: limitMs + 1, two: limitMs + 1 });
});

test("a peer counts as stalled from the usual timeout on, and its links need not return at the same moment", () => {
  const { heartbeats, lostAtMs, pass } = start(syncing);
  pass(timing.primarySilenceMs);
  expect(heartbeats.isPeerStalled).toBe(false);
  pass(2);
  expect(heartbeats.isPeerStalled).toBe(true);
  pass(3_000);
  pass(200, ["two"]);
  pass(1_000, LINKS);
  expect([heartbeats.isPeerStalled, lostAtMs]).toEqual([false, {}]);
});

test("a link that fails alone is lost as soon as ever", () => {
  const { lostAtMs, pass } = start(syncing);
  pass(1_000, ["two"]);
  expect(lostAtMs).toEqual({ one: timing.primarySilenceMs + 1 });
});

test("a link that is not being read does not hide the stall", () => {
  const { heartbeats, lostAtMs, pass } = start(receiving);
  heartbeats.pause("one");
  pass(3_000);
  expect(lostAtMs).toEqual({});
});

test("a silence that began during the copy counts in full once clients wait", () => {
  const { heartbeats, lostAtMs, enter, pass } = start(syncing);
  pass(1_000);
  enter(syncing);
  expect(heartbeats.isPeerStalled).toBe(true);
  enter(declaring);
  expect(heartbeats.isPeerStalled).toBe(false);
  pass(timing.heartbeatMs);
  expect(Object.keys(lostAtMs)).toEqual(LINKS);
});

test("a stall of the peer is recognized right after one of this process", () => {
  const { heartbeats, lostAtMs, pass, freeze } = start(receiving);
  freeze(1_500);
  pass(timing.heartbeatMs + 1);
  heartbeats.recordReceived("one");
  pass(3_000);
  expect(lostAtMs).toEqual({});
});

test("a stall of this process does not delay the detection of a later failure", () => {
  const { lostAtMs, pass, freeze } = start(holding);
  freeze(10_000);
  pass(timing.standbySilenceMs + 2 * timing.heartbeatMs);
  expect(Object.keys(lostAtMs)).toEqual(LINKS);
});
