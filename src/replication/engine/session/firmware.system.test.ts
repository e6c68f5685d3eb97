/** Firmware state from the primary's files to the standby's. Paths below /proc/PID/root are treated as those of a pod. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { PageSet } from "../../../platform/memory/page-runs.ts";
import { FRAME_TYPES, type FrameParts, HEADER_BYTES } from "../../core/frames.ts";
import { PrimaryFirmware } from "../disks/primary-firmware.ts";
import { StandbyDisk } from "../disks/standby-disk.ts";
import { StandbyFirmware } from "../disks/standby-firmware.ts";
import { CheckpointMeter } from "./checkpoint-stats.ts";
import { Replication } from "./replication.ts";

const nothing = (): void => undefined;
const cleanUps: (() => unknown)[] = [];
let directory: string;
let files: { readonly variables: string; readonly tpm: string };

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-firmware-"));
  mkdirSync(join(directory, "tpm"));
  files = { variables: join(directory, "variables"), tpm: `/proc/${process.pid}/root${directory}/tpm/state` };
  writeFileSync(files.variables, "boot1");
});

afterEach(async () => {
  await Promise.all(cleanUps.splice(0).map((cleanUp) => cleanUp()));
  rmSync(directory, { recursive: true });
});

function seal(key: string): void {
  writeFileSync(`${files.tpm}.tmp`, key);
  renameSync(`${files.tpm}.tmp`, files.tpm);
}

/** Starts a HighAvailability session. `sent` gets "DISK DATA" for each write. */
function beginSession(onBroken = nothing): { replication: Replication; sent: string[] } {
  const firmware = new PrimaryFirmware(files, silentLog);
  cleanUps.push(() => firmware.close());
  const sent: string[] = [];
  const send = ([head, data]: FrameParts): void => {
    if (head?.[3] === FRAME_TYPES.diskWrite) {
      sent.push(`${String(head[HEADER_BYTES])} ${String(data)}`);
    }
  };
  const replication = new Replication({
    guest: { shim: {}, memory: { pageCount: 1 } },
    disks: { setEpoch: nothing, acknowledge: nothing, endSession: nothing },
    firmware,
    connection: { backlogBytes: 0, send, cork: nothing },
    contract: {},
    missingPages: new PageSet(1),
    stats: new CheckpointMeter(undefined),
    events: { onCaptured: nothing, onBroken },
    log: silentLog,
  } as unknown as ConstructorParameters<typeof Replication>[0]);
  cleanUps.push(() => replication.end(0));
  replication.startWrites(1);
  replication.release(1);
  return { replication, sent };
}

test("a change is sent once, before the disk write that follows it in the same turn", () => {
  const { replication, sent } = beginSession();
  seal("key1");
  replication.sendDiskWrite(0, 0, Buffer.from("a"));
  seal("key1");
  writeFileSync(files.variables, "boot2", { flag: "r+" });
  replication.sendDiskWrite(0, 0, Buffer.from("b"));
  expect(sent).toEqual(["254 boot1", "255 key1", "0 a", "254 boot2", "0 b"]);
});

test("a change is also sent if no disk write follows", async () => {
  const { sent } = beginSession();
  seal("key1");
  while (sent.length < 2) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  expect(sent).toEqual(["254 boot1", "255 key1"]);
});

test("a symlink in place of the TPM's file is not read, and ends the session before the next write", async () => {
  const broken = Promise.withResolvers<undefined>();
  const { replication, sent } = beginSession(() => broken.resolve(undefined));
  symlinkSync(files.variables, `${files.tpm}.tmp`);
  renameSync(`${files.tpm}.tmp`, files.tpm);
  replication.sendDiskWrite(0, 0, Buffer.from("a"));
  await broken.promise;
  expect(sent).toEqual(["254 boot1"]);
});

test("a standby stores the state for swtpm's user and QEMU's descriptor, before later disk writes", async () => {
  const path = join(directory, "disk");
  writeFileSync(path, Buffer.alloc(4096));
  const disk = await StandbyDisk.open({ id: "disk0", path });
  cleanUps.push(() => disk.close());
  chownSync(join(directory, "tpm"), 107, 107);
  symlinkSync(files.variables, `${files.tpm}.new`);
  const { ino } = statSync(files.variables);
  const firmware = new StandbyFirmware(files);
  void firmware.write("variables", Buffer.from("boot2"), [disk]);
  void firmware.write("tpm", Buffer.from("key1"), [disk]);
  disk.write(0, Buffer.from("a"));
  await disk.settle();
  expect([readFileSync(files.variables, "utf8"), readFileSync(files.tpm, "utf8")]).toEqual(["boot2", "key1"]);
  expect(statSync(files.tpm)).toMatchObject({ uid: 107, mode: 0o100_600 });
  expect(statSync(files.variables).ino).toBe(ino);
});

test("a standby's failed write is reported without the content, and is repeated", async () => {
  const firmware = new StandbyFirmware(files);
  rmSync(join(directory, "tpm"), { recursive: true });
  const failure = { detail: { code: "StandbyDiskFailed" }, message: expect.not.stringContaining("key1") };
  await expect(firmware.write("tpm", Buffer.from("key1"), [])).rejects.toMatchObject(failure);
  mkdirSync(join(directory, "tpm"));
  await firmware.settle();
  expect([firmware.failure, readFileSync(files.tpm, "utf8")]).toEqual([undefined, "key1"]);
});
