import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../../lib/assert.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { Guest } from "./guest.ts";
import { AttachedGuest, type AttachedGuestOptions } from "./attached-guest.ts";
import { Problems } from "./problems.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";

let directory: string;
let path: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-attached-"));
  path = join(directory, "disk.raw");
  writeFileSync(path, Buffer.alloc(1 << 20));
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

function createAttached(): AttachedGuest {
  const log = { info: () => undefined, warn: () => undefined } as unknown as Log;
  const ignore = (): void => undefined;
  const listeners = { onDeath: ignore, onEvent: ignore, onRunning: ignore, onMirrorLost: ignore };
  const config = { runDirectory: directory } as unknown as AttachedGuestOptions["config"];
  return new AttachedGuest({ config, log, problems: new Problems(log), ...listeners, leaseMs: () => 300 });
}

const place = { id: "disk0", device: "disk0", isReadOnly: false, isResizable: false, bytesInQemu: undefined };

const waiting = { isIncoming: true, isWaiting: true, pageCount: 0 };

/** Returns the disk of a QEMU that waits. */
async function attachStandby(attached: AttachedGuest): Promise<StandbyDisk> {
  await attached.adopt({ isIncoming: true, pageCount: 0, disks: [{ ...place, path }] } as unknown as Guest);
  return present(attached.standbyDisks[0], "a disk");
}

test("a waiting QEMU's checkpoint is passed to the next engine once, and only for that QEMU", async () => {
  const holding = { session: "2.n.1", epoch: 8 };
  const attachTo = async (startTime: string): Promise<AttachedGuest> => {
    const attached = createAttached();
    const found = { pid: process.pid, startTime };
    await attached.adopt({ ...waiting, found, disks: [{ ...place, path }] } as unknown as Guest);
    return attached;
  };
  const before = await attachTo("100");
  before.standbyDisks[0]?.write(0, Buffer.from("held"));
  await before.saveHolding(holding);
  expect(readFileSync(path, "latin1").slice(0, 4)).toBe("held");
  const after = await attachTo("100");
  expect([await after.takeHolding(), await after.takeHolding()]).toEqual([holding, null]);
  await before.saveHolding(holding);
  const other = await attachTo("200");
  expect(await other.takeHolding()).toBeNull();
  await Promise.all([before, after, other].map((each) => each.closeDisks()));
});

test("no checkpoint is passed on if the last engine's disk writes failed, or fail only now", async () => {
  const holding = { session: "2.n.1", epoch: 8 };
  const attached = createAttached();
  const found = { pid: process.pid, startTime: "100" };
  await attached.adopt({ ...waiting, found, disks: [{ ...place, path }] } as unknown as Guest);
  const [disk] = attached.standbyDisks;
  await attached.saveHolding(holding);
  present(disk, "a disk").file.datasync = () => Promise.reject(new Error("EIO: i/o error"));
  expect(await attached.takeHolding()).toBeNull();
  present(disk, "a disk").file.writev = () => Promise.reject(new Error("EIO: i/o error"));
  disk?.write(0, Buffer.from("lost"));
  await expect(attached.saveHolding(holding)).rejects.toThrow(/EIO/);
  expect(await attached.takeHolding()).toBeNull();
  await attached.closeDisks();
});

test("mirrors that a busy disk kept from starting are restarted for the next session", async () => {
  const attached = createAttached();
  let starts = 0;
  const execute = (command: string): Promise<unknown> => {
    starts += command === "blockdev-mirror" ? 1 : 0;
    return command === "blockdev-mirror" && starts < 3
      ? Promise.reject(new Error("the disk is busy"))
      : Promise.resolve(command.startsWith("query") ? [] : {});
  };
  const batch = (requests: readonly { readonly command: string }[]): Promise<unknown> =>
    Promise.all(
      requests.map(({ command }) =>
        execute(command).then(
          (value) => ({ tag: "done", value }),
          (failure: unknown) => ({ tag: "failed", failure }),
        ),
      ),
    );
  const listeners = new Set<(event: unknown) => void>();
  const onEvent = (listener: (event: unknown) => void): (() => void) => {
    listeners.add(listener);
    return () => listeners.delete(listener);
  };
  const socket = join(directory, "mirror.sock");
  const guest = {
    found: {},
    qmp: {
      isOpen: true,
      version: { major: 10 },
      closed: new Promise(() => undefined),
      execute,
      batch,
      onEvent,
      yank: () => Promise.resolve(),
    },
    disks: [{ ...place, path }],
    isIncoming: true,
    pageCount: 0,
    mirrorSocket: { own: socket, inQemu: socket },
    watchSleep: () => Promise.resolve(),
  } as unknown as Guest;
  await attached.adopt(guest);
  await attached.becomePrimary();
  await expect(attached.waitUntilReady()).rejects.toThrow(/busy/);
  await expect(attached.waitUntilReady()).rejects.toThrow(/busy/);
  const ready = attached.waitUntilReady();
  while (starts < 3) {
    await new Promise((resolve) => setImmediate(resolve));
  }
  listeners.forEach((notify) => {
    notify({ event: "BLOCK_JOB_READY", data: { device: "twinrun-mirror-0" } });
  });
  await ready;
  await attached.closeDisks();
});

test("a takeover waits for a disk that missed acknowledged writes, and repeats them", async () => {
  const attached = createAttached();
  const disk = await attachStandby(attached);
  const writev = disk.file.writev.bind(disk.file);
  disk.file.writev = () => Promise.reject(new Error("EIO: i/o error"));
  disk.write(0, Buffer.from("acknowledged"));
  expect(await attached.completeDisks()).toBe(false);
  expect(await attached.completeDisks()).toBe(false);
  disk.file.writev = writev;
  expect(await attached.completeDisks()).toBe(true);
  expect(readFileSync(path).toString("latin1", 0, 12)).toBe("acknowledged");
  await attached.closeDisks();
});

test("after a failover the next standby is sent the length that an image got from the former primary", async () => {
  const attached = createAttached();
  const layout = { qemuVersion: "10.0.0", machine: "q35", ramBlocks: [], disks: [], devices: [] };
  await attached.adopt({ ...waiting, disks: [{ ...place, path, isResizable: true }] } as unknown as Guest, layout);
  const asStandby = present(attached.layout() ?? undefined, "a layout");
  const disks = [{ id: "disk0", bytes: 2 << 20 }];
  attached.listInPeersOrder(disks);
  await attached.closeStandbyDisks();
  expect(attached.completeLayout(asStandby).disks).toEqual(disks);
});
