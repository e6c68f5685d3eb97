/** The primary's query for the standby's own changes. A granule that it misses would stay different after the resync. */
import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import type { PrimaryDisks } from "../disks/primary-disks.ts";
import type { Guest } from "../guest/guest.ts";
import { PrimaryChanges } from "./primary-changes.ts";
import { VolumeChangeRecord } from "./volume-record.ts";

const DISK_BYTES = 2 * 2 ** 40;
const GRANULES = DISK_BYTES / GRANULE_BYTES;

/** A primary with three disks and a position. It has no QEMU, so its own changes are unknown. */
async function startPrimary(directory: string): Promise<PrimaryChanges> {
  const generation = () => undefined;
  const record = new VolumeChangeRecord(
    { guest: "db", node: "a", disks: [], stateDirectory: directory },
    generation,
    silentLog,
  );
  const changes = new PrimaryChanges({
    runDirectory: directory,
    record,
    generation,
    describe: () => [],
    log: silentLog,
  });
  const guest = { found: { pid: process.pid, qemuRoot: "/", sharedDirectory: directory }, disks: [] };
  const disks = {
    sizes: ["system", "data", "log"].map((id) => ({ id, bytes: DISK_BYTES })),
    changes: { positions: [{ session: "old", epoch: 5, isWriter: false }], distrust: () => undefined },
  };
  changes.onMirrorsStarted(guest as unknown as Guest, disks as unknown as PrimaryDisks);
  await changes.collected;
  return changes;
}

test("every granule of the session's runs counts, on the disks whose changes the standby knows", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-query-"));
  try {
    const changes = await startPrimary(directory);
    const response = changes.queryStandby("new", () => undefined);
    changes.receiveResponse({ tag: "changedRuns", session: "new", disk: 1, runs: [0, 1, 30, 70] });
    changes.receiveResponse({ tag: "changedRuns", session: "old", disk: 0, runs: [7, 1] });
    changes.receiveResponse({ tag: "changesEnd", session: "old", knownDisks: [2] });
    changes.receiveResponse({ tag: "changedRuns", session: "new", disk: 1, runs: [GRANULES - 3, 3] });
    changes.receiveResponse({ tag: "changesEnd", session: "new", knownDisks: [0, 1] });
    const runs = [...(await response)].map(([disk, map]) => [
      disk,
      [...map.listRuns()].flatMap(({ start, count }) => [start, count]),
    ]);
    expect(runs).toEqual([
      [0, []],
      [1, [0, 1, 30, 70, GRANULES - 3, 3]],
    ]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
