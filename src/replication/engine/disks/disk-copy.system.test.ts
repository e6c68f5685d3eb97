import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findData } from "../../../platform/memory/sparse-file.ts";
import { type CopyStream, DiskCopy } from "./disk-copy.ts";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";

const GIB = 2 ** 30;
let directory: string;
let file: FileHandle;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-copy-"));
  writeFileSync(join(directory, "disk"), "");
  file = await open(join(directory, "disk"), "r+");
});

afterEach(async () => {
  await file.close();
  rmSync(directory, { recursive: true });
});

type Copied = { readonly records: (readonly [offset: number, bytes: number, isZero: boolean])[]; queries: number };

async function copyAll(diskBytes: number): Promise<Copied> {
  truncateSync(join(directory, "disk"), diskBytes);
  const map = new DirtyMap(diskBytes);
  map.markAll();
  const copied: Copied = { records: [], queries: 0 };
  const stream: CopyStream = {
    sendDisk: (_, offset, data) => void copied.records.push([offset, data.length, false]),
    sendDiskZero: (_, offset, bytes) => void copied.records.push([offset, bytes, true]),
    backpressure: () => undefined,
  };
  const count: typeof findData = (...range) => {
    copied.queries += 1;
    return findData(...range);
  };
  await new DiskCopy({ disk: 0, file, map, stream, findData: count }).run();
  copied.records.sort(([one], [other]) => one - other);
  return copied;
}

test("a fragmented disk is queried twice per extent, however many there are", async () => {
  const extents = 200;
  for (let extent = 0; extent < extents; extent += 1) {
    await file.write(Buffer.alloc(GRANULE_BYTES, 1), 0, GRANULE_BYTES, 4 * extent * GRANULE_BYTES);
  }
  const { records, queries } = await copyAll(4 * extents * GRANULE_BYTES);
  const covered = records.reduce((end, [offset, bytes]) => (offset === end ? offset + bytes : NaN), 0);
  expect(covered).toBe(4 * extents * GRANULE_BYTES);
  expect(queries).toBe(2 * records.length);
  expect(records.length).toBeLessThanOrEqual(4 * extents);
});

test("a large hole is sent in 1 GiB records, yielding to the event loop in between", async () => {
  let turns = 0;
  const counting = { isOver: false };
  const count = (): void => {
    turns += 1;
    if (!counting.isOver) {
      setImmediate(count);
    }
  };
  count();
  const { records } = await copyAll(256 * GIB);
  counting.isOver = true;
  expect(records.every(([, bytes, isZero]) => isZero && bytes === GIB)).toBe(true);
  expect(records).toHaveLength(256);
  expect(turns).toBeGreaterThanOrEqual(256 / 3); // Three readers.
});

test("what the guest writes while it is being read is read again, also at the beginning of the next run", async () => {
  const mib = 2 ** 20;
  const disk = Buffer.alloc(2 * mib, 1);
  const standby = Buffer.alloc(disk.length);
  const ends: (() => void)[] = [];
  const read = (target: Buffer, _at: number, bytesRead: number, offset: number): Promise<object> => {
    disk.copy(target, 0, offset, offset + bytesRead);
    return new Promise((resolve) => {
      ends.push(() => resolve({ bytesRead }));
    });
  };
  const endRead = async (): Promise<void> => {
    ends.shift()?.();
    await new Promise((resolve) => setImmediate(resolve));
  };
  const map = new DirtyMap(disk.length);
  map.markAll();
  const stream: CopyStream = {
    sendDisk: (_, offset, data) => void data.copy(standby, offset),
    sendDiskZero: () => undefined,
    backpressure: () => undefined,
  };
  const slow = { fd: 0, read } as unknown as FileHandle;
  const copy = new DiskCopy({ disk: 0, file: slow, map, stream, findData: (_, from) => from });
  const copied = copy.run();
  await endRead();
  for (const side of [disk, standby]) {
    side.fill(2, mib, mib + 512);
  }
  copy.touch(mib, 512);
  while (ends.length > 0) {
    await endRead();
  }
  await copied;
  expect([standby[mib], standby.equals(disk)]).toEqual([2, true]);
});
