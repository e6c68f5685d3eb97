import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { countMarks, listRuns, loadMarks, type MarkedRun, readMarks, splitRun } from "./marked-runs.ts";

test("runs have exactly the bits that are set", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 12 }), fc.nat(100), (bits, first) => {
      const marked = [...listRuns(bits, first)].flatMap((run) => [...splitRun(run, 5)]).flatMap(listGranules);
      const expected = Array.from({ length: bits.length * 8 }, (_, bit) => bit).filter(
        (bit) => ((bits[bit >> 3] ?? 0) >> (bit & 7)) % 2 === 1,
      );
      expect(marked).toEqual(expected.map((bit) => first + bit));
    }),
    { examples: [[new Uint8Array([0xff, 0xff, 0x01, 0x80]), 8]] },
  );
});

test("each disk's marks begin with a byte of their own", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-marks-"));
  try {
    const path = join(directory, "marks");
    const large = Buffer.alloc(70_000);
    large[69_999] = 0x02;
    writeFileSync(path, Buffer.concat([Buffer.from([0x05, 0x01]), large, Buffer.from([0x80])]));
    const marks = { path, granuleCounts: [9, 560_000, 8] };
    const runs: MarkedRun[][] = [[], [], []];
    for (const [disk, found] of runs.entries()) {
      for await (const run of readMarks(marks, disk)) {
        found.push(run);
      }
    }
    expect(runs).toEqual([
      [
        { first: 0, count: 1 },
        { first: 2, count: 1 },
        { first: 8, count: 1 },
      ],
      [{ first: 559_993, count: 1 }],
      [{ first: 7, count: 1 }],
    ]);
    expect(countMarks(await loadMarks(marks))).toBe(5);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("a bitmap that disappeared with its engine is not treated as a bug", async () => {
  const marks = { path: join(tmpdir(), "twinrun-no-such-marks"), granuleCounts: [8] };
  const gone = { detail: { code: "SourceGone" } };
  await expect(loadMarks(marks)).rejects.toMatchObject(gone);
  await expect(readMarks(marks, 0).next()).rejects.toMatchObject(gone);
});

const listGranules = ({ first, count }: MarkedRun): readonly number[] =>
  Array.from({ length: count }, (_, index) => first + index);
