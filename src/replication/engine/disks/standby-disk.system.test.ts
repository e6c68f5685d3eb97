import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statfsSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, textWith, varying } from "../../../../test/fixtures/messages.ts";
import { allocateAligned, openForReading } from "../../../platform/memory/block-device.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { until } from "../../../../test/fixtures/replication/agent-host.ts";
import { StandbyDisk } from "./standby-disk.ts";
import { writeAndSync } from "./write-all.ts";

const BYTES = 8 << 20;
let directory: string;
let file: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-standby-"));
  file = join(directory, "disk.raw");
  writeFileSync(file, Buffer.alloc(BYTES, 7));
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

test("a file is resized on request", async () => {
  const disk = await StandbyDisk.open({ id: "disk", path: file });
  disk.resize(BYTES / 2);
  expect([disk.bytes, statSync(file).size]).toEqual([BYTES / 2, BYTES / 2]);
  disk.resize(2 * BYTES);
  disk.write(2 * BYTES - 4, Buffer.from("tail"));
  await disk.settle();
  await disk.close();
  const content = readFileSync(file);
  expect(content.subarray(BYTES / 2, 2 * BYTES - 4).every((byte) => byte === 0)).toBe(true);
  expect(content.subarray(-4).toString()).toBe("tail");
});

test("a file does not grow beyond the space of its volume", async () => {
  const { blocks, bsize } = statfsSync(directory);
  const disk = await StandbyDisk.open({ id: "disk", path: file });
  disk.resize(blocks * bsize + BYTES);
  await disk.close();
  expect(disk.failure?.detail).toMatchObject({ code: "StandbyDiskFailed", errno: "ENOSPC" });
  expect([disk.bytes, statSync(file).size]).toEqual([BYTES, BYTES]);
});

test.each(Array.from({ length: 16 }, (_, index) => index))(
  "a write that is queued %i ticks after the previous one completes is written too",
  async (turns) => {
    const disk = await StandbyDisk.open({ id: "disk", path: file });
    void disk.runInOrder(async () => {
      let later = Promise.resolve();
      for (let turn = 0; turn < turns; turn += 1) {
        later = later.then(() => undefined);
      }
      void later.then(() => {
        disk.write(0, Buffer.from("late"));
      });
    });
    await new Promise((resolve) => setImmediate(resolve));
    await disk.settle();
    expect(readFileSync(file).subarray(0, 4).toString()).toBe("late");
    await disk.close();
  },
);

test("a disk that fails says so once, by its name, and nothing is written after that", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  disk.file.writev = () => Promise.reject(new Error("EIO: i/o error"));
  const failures: string[] = [];
  disk.onFailed = ({ message }) => failures.push(message);
  disk.write(4096, Buffer.alloc(4096, 9));
  disk.zero(0, 4096);
  await expect(disk.settle()).rejects.toMatchObject({ detail: { code: "StandbyDiskFailed", disk: "disk0" } });
  await expect(disk.sync()).rejects.toThrow(failureWith("StandbyDiskFailed", "disk0", "disk.raw", "EIO"));
  expect(failures).toHaveLength(1);
  await disk.close();
  expect(readFileSync(file).every((byte) => byte === 7)).toBe(true);
});

test("scattered writes that overlap are applied in order, without anybody waiting for them", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const expected = readFileSync(file);
  for (let index = 1; index < 600; index += 1) {
    const [offset, data] = [((index * 7) % 23) * 512, Buffer.alloc(1024, index)];
    data.copy(expected, offset);
    disk.write(offset, data);
  }
  await until("the writes are in the file", () => readFileSync(file).equals(expected) || undefined);
  await disk.close();
});

test("a list of scattered writes fails with the error of the write that has failed", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  [0, 8192, 2 ** 52, 4096, 1024].forEach((offset) => disk.write(offset, Buffer.alloc(512, 9)));
  await expect(disk.settle()).rejects.toMatchObject({ detail: { errno: "EFBIG" } });
  expect([0, 8192, 4096].map((offset) => readFileSync(file)[offset])).toEqual([9, 9, 7]);
  await disk.close();
});

test("[standby-write-timeout] a request that does not complete is a failure as well", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const failures: string[] = [];
  disk.onFailed = ({ message }) => failures.push(message);
  disk.write(0, Buffer.alloc(64 * 1024, 9));
  disk.checkStall(monotonicMs() + 4_000);
  expect(failures).toEqual([]);
  disk.checkStall(monotonicMs() + 6_000);
  expect(failures).toEqual([textWith("5000 ms")]);
  await disk.close();
});

