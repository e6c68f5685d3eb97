import { expect, test } from "@jest/globals";
import { PayloadMemory } from "./payload-memory.ts";

const MIB = 2 ** 20;

test("a released chunk buffer is reused, and an unreleased one is not", () => {
  const memory = new PayloadMemory();
  const [stored, spare] = [memory.allocate(MIB), memory.allocate(MIB + 2000)];
  expect([stored.length, spare.length]).toEqual([MIB, MIB + 2000]);
  memory.release(spare.subarray(100, 200)); // A subarray identifies its buffer.
  const next = memory.allocate(MIB - 5000);
  expect(next.buffer).toBe(spare.buffer);
  expect(next.length).toBe(MIB - 5000);
  expect(memory.allocate(MIB).buffer).not.toBe(stored.buffer);
});

test("payloads of other sizes get their own buffer of the exact size", () => {
  const memory = new PayloadMemory();
  for (const bytes of [100, 64 * MIB]) {
    const payload = memory.allocate(bytes);
    expect([payload.length, payload.buffer.byteLength]).toEqual([bytes, bytes]);
    memory.release(payload);
    expect(memory.allocate(bytes).buffer).not.toBe(payload.buffer);
  }
});

test("a buffer is taken back only once, and only if it is the pool's", () => {
  const memory = new PayloadMemory();
  const own = memory.allocate(MIB);
  [own, own, Buffer.alloc(own.buffer.byteLength)].forEach(memory.release);
  expect(memory.allocate(MIB).buffer).toBe(own.buffer);
  expect([memory.trim(), memory.trim()]).toEqual([0, 0]);
});

test("the buffers of a burst are dropped once most of them have gone unused", () => {
  const memory = new PayloadMemory();
  const use = (count: number): void =>
    Array.from({ length: count }, () => memory.allocate(MIB)).forEach(memory.release);
  const trims = [8, 8, 1].map((count) => (use(count), Math.floor(memory.trim() / MIB)));
  expect(trims).toEqual([0, 0, 8]);
});
