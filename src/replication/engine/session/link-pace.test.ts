import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import {
  initialLinkPace,
  initialLinkUsage,
  isLimitedToShare,
  isWithinShare,
  LIMITED_EPOCH_MS_MAX,
  chargeLinkPace,
  recordLinkUsage,
  chunkBytesOf,
  planChunkTime,
} from "./link-pace.ts";

const MIB = 2 ** 20;

/** Sends an epoch in chunks from `startedAtMs` on. Returns the time of the last chunk, and the pace after it. */
function sendEpoch(totalBytes: number, bytesPerSecond: number, startedAtMs: number, pace = initialLinkPace) {
  const chunkBytes = chunkBytesOf(bytesPerSecond);
  let nowMs = startedAtMs;
  for (let sentBytes = 0; sentBytes < totalBytes; sentBytes += chunkBytes) {
    nowMs = Math.max(nowMs, planChunkTime(pace, { startedAtMs, sentBytes, totalBytes }));
    pace = chargeLinkPace(pace, Math.min(chunkBytes, totalBytes - sentBytes), bytesPerSecond, nowMs);
  }
  return { leftAtMs: nowMs, pace };
}

test("unused bandwidth allows a burst, and anything more is paced at the share", () => {
  expect(isWithinShare(initialLinkPace, 4 * MIB, 40 * MIB, 1_000)).toBe(true);
  expect(isWithinShare(initialLinkPace, 5 * MIB, 40 * MIB, 1_000)).toBe(false);
  expect(sendEpoch(4 * MIB, 40 * MIB, 1_000).leftAtMs).toBe(1_000);
  const { leftAtMs, pace } = sendEpoch(40 * MIB, 40 * MIB, 1_000);
  expect(leftAtMs).toBeGreaterThan(1_890);
  expect(leftAtMs).toBeLessThan(1_900);
  expect(pace.nextAtMs).toBeCloseTo(1_900);
});

test("without a share nothing waits, and nothing is owed when there is one later", () => {
  const { pace } = sendEpoch(400 * MIB, 40 * MIB, 1_000);
  expect(chargeLinkPace(pace, 400 * MIB, undefined, 2_000)).toEqual(initialLinkPace);
});

test("traffic beyond the share causes a bounded debt", () => {
  const pace = chargeLinkPace(initialLinkPace, 10 * MIB, 40 * MIB, 1_000);
  expect(pace.nextAtMs).toBeCloseTo(1_150);
  expect(chargeLinkPace(pace, 4_000 * MIB, 40 * MIB, 1_000).nextAtMs).toBe(2_000);
});

test("over any ten seconds an engine sends no more than its share and a burst, and any epoch leaves in time", async () => {
  const epochs = fc.array(
    fc.record({
      bytes: fc.integer({ min: 1, max: 50 * MIB }),
      restMs: fc.nat(200),
    }),
    {
      minLength: 5,
      maxLength: 30,
    },
  );
  await fc.assert(
    fc.property(epochs, fc.integer({ min: 10, max: 200 }), (all, share) => {
      let [nowMs, bytesCount, pace] = [1_000, 0, initialLinkPace];
      for (const { bytes, restMs } of all) {
        const sent = sendEpoch(bytes, share * MIB, nowMs, pace);
        expect(sent.leftAtMs - nowMs).toBeLessThanOrEqual(LIMITED_EPOCH_MS_MAX);
        bytesCount += bytes;
        pace = sent.pace;
        nowMs = sent.leftAtMs + restMs;
      }
      const allowedMs = nowMs - 1_000 + 100 + 5 + (64 * 1024 * 1_000) / (share * MIB);
      expect(bytesCount).toBeLessThanOrEqual((share * MIB * allowedMs) / 1_000 + 1);
    }),
  );
});

test("an epoch that is too large for the share is still sent in time", () => {
  expect(sendEpoch(4_096 * MIB, 10 * MIB, 1_000).leftAtMs).toBeLessThanOrEqual(1_000 + LIMITED_EPOCH_MS_MAX);
  expect(sendEpoch(90 * MIB, 10 * MIB, 1_000).leftAtMs).toBeCloseTo(9_900, -2);
});

test.each<{ when: string; mibEach: number; hasWaited: boolean; isHeld: boolean }>([
  { when: "it uses up its share, and waits", mibEach: 4, hasWaited: true, isHeld: true },
  { when: "it waits for one large epoch in a while", mibEach: 2, hasWaited: true, isHeld: false },
  { when: "it uses its share and never waits", mibEach: 4, hasWaited: false, isHeld: false },
])("a guest of 40 MiB/s is throttled to its share: $when: $isHeld", ({ mibEach, hasWaited, isHeld }) => {
  let use = initialLinkUsage;
  for (let nowMs = 100; nowMs <= 10_000; nowMs += 100) {
    use = recordLinkUsage(use, { bytes: mibEach * MIB, hasWaited }, 40 * MIB, nowMs);
  }
  expect(isLimitedToShare(use, 10_000)).toBe(isHeld);
  expect(isLimitedToShare(use, 21_000)).toBe(false);
  expect(isLimitedToShare(recordLinkUsage(use, { bytes: 0, hasWaited: true }, undefined, 10_000), 10_000)).toBe(false);
});
