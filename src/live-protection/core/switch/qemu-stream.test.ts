import { expect, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { dropConfiguration, splitReturnPath } from "./qemu-stream.ts";

const head = Buffer.from("5145564d00000003", "hex");
const section = Buffer.concat([Buffer.from("070000000b", "hex"), Buffer.from("pc-q35-10.0")]);
const rest = Buffer.from("0800010000", "hex");
const join = (parts: readonly Uint8Array[] | undefined) => parts && Buffer.concat(parts);

test("the configuration section is removed once it is complete", () => {
  const stream = Buffer.concat([head, section, rest]);
  for (let bytes = 0; bytes < head.length + section.length; bytes += 1) {
    expect(dropConfiguration(stream.subarray(0, bytes))).toBeUndefined();
  }
  expect(join(dropConfiguration(stream))).toEqual(Buffer.concat([head, rest]));
});

test("a stream without that section is refused", () => {
  expect(() => dropConfiguration(Buffer.concat([head, rest]))).toThrow(failureWith("RangeError"));
});

test("a section that would never end is refused", () => {
  expect(() => dropConfiguration(Buffer.concat([head, Buffer.from("07ffffffff", "hex")]))).toThrow(
    failureWith("RangeError", "4294967295"),
  );
});

test("no byte of SHUT is passed on, however it is cut", () => {
  const [pong, shut] = [Buffer.from("0002000400000001", "hex"), Buffer.from("0001000400000000", "hex")];
  const path = Buffer.concat([pong, shut, pong]);
  for (let bytes = 0; bytes <= path.length; bytes += 1) {
    expect(splitReturnPath(path.subarray(0, bytes))).toEqual({ passedBytes: bytes < 8 ? 0 : 8, isShut: bytes >= 12 });
  }
});
