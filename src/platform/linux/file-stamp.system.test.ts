import { expect, test } from "@jest/globals";
import { chmodSync, closeSync, mkdtempSync, openSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { areUnmodified, readFileStamps } from "./file-stamp.ts";

test("a pod's image has the same stamp through the agent's descriptor, although the kubelet has mounted it again", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-stamp-"));
  const path = join(directory, "disk.img");
  const fd = openSync(path, "w");
  try {
    const stamps = readFileStamps([{ id: "disk", path: `/proc/${process.pid}/root${path}` }]);
    const opened = [{ id: "disk", path: `/proc/${process.pid}/fd/${fd}` }];
    await sleep(20); // Longer than a tick of the kernel's clock for file times.
    chmodSync(path, 0o660);
    expect(areUnmodified(opened, stamps)).toBe(true);
    writeSync(fd, "x");
    expect(areUnmodified(opened, stamps)).toBe(false);
  } finally {
    closeSync(fd);
    rmSync(directory, { recursive: true });
  }
});
