import { expect, test } from "@jest/globals";
import { readSavedClock } from "./saved-clock.ts";

/** The beginning of a state as QEMU 7.2 and 10 write it, with the clock at 1,234,567.890123 ms. */
function encodeState(version: number): Buffer {
  const numbers = Buffer.alloc(8 + 24);
  numbers.writeUInt32BE(version, 4);
  numbers.writeBigInt64BE(987_654_321n, 8);
  numbers.writeBigInt64BE(1_234_567_890_123n, 24);
  const head = Buffer.from("5145564d000000030400000000", "hex");
  return Buffer.concat([head, Buffer.from("\u0005timer", "latin1"), numbers, Buffer.from([0x7e, 0, 0, 0, 0, 0])]);
}

test("the clock is read from wherever the state lies", () => {
  expect(readSavedClock(encodeState(2))).toBeCloseTo(1_234_567.890123, 6);
  const memory = Buffer.concat([Buffer.alloc(3), encodeState(2)]);
  expect(readSavedClock(new Uint8Array(memory.buffer, memory.byteOffset + 3))).toBeCloseTo(1_234_567.890123, 6);
});

test.each([
  ["another version of the section", encodeState(3)],
  ["a state that ends in it", encodeState(2).subarray(0, 40)],
  ["a state without it", Buffer.alloc(100)],
])("%s has no clock", (_, state) => {
  expect(readSavedClock(state)).toBeUndefined();
});
