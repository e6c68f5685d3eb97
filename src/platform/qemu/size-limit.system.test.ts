/** Size limits in a real QEMU that waits for a migration, as a standby's does, and has no guest. */
import { expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../lib/assert.ts";
import { parseFilename } from "../../lib/qemu-disks.ts";
import { type MachineDisk, readMachine } from "./machine.ts";
import { connectWithRetry } from "./qmp-client.ts";
import { limitDiskSize, resizeDisk } from "./size-limit.ts";
import { Standby } from "./standby.ts";
import { encodeWaitingMonitor } from "../../../test/fixtures/qemu-monitor.ts";

const MIB = 2 ** 20;

test.each([
  ["with a format node", "driver=raw,node-name=disk,file.driver=file,file.filename="],
  ["without one", "driver=file,node-name=disk,filename="],
])("a disk %s is limited after a failover, and can grow later", async (_, node) => {
  const directory = mkdtempSync(join(tmpdir(), "size-limit-"));
  const pathOf = (name: string): string => join(directory, name);
  writeFileSync(pathOf("disk"), Buffer.alloc(MIB));
  const qemu = spawn("qemu-system-x86_64", [
    ...["-nodefaults", "-display", "none", "-machine", "q35", "-m", "32", "-S", "-incoming", "defer"],
    ...["-qmp", encodeWaitingMonitor(pathOf("qmp")), "-global", "migration.send-configuration=off"],
    ...["-blockdev", node + pathOf("disk"), "-device", "virtio-blk-pci,drive=disk,id=root"],
  ]);
  try {
    const qmp = await connectWithRetry(pathOf("qmp"), { withinMs: 20_000 });
    const readDisk = async (): Promise<MachineDisk> => present((await readMachine(qmp)).disks[0], "a disk");
    const standby = await Standby.prepare(qmp, pathOf("incoming"));
    truncateSync(pathOf("disk"), 3 * MIB);
    await standby.boot({ own: pathOf("state"), inQemu: pathOf("state") });
    await limitDiskSize(qmp, await readDisk(), 2 * MIB);
    const limited = await readDisk();
    expect([limited.bytes, parseFilename(limited.path)]).toEqual([2 * MIB, pathOf("disk")]);
    await resizeDisk(qmp, limited, 3 * MIB);
    expect((await readDisk()).bytes).toBe(3 * MIB);
    qmp.close();
  } finally {
    if (qemu.kill("SIGKILL")) {
      await once(qemu, "exit");
    }
    rmSync(directory, { recursive: true });
  }
});
