/** Command order, since a wrong one crashes a real QEMU only occasionally. See also test/contract/qemu-mirror.test.ts. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FakeQemu } from "../../../test/fixtures/replication/guest-qemu-fake.ts";
import { DiskMirror } from "./mirror.ts";
import { QmpClient } from "./qmp-client.ts";

test("[mirror-pauses-guest] before QEMU 8.0 the VM is paused until its mirror is set up, and then resumes", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-mirror-"));
  const fake = await FakeQemu.listen(join(directory, "qmp"));
  for (const name of ["query-block-jobs", "query-named-block-nodes"]) {
    fake.commands.set(name, () => ({ return: [] }));
  }
  fake.commands.set("blockdev-add", () => ({ return: {} }));
  fake.commands.set("blockdev-mirror", (args) => {
    fake.emit("BLOCK_JOB_READY", { device: args["job-id"] });
    return { return: {} };
  });
  const qmp = await QmpClient.connect(join(directory, "qmp"));
  try {
    expect(qmp.version.major).toBe(7);
    await DiskMirror.start(qmp, {
      device: "disk",
      index: 0,
      socketPath: join(directory, "nbd"),
      isTargetFull: () => true,
    });
    const order = fake.received.filter((name) => ["stop", "blockdev-mirror", "cont"].includes(name));
    expect(order).toEqual(["stop", "blockdev-mirror", "stop", "cont"]);
  } finally {
    qmp.close();
    fake.close();
    rmSync(directory, { recursive: true });
  }
});
