/** The activity log on a file system that loses power. A crash of QEMU alone leaves its unsynced marks in the page cache. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PowerLossVolume } from "../../../../test/fixtures/power-loss-volume.ts";
import { LoggedPrimary } from "../../../../test/fixtures/replication/logged-primary.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";

const MIB = 2 ** 20;

test("a write that survives a power loss has a mark that survives it too", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-marks-"));
  const volume = new PowerLossVolume(directory);
  let primary: LoggedPrimary | undefined;
  try {
    await volume.format();
    const imagePath = join(volume.path, "disk.raw");
    writeFileSync(imagePath, Buffer.alloc(4 * MIB, 1), { flush: true });
    primary = await LoggedPrimary.start({ directory, imagePath });
    await primary.tick();
    primary.isConnected = false;
    await primary.request("write -q -P 7 3M 4k");
    await primary.request("flush");
    await volume.losePower();
    await primary.crash();
    await volume.reboot();

    const granule = (3 * MIB) / GRANULE_BYTES;
    expect(primary.listDifferences()).toEqual([granule]);
    expect((await primary.recover())?.has(granule)).toBe(true);
  } finally {
    await primary?.crash();
    await volume.unmount();
    rmSync(directory, { recursive: true });
  }
});
