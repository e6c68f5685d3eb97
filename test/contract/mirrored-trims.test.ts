/** Trims from a real QEMU's mirror to the frames for the standby. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { PageSet } from "../../src/platform/memory/page-runs.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { FrameDecoder } from "../../src/replication/core/frame-decoder.ts";
import type { Frame, FrameParts } from "../../src/replication/core/frames.ts";
import { CheckpointMeter } from "../../src/replication/engine/session/checkpoint-stats.ts";
import { Replication } from "../../src/replication/engine/session/replication.ts";
import { LoggedPrimary } from "../fixtures/replication/logged-primary.ts";

const MIB = 2 ** 20;
let directory: string;
let primary: LoggedPrimary;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-trims-"));
  const imagePath = join(directory, "disk.raw");
  writeFileSync(imagePath, Buffer.alloc(4 * MIB, 7));
  primary = await LoggedPrimary.start({ directory, imagePath });
});

afterEach(async () => {
  await primary.crash();
  rmSync(directory, { recursive: true });
});

test("a VM's trim changes both replicas or neither, depending on whether QEMU's filter passes it", async () => {
  await primary.request("discard -q 1M 1M");
  expect(primary.listDifferences()).toEqual([]);
});

test("a standby gets a mirrored trim as a trim, and zeros as zeros", async () => {
  const { disks } = primary;
  const decoder = new FrameDecoder();
  const frames: Frame[] = [];
  const send = (parts: FrameParts): void => void frames.push(...decoder.push(Buffer.concat(parts)));
  const replication = new Replication({
    guest: { shim: { gate: {} }, memory: { pageCount: 1 } },
    disks,
    connection: { backlogBytes: 0, send, cork: () => undefined },
    contract: {},
    missingPages: new PageSet(1),
    stats: new CheckpointMeter(undefined),
    events: {},
    log: silentLog,
  } as unknown as ConstructorParameters<typeof Replication>[0]);
  disks.beginSession(replication, "delta");
  const target = `nbd+unix:///disk?socket=${join(directory, "mirror.sock")}`;
  await promisify(execFile)("qemu-io", ["-f", "raw", "-c", "discard 1M 1M", "-c", "write -z -u 2M 1M", target], {
    timeout: 30_000,
  });
  replication.end(0);
  expect(frames).toMatchObject([
    { tag: "diskTrim", offset: MIB, bytes: MIB },
    { tag: "diskZero", offset: 2 * MIB, bytes: MIB },
  ]);
  // A verification tolerates a difference only there.
  expect([MIB, 2 * MIB].map((offset) => disks.wasDiscarded(0, offset))).toEqual([true, false]);
});
