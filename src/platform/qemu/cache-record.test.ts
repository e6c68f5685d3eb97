import { expect, test } from "@jest/globals";
import { encodeCacheRecord, findCacheRecordSpace, hashDeviceName, readCacheRecord } from "./cache-record.ts";

const section = (): Buffer =>
  Buffer.concat([Buffer.from("\x0bglobalstate\0\0\0\0\0\0\0\x01\0\0\0\x08running", "latin1")], 124);

function stateWith(names: readonly string[], ...before: Buffer[]): Buffer {
  const state = Buffer.concat([...before, section(), Buffer.from([0x7e, 0, 0, 0, 9, 0])]);
  findCacheRecordSpace(state)?.set(encodeCacheRecord(names));
  return state;
}

const namesOf = (count: number): string[] => Array.from({ length: count }, (_, index) => `disk${index}`);

test("the stored format is stable", () => {
  expect(stateWith(["a", "foobar"]).toString("hex", 108, 124)).toBe("00000000bf9cf968e40c292c57433102");
});

test.each([0, 1, 14])("a record of %i disks is read back, and leaves QEMU's own fields alone", (count) => {
  const state = stateWith(namesOf(count));
  expect(readCacheRecord(state)).toEqual(namesOf(count).map(hashDeviceName));
  expect(state.subarray(0, 64)).toEqual(section().subarray(0, 64));
  expect(findCacheRecordSpace(state)).toBeUndefined();
});

test.each([
  ["no section", Buffer.alloc(200)],
  ["an empty section", section()],
  ["a section that is cut off", stateWith(["a"]).subarray(0, 123)],
  ["more disks than fit", stateWith(namesOf(15))],
  ["far more disks than fit", stateWith(namesOf(256))],
])("a state with %s has no record", (_, state) => {
  expect(readCacheRecord(state)).toBeUndefined();
});

test("a copy of the section in an earlier device's buffer is neither changed nor read", () => {
  const copy = section();
  const state = stateWith(["a"], copy);
  expect([state.subarray(0, copy.length), readCacheRecord(state)]).toEqual([copy, [hashDeviceName("a")]]);
});
