/**
 * Trims and zeros on the standby's volume. On ramfs no hole can be punched, as on NFS before 4.2, and a loop device there cannot
 * zero a range, like dm-thin.
 */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmdirSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { StandbyDisk } from "./standby-disk.ts";

const MIB = 2 ** 20;
const [DATA_BYTES, DISK_BYTES] = [4 * MIB, 40 * MIB];
const run = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: "utf8" }).trim();

describe.each([
  ["file", "tmpfs"],
  ["device", "tmpfs"],
  ["file", "ramfs"],
  ["device", "ramfs"],
])("a %s on %s", (kind, fileSystem) => {
  const hasHoles = fileSystem === "tmpfs";
  let directory: string;
  let image: string;
  let disk: StandbyDisk;
  let writtenBytes: number;
  let onWritten: () => Promise<void>;

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-ranges-"));
    run("mount", "-t", fileSystem, "none", directory);
    image = join(directory, "disk.raw");
    writeFileSync(image, Buffer.alloc(DATA_BYTES, 7));
    truncateSync(image, DISK_BYTES);
    const path = kind === "file" ? image : run("losetup", "--find", "--show", image);
    disk = await StandbyDisk.open({ id: "disk", path });
    [writtenBytes, onWritten] = [0, async () => undefined];
    const write = disk.file.write.bind(disk.file);
    disk.file.write = (async (data: Buffer, from: number, bytes: number, offset: number) => {
      writtenBytes += bytes;
      await onWritten();
      return write(data, from, bytes, offset);
    }) as typeof write;
  });

  afterEach(async () => {
    await disk.close();
    if (kind === "device") {
      run("losetup", "--detach", disk.path);
    }
    run("umount", "--lazy", directory);
    rmdirSync(directory);
  });

  test("a trim writes nothing, and spares its neighbors and later writes", async () => {
    disk.trim(MIB + 512, 2 * MIB);
    disk.trim(DATA_BYTES, DISK_BYTES - DATA_BYTES);
    disk.write(2 * MIB, Buffer.from("later"));
    await disk.sync();
    const content = readFileSync(image);
    expect([writtenBytes, content[MIB + 511], content[3 * MIB + 512]]).toEqual([0, 7, 7]);
    expect(content.toString("latin1", 2 * MIB, 2 * MIB + 5)).toBe("later");
  });

  test("zeros are exact, and are written only over data", async () => {
    readFileSync(disk.path); // A device that refuses a hole may leave zeros in cached pages alone.
    disk.write(36 * MIB, Buffer.alloc(4096, 9));
    await disk.sync();
    disk.zero(512, 1024);
    disk.zero(3 * MIB + 512, DISK_BYTES - 3 * MIB - 512);
    await disk.sync();
    const expected = Buffer.alloc(DISK_BYTES).fill(7, 0, 3 * MIB + 512);
    expect(readFileSync(image).equals(expected.fill(0, 512, 1536))).toBe(true);
    expect(writtenBytes).toBe(hasHoles ? 0 : 1024 + MIB - 512 + 4096);
  });

  if (hasHoles && kind === "file") {
    test.each([
      ["sparse", DATA_BYTES, MIB],
      ["preallocated", DISK_BYTES, DISK_BYTES],
    ])("zeros leave a %s image so", async (_, allocatedBytes, expectedBytes) => {
      run("fallocate", "--length", String(allocatedBytes), image);
      disk.zero(MIB, DISK_BYTES - MIB);
      await disk.sync();
      expect(statSync(image).blocks * 512).toBe(expectedBytes);
      expect(readFileSync(image).equals(Buffer.alloc(DISK_BYTES).fill(7, 0, MIB))).toBe(true);
    });
  }

  if (hasHoles) {
    test("a trim frees the space", async () => {
      disk.trim(MIB, DISK_BYTES - MIB);
      await disk.sync();
      expect(statSync(image).blocks * 512).toBe(MIB);
    });

    test("a takeover does not wait for a trim that is late, but it does for zeros", async () => {
      disk.waitFor(sleep(1100));
      disk.trim(0, MIB);
      disk.zero(MIB, MIB);
      await disk.syncAhead();
      const content = readFileSync(image);
      expect([content[0], content[MIB]]).toEqual([7, 0]);
    });
  } else {
    test("each part of a long run of zeros has its own timeout", async () => {
      disk.write(36 * MIB, Buffer.alloc(4096, 9));
      await disk.sync();
      let firstPartAtMs: number | undefined;
      onWritten = async () => {
        if (firstPartAtMs === undefined) {
          firstPartAtMs = monotonicMs();
        } else {
          disk.checkStall(firstPartAtMs + 30_000);
        }
      };
      disk.zero(3 * MIB, DISK_BYTES - 3 * MIB);
      await disk.sync();
      onWritten = async () => disk.checkStall(monotonicMs() + 30_000);
      disk.zero(0, MIB);
      await expect(disk.sync()).rejects.toMatchObject({ detail: { code: "StandbyDiskFailed" } });
    });
  }
});
