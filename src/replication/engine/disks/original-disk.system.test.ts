import { expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { StandbyDisk } from "./standby-disk.ts";

test("a standby never modifies the user's own CD image, whatever its primary sends", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-original-"));
  const [path, content] = [join(directory, "disk.img"), randomBytes(16_384)];
  writeFileSync(path, content);
  const disk = await StandbyDisk.open({ id: "iso", path, isOriginal: true });
  try {
    disk.extend(32_768);
    disk.resize(8_192);
    disk.write(0, Buffer.alloc(4_096));
    disk.zero(4_096, 4_096);
    await disk.probe();
    expect([disk.failure, disk.bytes, readFileSync(path).equals(content)]).toEqual([undefined, 8_192, true]);
  } finally {
    await disk.close();
    rmSync(directory, { recursive: true });
  }
});
