import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { present } from "../../../lib/assert.ts";
import {
  choosePauseMs,
  type CopySample,
  type CopyTrack,
  evaluateConvergence,
  estimateProgress,
  trackCopy,
} from "./progress.ts";

const MIB = 2 ** 20;
const totalBytes = 1_000 * MIB;

/** One sample a second; ends with the first verdict. */
function follow(seconds: number, sampleAt: (second: number) => Omit<CopySample, "atMs" | "totalBytes">) {
  let track: CopyTrack | undefined;
  const pausesMs: number[] = [];
  for (let second = 0; second <= seconds; second += 1) {
    track = trackCopy(track, { atMs: second * 1_000, totalBytes, ...sampleAt(second) });
    if (evaluateConvergence(track) !== undefined) {
      break;
    }
    pausesMs.push(choosePauseMs(track, 300));
  }
  const last = present(track, "a track");
  return {
    second: last.last.atMs / 1_000,
    verdict: evaluateConvergence(last),
    progress: estimateProgress(last),
    pausesMs,
  };
}

test("the estimate is what is left at the speed of the last seconds", () => {
  const { progress, verdict } = follow(25, (second) => {
    const sentBytes = (second <= 10 ? second * 50 : 500 + (second - 10) * 10) * MIB;
    return { sentBytes, leftBytes: totalBytes - sentBytes, pass: 0 };
  });
  expect(progress).toEqual({ percent: 65, leftBytes: 350 * MIB, secondsLeft: 35 });
  expect(verdict).toBeUndefined();
});

test("a first pass may take as long as it needs", () => {
  const sampleAt = (second: number) => ({ sentBytes: second * MIB, leftBytes: totalBytes - second * MIB, pass: 1 });
  expect(follow(900, sampleAt).verdict).toBeUndefined();
});

test("passes that get shorter are waited for, and QEMU gets a short pause meanwhile", () => {
  const { verdict, pausesMs } = follow(200, (second) => {
    const pass = 1 + Math.floor(second / 10);
    return { sentBytes: second * MIB, leftBytes: totalBytes * 0.8 ** pass, pass };
  });
  expect(verdict).toBeUndefined();
  expect(new Set(pausesMs)).toEqual(new Set([10]));
});

test.each([1, 4, 30])(
  "passes of %d s that do not shrink get the maximum pause for one pass before the copy is aborted",
  (seconds) => {
    const { verdict, pausesMs } = follow(200, (second) => ({
      sentBytes: second * MIB,
      leftBytes: (seconds - (second % seconds)) * MIB,
      pass: 1 + Math.floor(second / seconds),
    }));
    expect(verdict?.reason).toBe("MemoryTooBusy");
    expect(pausesMs.slice(-seconds)).toEqual(new Array(seconds).fill(300));
  },
);

test("passes that do not shrink are aborted after 20 s, with the required pause", () => {
  const { second, verdict } = follow(200, (at) => ({
    sentBytes: at * 10 * MIB,
    leftBytes: (40 - 10 * (at % 4)) * MIB,
    pass: 1 + Math.floor(at / 4),
  }));
  expect(second).toBe(24);
  expect(verdict).toEqual({
    reason: "MemoryTooBusy",
    message: textWith("10.0 MiB/s", "7", "40 MiB"),
    neededPauseMs: 4_000,
  });
});

test("passes that always finish between two polls also get the maximum pause", () => {
  const { pausesMs } = follow(5, (second) => ({ sentBytes: second * MIB, leftBytes: 0, pass: 1 + 10 * second }));
  expect(pausesMs.at(-1)).toBe(300);
});

test("a disk copy whose backlog does not shrink is aborted after a minute, without an estimate", () => {
  const result = follow(200, (second) => ({ sentBytes: second * 5 * MIB, leftBytes: totalBytes / 2, pass: 0 }));
  expect(result).toMatchObject({
    second: 61,
    verdict: { reason: "DisksTooBusy" },
    progress: { secondsLeft: undefined },
  });
});

test.each([0, 2])("a target that takes nothing in pass %d is not blamed on the guest", (pass) => {
  const result = follow(200, () => ({ sentBytes: MIB, leftBytes: MIB, pass }));
  expect(result).toMatchObject({ second: 60, verdict: { reason: "TargetLost" } });
});
