import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { DiskChangeRecord } from "./change-record.ts";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";

const SECTORS_PER_GRANULE = GRANULE_BYTES / 512;
const SECTORS = 4 * SECTORS_PER_GRANULE;
const DISK_BYTES = 2 ** 41;
const sectorOf = (granule: number) => ({ offset: granule * GRANULE_BYTES, bytes: 512 });

test("the sectors of a granule are exactly those written since the position, unless a bitmap has marked it", async () => {
  const step = fc.record({
    kind: fc.constantFrom("write", "write", "write", "bitmap", "peer", "confirm"),
    from: fc.nat(SECTORS - 1),
    count: fc.integer({ min: 1, max: 200 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 8 }), (steps) => {
      const record = new DiskChangeRecord([SECTORS * 512]);
      record.continueIn("session");
      const written = Array.from({ length: SECTORS }, () => false);
      const inexact = new DirtyMap(SECTORS * 512);
      for (const { kind, from, count } of steps) {
        const [offset, bytes] = [from * 512, Math.min(count, SECTORS - from) * 512];
        const marks = new DirtyMap(SECTORS * 512);
        marks.mark(offset, bytes);
        if (kind === "write") {
          record.recordWrite(0, { offset, bytes });
          written.fill(true, from, from + count);
        } else if (kind === "confirm") {
          record.confirm("session", 1);
          written.fill(false);
          inexact.clearAll();
        } else {
          inexact.union(marks);
          (kind === "peer" ? () => record.addPeerChanges(0, marks) : () => record.mark(0, offset, bytes))();
        }
      }
      for (const granule of [0, 1, 2, 3]) {
        const found = written.map(() => false);
        const ranges = record.listWritten(0, granule);
        ranges?.forEach(({ offset, bytes }) => found.fill(true, offset / 512, (offset + bytes) / 512));
        const expected = written.map((is, sector) => is && Math.floor(sector / SECTORS_PER_GRANULE) === granule);
        expect(ranges && found).toEqual(inexact.has(granule) ? undefined : expected);
        expect(record.isMarked(0, granule)).toBe(inexact.has(granule) || expected.includes(true));
      }
    }),
    { seed: 1, numRuns: 300 },
  );
});

test("sectors stay until the standby has confirmed their epoch, also when the disk grows", () => {
  const record = new DiskChangeRecord([GRANULE_BYTES * 2]);
  record.continueIn("session");
  record.setEpoch(2);
  record.recordWrite(0, { offset: 0, bytes: 100 });
  record.mark(0, GRANULE_BYTES, 1);
  record.confirm("session", 1);
  record.recordWrite(0, { offset: 1024, bytes: 512 });
  record.grow(0, DISK_BYTES);
  record.mark(0, DISK_BYTES - 1, 1);
  expect([0, 1, DISK_BYTES / GRANULE_BYTES - 1].map((granule) => record.listWritten(0, granule))).toEqual([
    [sectorOf(0), { offset: 1024, bytes: 512 }],
    undefined,
    undefined,
  ]);
});

test("too many or too large writes are marked without their sectors, and those in a dispute last", () => {
  const record = new DiskChangeRecord([DISK_BYTES]);
  const isExact = (granule: number) => record.listWritten(0, granule) !== undefined;
  record.setDisputed(0, [{ offset: 100_000 * GRANULE_BYTES, bytes: 100_000 * GRANULE_BYTES }]);
  record.recordWrite(0, { offset: 99_000 * GRANULE_BYTES, bytes: 1_001 * GRANULE_BYTES });
  expect([99_999, 100_000].map(isExact)).toEqual([false, true]);
  const granules = Array.from({ length: 20_000 }, (_, index) => index);
  granules.forEach((granule) => record.recordWrite(0, sectorOf(granule)));
  record.recordWrite(0, sectorOf(200_000));
  granules.forEach((granule) => record.recordWrite(0, sectorOf(100_001 + granule)));
  expect([16_000, 19_999, 200_000, 116_000, 120_000].map(isExact)).toEqual([true, false, false, true, false]);
  expect(record.readMarks(0).dirtyCount).toBe(1_001 + 2 * 20_000 + 1);
});

test("a write of up to 2 MiB has its sectors recorded, and a larger one only in each range that is in dispute", () => {
  const record = new DiskChangeRecord([DISK_BYTES]);
  record.setDisputed(0, [sectorOf(131), sectorOf(500)]);
  record.recordWrite(0, { offset: 0, bytes: 32 * GRANULE_BYTES });
  record.recordWrite(0, { offset: 100 * GRANULE_BYTES, bytes: 33 * GRANULE_BYTES });
  expect([31, 130, 131, 132, 133].map((granule) => record.listWritten(0, granule)?.length)).toEqual([
    1,
    undefined,
    1,
    undefined,
    0,
  ]);
});

test.each([
  ["outside a dispute", 0, 16_384],
  ["in a dispute", DISK_BYTES, 32_768],
])("%s the number of granules with sectors is limited", (_where, disputedBytes, limit) => {
  const record = new DiskChangeRecord([DISK_BYTES]);
  record.setDisputed(0, [{ offset: 0, bytes: disputedBytes }]);
  for (let granule = 0; granule <= limit; granule += 1) {
    record.recordWrite(0, sectorOf(granule));
  }
  expect([limit - 1, limit].map((granule) => record.listWritten(0, granule))).toEqual([
    [sectorOf(limit - 1)],
    undefined,
  ]);
});