/** Opens a disk whose syncs complete only when the test allows it. */
async function openLazily(): Promise<{ readonly disk: StandbyDisk; readonly syncs: (() => void)[] }> {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const syncs: (() => void)[] = [];
  disk.file.datasync = () => new Promise<void>((resolve) => syncs.push(resolve));
  return { disk, syncs };
}

test("[standby-sync-timeout] a disk that is slower than the links has not failed: it may take its time to sync", async () => {
  const { disk } = await openLazily();
  const failures: string[] = [];
  disk.onFailed = ({ message }) => failures.push(message);
  disk.write(0, Buffer.alloc(4096, 9));
  await disk.settle();
  const synced = disk.sync();
  await new Promise((resolve) => setImmediate(resolve));
  disk.checkStall(monotonicMs() + 25_000);
  expect(failures).toEqual([]);
  disk.checkStall(monotonicMs() + 31_000);
  expect(failures).toEqual([textWith("30000 ms")]);
  await expect(synced).rejects.toThrow(failureWith("StandbyDiskFailed"));
  await disk.close();
});

test("writes are synced continuously, so the backlog stays small", async () => {
  const { disk, syncs } = await openLazily();
  const chunk = Buffer.alloc(4 << 20, 9);
  const write = async (): Promise<void> => {
    disk.write(0, chunk);
    await disk.settle();
  };
  await write();
  await write();
  await write();
  expect([syncs.length, disk.backlogBytes]).toEqual([0, 12 << 20]);
  await write();
  await write();
  expect([syncs.length, disk.backlogBytes]).toEqual([1, 20 << 20]);
  const backpressure = disk.catchUp();
  syncs[0]?.();
  await backpressure;
  expect(disk.backlogBytes).toBe(4 << 20);
  await disk.close();
});

test("a slow disk gets a smaller backlog, so the sender is blocked only briefly", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const write = async (mib: number): Promise<void> => {
    disk.write(0, Buffer.alloc(mib << 20, 9));
    await disk.settle();
  };
  await write(10);
  expect(disk.isBehind).toBe(false);
  disk.file.datasync = () => new Promise((resolve) => setTimeout(resolve, 600));
  await disk.sync();
  await write(10);
  expect(disk.isBehind).toBe(true);
  await disk.close();
});

test("writes that a hung disk missed are repeated in order when it responds again", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const writev = disk.file.writev.bind(disk.file);
  const hang = Promise.withResolvers<undefined>();
  const completed = Promise.withResolvers<undefined>();
  disk.file.writev = async (buffers, position) => {
    await hang.promise;
    const written = await writev(buffers, position);
    setImmediate(() => {
      completed.resolve(undefined);
    });
    return written;
  };
  disk.write(0, Buffer.from("first"));
  disk.write(8192, Buffer.from("second"));
  disk.write(0, Buffer.from("third"));
  const settled = disk.settle();
  disk.checkStall(monotonicMs() + 6_000);
  await expect(settled).rejects.toThrow(failureWith("StandbyDiskFailed"));
  await expect(disk.retry()).rejects.toThrow(failureWith("StandbyDiskFailed"));
  hang.resolve(undefined);
  await completed.promise;
  await disk.retry();
  const content = readFileSync(file);
  expect([content.toString("latin1", 0, 5), content.toString("latin1", 8192, 8198)]).toEqual(["third", "second"]);
  await disk.close();
});

test("what could not be made durable is written once more: the kernel may have dropped it", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const datasync = disk.file.datasync.bind(disk.file);
  disk.file.datasync = () => Promise.reject(new Error("EIO: i/o error"));
  disk.write(0, Buffer.from("kept"));
  await expect(disk.sync()).rejects.toThrow(/EIO/);
  writeFileSync(file, Buffer.alloc(BYTES, 7), { flag: "r+" });
  disk.file.datasync = datasync;
  await disk.retry();
  await disk.sync();
  expect([readFileSync(file).toString("latin1", 0, 4), disk.backlogBytes]).toEqual(["kept", 0]);
  await disk.close();
});

test("a sync that waited for a failed one does not report success", async () => {
  const disk = await StandbyDisk.open({ id: "disk0", path: file });
  const datasync = disk.file.datasync.bind(disk.file);
  const begun = Promise.withResolvers<undefined>();
  disk.file.datasync = async () => {
    begun.resolve(undefined);
    disk.file.datasync = datasync; // The kernel reports a lost write once.
    await new Promise((resolve) => setImmediate(resolve));
    throw new Error("EIO: i/o error");
  };
  disk.write(0, Buffer.from("kept"));
  await disk.settle();
  const first = disk.sync();
  await begun.promise;
  await Promise.allSettled([first, disk.sync()]);
  writeFileSync(file, Buffer.alloc(BYTES, 7), { flag: "r+" });
  await disk.retry();
  expect(readFileSync(file).toString("latin1", 0, 4)).toBe("kept");
  await disk.close();
});

