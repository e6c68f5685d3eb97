import { expect, test } from "@jest/globals";
import {
  type CutView,
  decideCutWaitMs,
  findNeededMiBPerSecond,
  updateTransferEstimate,
  type InFlightSegment,
} from "./cut-schedule.ts";

const MIB = 1024 * 1024;
const baseline: CutView = {
  rpoMs: 60_000,
  sinceCutMs: 10_000,
  ageMs: 10_000,
  backlog: { loggedBytes: MIB, markedBytes: 0 },
  estimate: { tookMs: 2_000, bytes: 2 * MIB },
};

test.each<{ when: string; view: Partial<CutView>; waitMs: number }>([
  { when: "steady state: what is left of four fifths of the RPO", view: {}, waitMs: 36_000 },
  {
    when: "more was written than of late: earlier, for it takes longer",
    view: { backlog: { loggedBytes: 20 * MIB, markedBytes: 0 } },
    waitMs: 18_000,
  },
  { when: "the point is as old as it may get", view: { ageMs: 46_500 }, waitMs: 0 },
  { when: "there is no point yet", view: { sinceCutMs: Infinity, ageMs: Infinity }, waitMs: 0 },
  {
    when: "the link is too slow: one right after the other",
    view: { estimate: { tookMs: 90_000, bytes: MIB } },
    waitMs: 0,
  },
  { when: "something has to be copied first", view: { backlog: { loggedBytes: 0, markedBytes: 1 } }, waitMs: 0 },
  { when: "the log is filling", view: { backlog: { ...baseline.backlog, isLogFilling: true } }, waitMs: 0 },
  { when: "the last cut was a moment ago", view: { sinceCutMs: 300, ageMs: Infinity }, waitMs: 700 },
])("$when", ({ view, waitMs }) => {
  expect(decideCutWaitMs({ ...baseline, ...view })).toBe(waitMs);
});

test("a steady guest's points are never older than the RPO", () => {
  const rpoMs = 15_000;
  let [estimate, ageMs, worstMs] = [baseline.estimate, Infinity, 0];
  for (let point = 0; point < 50; point += 1) {
    let [sinceCutMs, loggedBytes] = [0, 0];
    while (decideCutWaitMs({ rpoMs, sinceCutMs, ageMs, estimate, backlog: { loggedBytes, markedBytes: 0 } }) > 0) {
      [sinceCutMs, loggedBytes, ageMs] = [sinceCutMs + 100, loggedBytes + 0.3 * MIB, ageMs + 100];
    }
    const tookMs = 200 + (loggedBytes / MIB) * 100;
    worstMs = point === 0 ? 0 : Math.max(worstMs, ageMs + tookMs);
    ageMs = tookMs;
    estimate = updateTransferEstimate(estimate, { tookMs, bytes: loggedBytes });
  }
  expect(worstMs).toBeGreaterThan(rpoMs / 2);
  expect(worstMs).toBeLessThan(rpoMs);
});

const slow: InFlightSegment = {
  writtenForMs: 100_000,
  inFlightMs: 100_000,
  bytes: 100 * MIB,
  doneBytes: 50 * MIB,
  sentBytes: 10 * MIB,
};

test.each<{ when: string; segment: Partial<InFlightSegment>; needed: number | undefined }>([
  {
    when: "half of a segment took longer than the RPO: what the whole needs, and a quarter",
    segment: {},
    needed: 0.3,
  },
  { when: "it fits the RPO", segment: { writtenForMs: 10_000, inFlightMs: 20_000 }, needed: undefined },
  { when: "the link is fast enough, and only catches up", segment: { inFlightMs: 10_000 }, needed: undefined },
  { when: "nothing was sent yet", segment: { doneBytes: 0, sentBytes: 0 }, needed: undefined },
  { when: "nobody knows for how long the guest has written", segment: { writtenForMs: 0 }, needed: undefined },
])("$when", ({ segment, needed }) => {
  expect(findNeededMiBPerSecond({ ...slow, ...segment }, 60_000)).toBe(needed);
});
