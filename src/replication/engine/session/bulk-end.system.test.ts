/** The end of a disk copy, between the two ends of a session, with real disks and firmware files. */
import { afterEach, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { PageSet } from "../../../platform/memory/page-runs.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { FrameDecoder } from "../../core/frame-decoder.ts";
import type { Frame, FrameParts } from "../../core/frames.ts";
import { PrimaryFirmware } from "../disks/primary-firmware.ts";
import { StandbyDisk } from "../disks/standby-disk.ts";
import { StandbyFirmware } from "../disks/standby-firmware.ts";
import { CheckpointMeter } from "./checkpoint-stats.ts";
import { Reception } from "./reception.ts";
import { Replication } from "./replication.ts";

const nothing = (): void => undefined;
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

function connect(receive: (frame: Frame) => void): object {
  const decoder = new FrameDecoder((bytes) => Buffer.alloc(bytes));
  const send = (parts: FrameParts): void => decoder.push(Buffer.concat(parts)).forEach(receive);
  return { backlogBytes: 0, cork: nothing, send };
}

/** The copy of the disks ends with `endDiskCopy`. That of the memory, if there is one, never ends. */
async function beginCopy(ram: "full" | "firmware") {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bulk-end-"));
  const [path, variables, copy] = [join(directory, "disk"), join(directory, "variables"), join(directory, "copy")];
  [path, variables, copy].forEach((file) => writeFileSync(file, "old"));
  const disk = await StandbyDisk.open({ id: "disk", path });
  const firmware = new PrimaryFirmware({ variables }, silentLog);
  const standbyFirmware = new StandbyFirmware({ variables: copy });
  const events: string[] = [];
  const reception: Reception = new Reception({
    memory: { settle: nothing },
    disks: [disk],
    firmware: standbyFirmware,
    connection: connect((frame) => replication.copies.receive(frame)),
    events: { onDisksCopied: () => events.push("disks"), onFailed: (why: string) => events.push(why) },
  } as unknown as ConstructorParameters<typeof Reception>[0]);
  const diskCopy = Promise.withResolvers<undefined>();
  const memory = { pageCount: 1, blocks: [], stopTracking: nothing, startTrackingAsync: () => new Promise(nothing) };
  const replication: Replication = new Replication({
    guest: { shim: {}, memory },
    disks: {
      drainRing: () => undefined,
      sizes: [],
      changes: { merge: () => new Map() },
      beginSession: () => false,
      copyDirty: () => diskCopy.promise,
      acknowledge: nothing,
      endSession: nothing,
    },
    overwrites: { beginResync: () => [], report: nothing },
    firmware,
    connection: connect((frame) => reception.receive(frame)),
    contract: {},
    missingPages: new PageSet(1),
    stats: new CheckpointMeter(),
    events: { onCopied: () => events.push("all") },
    log: silentLog,
  } as unknown as ConstructorParameters<typeof Replication>[0]);
  const readStandby = async (): Promise<string[]> => {
    await Promise.all([disk.settle(), standbyFirmware.settle()]);
    return [path, copy].map((file) => readFileSync(file, "utf8"));
  };
  cleanUps.push(
    () => rmSync(directory, { recursive: true }),
    () => disk.close(),
    () => firmware.close(),
    () => replication.end(0),
  );
  const copied = replication.copies.copy({ tag: ram }, { tag: "full" });
  await readStandby();
  const endDiskCopy = (): Promise<void> => {
    diskCopy.resolve(undefined);
    return turn();
  };
  const setVariables = (text: string): void => writeFileSync(variables, text, { flag: "r+" });
  return { replication, disk, events, copied, endDiskCopy, setVariables, readStandby };
}

test("while only memory is copied, the standby's volumes are complete, and their firmware state is never behind", async () => {
  const { replication, events, endDiskCopy, setVariables, readStandby } = await beginCopy("full");
  setVariables("one");
  replication.sendDiskWrite(0, 0, Buffer.from("one"));
  expect(events).toEqual([]);
  await endDiskCopy();
  expect([events, await readStandby()]).toEqual([["disks"], ["one", "one"]]);
  setVariables("two");
  replication.sendDiskWrite(0, 0, Buffer.from("two"));
  replication.end(0);
  expect(await readStandby()).toEqual(["two", "two"]);
});

test("a disk copy that ends with its session is not reported as complete", async () => {
  const { replication, events, endDiskCopy, copied } = await beginCopy("firmware");
  replication.end(0);
  await Promise.all([endDiskCopy(), copied]);
  expect(events).toEqual([]);
});

test("the first epoch, for which clients wait, begins only when a slow standby has applied the copy", async () => {
  const { disk, events, endDiskCopy, copied } = await beginCopy("firmware");
  const storage = Promise.withResolvers<undefined>();
  disk.waitFor(storage.promise);
  await endDiskCopy();
  const whileSlow = [...events];
  storage.resolve(undefined);
  await copied;
  expect([whileSlow, events]).toEqual([["disks"], ["disks", "all"]]);
});

test("the standby withdraws its record of a clean stop before it is Consistent, even if nothing was copied", () => {
  const events: string[] = [];
  const reception = new Reception({
    disks: [],
    connection: connect(nothing),
    progress: { beforeWrite: () => events.push("withdrawn") },
    events: { onDisksCopied: () => events.push("disks") },
  } as unknown as ConstructorParameters<typeof Reception>[0]);
  reception.receive({ tag: "bulkEnd" });
  expect(events).toEqual(["withdrawn", "disks"]);
});

test("the copy does not end before the standby's volumes can boot", async () => {
  const sent: unknown[] = [];
  const waiting = Promise.withResolvers<() => void>();
  const reception = new Reception({
    disks: [],
    connection: { send: (parts: unknown) => sent.push(parts) },
    events: { afterBootable: waiting.resolve },
  } as unknown as ConstructorParameters<typeof Reception>[0]);
  reception.receive({ tag: "bulkEnd" });
  const respond = await waiting.promise;
  expect(sent).toHaveLength(0);
  respond();
  expect(sent).toHaveLength(1);
});
