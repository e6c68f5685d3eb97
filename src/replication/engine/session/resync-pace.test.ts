import { expect, test } from "@jest/globals";
import { type CopiedChunk, initialResyncPace, chargeResyncPace } from "./resync-pace.ts";

const MIB = 2 ** 20;

/** Returns the bytes copied in `ms` if each chunk takes `chunkMs`. */
function copyFor(ms: number, chunkMs: number, chunk: Omit<CopiedChunk, "bytes">): number {
  let bytes = 0;
  let pace = initialResyncPace;
  for (let nowMs = 1_000_000; nowMs < 1_000_000 + ms;) {
    nowMs = Math.max(nowMs, pace.nextAtMs) + chunkMs;
    pace = chargeResyncPace(pace, { ...chunk, bytes: MIB }, nowMs);
    bytes += MIB;
  }
  return bytes;
}

test("a copy keeps to its limit, however long a chunk takes", () => {
  for (const chunkMs of [0, 1, 5]) {
    const bytes = copyFor(10_000, chunkMs, { bytesPerSecondMax: 20 * MIB, hasGuestWritten: false });
    expect(bytes / MIB).toBeGreaterThanOrEqual(195);
    expect(bytes / MIB).toBeLessThanOrEqual(203);
  }
});

test("without a limit it does not wait, beside a guest that writes it takes half of the time", () => {
  const free = copyFor(1_000, 4, { bytesPerSecondMax: undefined, hasGuestWritten: false });
  expect(free / MIB).toBe(250);
  const busy = copyFor(1_000, 4, { bytesPerSecondMax: undefined, hasGuestWritten: true });
  expect(busy / MIB).toBeGreaterThanOrEqual(120);
  expect(busy / MIB).toBeLessThanOrEqual(130);
});

test("a long idle time does not allow a long burst", () => {
  const before = chargeResyncPace(
    initialResyncPace,
    { bytes: MIB, bytesPerSecondMax: MIB, hasGuestWritten: false },
    1_000,
  );
  const after = chargeResyncPace(before, { bytes: MIB, bytesPerSecondMax: MIB, hasGuestWritten: false }, 60_000);
  expect(after.nextAtMs).toBeGreaterThanOrEqual(60_950);
});