/** A full thin volume: the device accepts writes, but writeback fails. */
test("a volume that was full and has space again holds everything that the kernel had dropped", async () => {
  const pool = join(directory, "pool");
  mkdirSync(pool);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=2m", "none", pool]);
  const thin = join(pool, "thin.raw");
  writeFileSync(thin, "");
  truncateSync(thin, BYTES);
  const device = execFileSync("losetup", ["--find", "--show", thin], { encoding: "utf8" }).trim();
  try {
    const disk = await StandbyDisk.open({ id: "disk0", path: device });
    disk.write(0, Buffer.alloc(BYTES, "w"));
    await disk.settle();
    await expect(disk.sync()).rejects.toThrow(failureWith("StandbyDiskFailed", varying(/\/dev\/loop[^;]*/)));
    execFileSync("mount", ["-o", "remount,size=64m", pool]);
    await disk.retry();
    await disk.sync();
    await disk.close();
    const { file: reading } = await openForReading(device);
    const read = allocateAligned(BYTES);
    await reading.read(read, 0, BYTES, 0);
    await reading.close();
    expect(read.equals(Buffer.alloc(BYTES, "w"))).toBe(true);
  } finally {
    execFileSync("losetup", ["--detach", device]);
    execFileSync("umount", [pool]);
  }
});

describe("a block device", () => {
  let device = "";

  beforeEach(() => {
    device = execFileSync("losetup", ["--find", "--show", "--direct-io=on", file], { encoding: "utf8" }).trim();
  });

  afterEach(() => {
    execFileSync("losetup", ["--detach", device]);
  });

  test("is written, zeroed and read, whatever the page cache had of it", async () => {
    readFileSync(device); // All of it is in the page cache now.
    const disk = await StandbyDisk.open({ id: "disk", path: device });
    expect([disk.bytes, disk.isDevice]).toEqual([BYTES, true]);
    disk.write(4096, Buffer.from("written"));
    disk.zero(1 << 20, 2 << 20);
    disk.zero(5_000_000, 100); // Less than a sector.
    disk.zero(BYTES - 512, 512);
    await disk.settle();

    // It is now visible to QEMU and any other direct reader.
    const { file: reading, bytes, isDevice } = await openForReading(device);
    expect([bytes, isDevice]).toEqual([BYTES, true]);
    const read = allocateAligned(BYTES);
    await reading.read(read, 0, BYTES, 0);
    await reading.close();
    const expected = Buffer.alloc(BYTES, 7);
    expected.write("written", 4096);
    expected.fill(0, 1 << 20, 3 << 20);
    expected.fill(0, 5_000_000, 5_000_100);
    expected.fill(0, BYTES - 512);
    expect(read.equals(expected)).toBe(true);
    await disk.sync();
    await disk.close();
  });
});

test("a probe undoes neither an earlier nor a later write, and leaves nothing to sync", async () => {
  const disk = await StandbyDisk.open({ id: "disk", path: file });
  disk.write(0, Buffer.from("early"));
  const probed = disk.probe();
  disk.write(5, Buffer.from("late"));
  await probed;
  expect(disk.backlogBytes).toBe(0);
  await disk.close();
  expect(readFileSync(file).toString("latin1", 0, 10)).toBe("earlylate\x07");
});

describe("a commit, which is written and synced in one request,", () => {
  test("ends before the disk is closed, also if it has timed out", async () => {
    const disk = await StandbyDisk.open({ id: "disk", path: file });
    const storage = Promise.withResolvers<undefined>();
    disk.writeDurably = (writes) => storage.promise.then(() => writeAndSync(disk.file, writes));
    disk.write(0, Buffer.from("late"));
    disk.flush(() => undefined);
    disk.checkStall(monotonicMs() + 3_600_000);
    const closed = disk.close();
    await new Promise((resolve) => setTimeout(resolve, 50));
    storage.resolve(undefined);
    await closed;
    expect(readFileSync(file).subarray(0, 4).toString()).toBe("late");
  });

  test("fails with the first error of its write, which some file systems report only once", async () => {
    const readOnly = await open(file, "r");
    readOnly.write = () => Promise.reject(new Error("the write was repeated"));
    const writes = [{ offset: 0, data: Buffer.from("lost"), bytes: 4 }];
    await expect(writeAndSync(readOnly, writes)).rejects.toMatchObject({ code: "EBADF" });
    await readOnly.close();
  });
});
