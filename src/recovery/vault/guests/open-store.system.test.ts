import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DEFAULT_RETENTION } from "../../../../test/fixtures/recovery/vault-retention.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { OpenStore } from "./open-store.ts";

test("a point that completes while its store closes is listed", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-store-"));
  const disks = [{ id: "root", bytes: 2 ** 20 }];
  const options = { guest: "web", disks, retention: DEFAULT_RETENTION, log: silentLog };
  const open = new OpenStore(directory, [], () => options, silentLog);
  try {
    const { store, release } = await open.acquire();
    const stored = store.commit({ id: "late", atMs: 0, epoch: 0, kind: "Crash", bytes: 0 });
    await Promise.all([stored, open.close()]);
    release();
    expect(open.points).toMatchObject([{ id: "late" }]);
  } finally {
    await open.close();
    rmSync(directory, { recursive: true });
  }
});
