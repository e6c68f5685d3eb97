import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { packRuns } from "./block-packing.ts";

const SECTOR = 512;

test("zero blocks are detected, adjacent runs are merged, and each disk has its own frames", () => {
  const data = Buffer.concat([Buffer.alloc(4096, 1), Buffer.alloc(8192), Buffer.alloc(4096, 2)]);
  const packed = packRuns(
    [
      { disk: 1, offset: 16_384, data: Buffer.alloc(SECTOR, 3) },
      { disk: 1, offset: 0, data },
      { disk: 0, offset: 0, data: Buffer.alloc(SECTOR, 4) },
    ],
    [{ disk: 1, offset: 2 ** 40, bytes: 2 ** 40 }],
  );
  expect(packed.blocks.map(({ disk, runs }) => ({ disk, runs }))).toEqual([
    { disk: 0, runs: [{ offset: 0, bytes: SECTOR }] },
    {
      disk: 1,
      runs: [
        { offset: 0, bytes: 4096 },
        { offset: 12_288, bytes: 4096 + SECTOR },
      ],
    },
  ]);
  expect(Buffer.concat(packed.blocks[1]?.parts ?? [])).toEqual(
    Buffer.concat([Buffer.alloc(4096, 1), Buffer.alloc(4096, 2), Buffer.alloc(SECTOR, 3)]),
  );
  expect(packed.zeros).toEqual([
    {
      disk: 1,
      runs: [
        { offset: 4096, bytes: 8192 },
        { offset: 2 ** 40, bytes: 2 ** 40 },
      ],
      parts: [],
    },
  ]);
});

test("packing preserves the disk's content", async () => {
  const sectors = fc.array(fc.constantFrom(undefined, 0, 0, 0, 0, 1, 2), { maxLength: 80 });
  await fc.assert(
    fc.property(sectors, fc.nat(8), (content, chunkSectors) => {
      const expected = Buffer.concat(content.map((byte) => Buffer.alloc(SECTOR, byte ?? 9)));
      const blocks = content.flatMap((byte, index) =>
        byte === undefined ? [] : [{ disk: 0, offset: index * SECTOR, data: Buffer.alloc(SECTOR, byte) }],
      );
      const whole = { disk: 0, offset: (100 + chunkSectors) * SECTOR, data: expected };
      const packed = packRuns([...blocks, ...(expected.length > 0 ? [whole] : [])], []);
      const disk = Buffer.alloc(200 * SECTOR, 9);
      packed.zeros.forEach(({ runs }) => runs.forEach(({ offset, bytes }) => disk.fill(0, offset, offset + bytes)));
      for (const { runs, parts } of packed.blocks) {
        const data = Buffer.concat(parts);
        let at = 0;
        for (const { offset, bytes } of runs) {
          data.copy(disk, offset, at, at + bytes);
          at += bytes;
        }
        expect(at).toBe(data.length);
      }
      expect(disk.subarray(0, expected.length).equals(expected)).toBe(true);
      expect(disk.subarray(whole.offset, whole.offset + expected.length).equals(expected)).toBe(true);
    }),
  );
});
