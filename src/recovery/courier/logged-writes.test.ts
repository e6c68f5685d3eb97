import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { encodeDiskWrite, encodeDiskZero } from "../../replication/core/frames.ts";
import { DiskAddressSpace } from "./disk-space.ts";
import { type LoggedWrite, planReads, readLoggedWrites, coalesceWrites, WINDOW_WRITES } from "./logged-writes.ts";

const write = (address: number, bytes: number, dataAt: number | null = 0): LoggedWrite => ({ address, bytes, dataAt });

/** Maps each byte of a small address space to the write that it came from. */
function paint(
  writes: readonly LoggedWrite[],
  order: readonly LoggedWrite[] = writes,
): readonly (string | undefined)[] {
  const space: (string | undefined)[] = [];
  for (const { address, bytes, dataAt } of order) {
    for (let index = 0; index < bytes; index += 1) {
      space[address + index] = dataAt === null ? "zero" : `byte ${dataAt + index}`;
    }
  }
  return space;
}

test("coalesced writes are disjoint, and produce the same disk in any order", async () => {
  const writes = fc.array(
    fc.record({ address: fc.nat(60), bytes: fc.integer({ min: 1, max: 30 }), isZero: fc.boolean() }),
    { maxLength: 25 },
  );
  await fc.assert(
    fc.property(writes, async (made) => {
      const log = made.map(({ address, bytes, isZero }, index) => write(address, bytes, isZero ? null : index * 100));
      const left = await coalesceWrites(log);
      expect(paint(left)).toEqual(paint(log));
      expect(paint(left, left.toReversed())).toEqual(paint(log));
      const positions = left.flatMap(({ dataAt }) => dataAt ?? []);
      expect(positions).toEqual(positions.toSorted((one, other) => one - other));
    }),
  );
});

test("a block that is written a thousand times is sent once", async () => {
  const again = Array.from({ length: 1000 }, (_, index) => write(4096, 4096, index * 5000));
  expect(await coalesceWrites(again)).toEqual([write(4096, 4096, 999 * 5000)]);
});

test("a whole window of scattered writes keeps its order in the log", async () => {
  const scattered = Array.from({ length: WINDOW_WRITES }, (_, index) =>
    write(((index * 7919) % 50_000) * 4096, 8192, index * 8224),
  );
  const left = await coalesceWrites(scattered);
  const positions = left.map(({ dataAt }) => dataAt ?? 0);
  expect(positions).toEqual(positions.toSorted((one, other) => one - other));
  const covered = new Set(scattered.flatMap(({ address }) => [address, address + 4096]));
  expect(left.reduce((sum, { bytes }) => sum + bytes, 0)).toBe(covered.size * 4096);
});

test("writes are found in a log of any length, and read in few parts", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-log-"));
  try {
    const large = Buffer.alloc(3 * 1024 * 1024, "large ");
    const frames = [
      encodeDiskWrite(7, 0, 512, Buffer.alloc(512, 1)),
      encodeDiskZero(7, 1, 4096, 2 ** 40),
      encodeDiskWrite(8, 1, 0, large),
      ...Array.from({ length: 3000 }, (_, index) => encodeDiskWrite(9, 0, index * 4096, Buffer.alloc(512, index))),
    ];
    const log = Buffer.concat(frames.flat());
    writeFileSync(join(directory, "log"), log);
    const file = await open(join(directory, "log"));
    const windows: LoggedWrite[] = [];
    for await (const writes of readLoggedWrites(
      file,
      log.length,
      new DiskAddressSpace([{ bytes: 2 ** 30 }, { bytes: 2 ** 41 }]),
    )) {
      windows.push(...writes);
    }
    await file.close();
    expect(windows).toHaveLength(3003);
    expect(windows.slice(0, 3)).toEqual([
      write(512, 512, 32),
      write(2 ** 30 + 4096, 2 ** 40, null),
      write(2 ** 30, large.length, 544 + 40 + 32),
    ]);
    const last = windows.at(-1);
    expect(last?.address).toBe(2999 * 4096);
    expect(log.subarray(last?.dataAt ?? 0)).toEqual(Buffer.alloc(512, 2999));

    const reads = [...planReads(windows)];
    expect(reads.length).toBeLessThan(10);
    expect(reads.every(({ bytes }) => bytes <= 1024 * 1024)).toBe(true);
    const bytesRead = reads.flatMap(({ writes }) => writes).reduce((sum, { bytes }) => sum + bytes, 0);
    expect(bytesRead).toBe(3001 * 512 + large.length);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
