import { expect, test } from "@jest/globals";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { MirrorTarget } from "./mirror-target.ts";

const MIB = 2 ** 20;

test("QEMU's writes of any size arrive whole, in parts of at most 1 MiB, while replies are held back", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-target-"));
  const [socket, source] = [join(directory, "socket"), join(directory, "source")];
  const [pattern, disk, expected] = [randomBytes(6 * MIB), Buffer.alloc(16 * MIB), Buffer.alloc(16 * MIB)];
  writeFileSync(source, pattern);
  const sizes: number[] = [];
  const target = await MirrorTarget.listen(socket, [{ name: "disk", bytes: disk.length }], {
    writeDisk: (_, offset, data) => {
      sizes.push(data.copy(disk, offset));
      payloadMemory.release(data.fill(0xee));
    },
    zeroDisk: () => undefined,
    acknowledged: () => sleep(1),
    backpressure: () => (sizes.length === 2 && sizes.push(0) > 0 ? sleep(20) : undefined),
  });
  try {
    let offset = 512;
    const commands = [512, 4096, 40_960, 200_192, MIB, MIB + 512, 5 * MIB + 4096].flatMap((bytes) => {
      const command = `write -s ${source} ${offset} ${bytes}`;
      offset += pattern.copy(expected, offset, 0, bytes) + 512;
      return ["-c", command];
    });
    const written = promisify(execFile)("qemu-io", ["-f", "raw", ...commands, `nbd+unix:///disk?socket=${socket}`]);
    await written;
    expect([disk.equals(expected), Math.max(...sizes), await target.waitForDisconnect()]).toEqual([true, MIB, true]);
  } finally {
    target.close();
    rmSync(directory, { recursive: true });
  }
});
