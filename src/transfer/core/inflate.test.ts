import { expect, test } from "@jest/globals";
import { constants, deflateRawSync, deflateSync, gzipSync, inflateRawSync } from "node:zlib";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { ImageFailure } from "./image-failure.ts";
import { inflate, inflateZlib } from "./inflate.ts";

const noise = (bytes: number, kinds: number): Buffer =>
  Buffer.from(Array.from({ length: bytes }, (_, index) => Math.floor(Math.abs(Math.sin(index)) * 1e9) % kinds));
const text = Buffer.concat([noise(40_000, 7), Buffer.alloc(900), noise(30_000, 256), noise(20_000, 7)]);

test.each([
  { form: "stored blocks", options: { level: 0 } },
  { form: "fixed codes", options: { strategy: constants.Z_FIXED } },
  { form: "its own codes", options: { level: 9 } },
  { form: "many small blocks", options: { memLevel: 1 } },
])("zlib's output with $form is decompressed, whatever follows it", ({ options }) => {
  const packed = deflateRawSync(text, options);
  for (const after of [0, 300]) {
    const target = Buffer.alloc(text.length);
    expect(inflate(Buffer.concat([packed, noise(after, 256)]), target)).toBe(text.length);
    expect(target.equals(text)).toBe(true);
  }
  expect(() => inflate(packed, new Uint8Array(text.length - 1))).toThrow(ImageFailure);
  expect(() => inflate(packed.subarray(0, -1), new Uint8Array(text.length))).toThrow(ImageFailure);
});

test("the checksum of zlib is verified", () => {
  const packed = deflateSync(text, { level: 0 });
  expect(inflateZlib(packed, new Uint8Array(text.length))).toBe(text.length);
  packed.writeUInt8(packed.readUInt8(100) ^ 1, 100);
  expect(() => inflateZlib(packed, new Uint8Array(text.length))).toThrow(failureWith("Damaged/BadCompression"));
});

test("a zlib stream may be followed by padding, but must be complete and not gzip", () => {
  const [packed, target] = [deflateSync(text), new Uint8Array(text.length)];
  expect(inflateZlib(Buffer.concat([packed, Buffer.alloc(300, 0x78)]), target)).toBe(text.length);
  for (const invalid of [packed.subarray(0, -1), Buffer.alloc(0), gzipSync(text)]) {
    expect(() => inflateZlib(invalid, target)).toThrow(ImageFailure);
  }
});

test("with any bit flipped, it is refused as damaged or gives what zlib gives", () => {
  const good = deflateRawSync(noise(600, 5));
  for (let bit = 0; bit < good.length * 8; bit += 1) {
    const packed = Buffer.from(good);
    packed.writeUInt8(packed.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
    const target = Buffer.alloc(100_000);
    const [ours, theirs] = [
      attempt(() => target.subarray(0, inflate(packed, target))),
      attempt(() => inflateRawSync(packed)),
    ];
    expect(
      Buffer.isBuffer(theirs) ? theirs.equals(ours as Buffer) : Buffer.isBuffer(ours) || ours instanceof ImageFailure,
    ).toBe(true);
  }
});

function attempt(unpack: () => Buffer): unknown {
  try {
    return unpack();
  } catch (error) {
    return error;
  }
}
