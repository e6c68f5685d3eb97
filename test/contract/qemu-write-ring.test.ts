/** The shim's write ring in real QEMUs: what the primary's stream gets of a VM's writes and flushes, and in which order. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { openMemfd } from "../../src/platform/memory/shim.ts";
import { WriteRing } from "../../src/platform/memory/write-ring.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import type { DiskBatch } from "../../src/replication/core/disk-records.ts";
import { type DiskStream, PrimaryDisks } from "../../src/replication/engine/disks/primary-disks.ts";
import { until } from "../fixtures/replication/agent-host.ts";
import { DISK_DRIVERS } from "../fixtures/replication/disk-drivers.ts";
import { SHIM_PATH } from "../fixtures/replication/fake-guest.ts";
import { provideContractBuilds } from "../fixtures/replication/guest-qemu.ts";
import { encodeWaitingMonitor } from "../fixtures/qemu-monitor.ts";

const builds = await provideContractBuilds();
const MIB = 2 ** 20;
const NAMES = ["a", "b"];
/** The mirror serializes writes within this many bytes. */
const SLOT_BYTES = 64 * 1024;

/** A standby that logs what it gets, and acknowledges only while `held` is unset. */
class Stream implements DiskStream {
  readonly copies = { backpressure: () => undefined } as DiskStream["copies"];
  readonly images = NAMES.map(() => Buffer.alloc(32 * MIB));
  readonly log: string[] = [];
  held: PromiseWithResolvers<void> | undefined;
  receivedBytes = 0;

  sendDiskBatch({ records }: DiskBatch): void {
    for (const record of records) {
      if (record.tag === "diskWrite") {
        this.#write("ring", record.disk, record.offset, record.data);
      } else {
        this.log.push(`flush ${NAMES[record.disk]}`);
      }
    }
  }

  sendDiskWrite(disk: number, offset: number, data: Buffer): void {
    this.#write("socket", disk, offset, data);
  }

  sendDiskWriteZero(disk: number, offset: number, bytes: number): void {
    this.#write("zeros", disk, offset, Buffer.alloc(bytes));
  }

  readonly writeBackpressure = (): undefined => undefined;
  readonly acknowledged = (): Promise<void> | undefined => this.held?.promise;

  release(): void {
    this.held?.resolve();
    this.held = undefined;
  }

  #write(path: string, disk: number, offset: number, data: Uint8Array): void {
    this.images[disk]?.set(data, offset);
    this.receivedBytes += data.length;
    this.log.push(`${path} ${NAMES[disk]}${offset / SLOT_BYTES}`);
  }
}

let directory: string;
let qemu: ChildProcess;
let qmp: QmpClient;
let disks: PrimaryDisks;
let stream: Stream;
const pathOf = (name: string): string => join(directory, `${name}.raw`);

async function start(binary: string, options: string, machine = ["-machine", "none"]): Promise<void> {
  const [monitor, mirror] = [join(directory, "monitor.sock"), join(directory, "mirror.sock")];
  const args = [
    ...[...machine, "-nodefaults", "-display", "none", "-qmp", encodeWaitingMonitor(monitor)],
    ...NAMES.flatMap((name) => ["-drive", `if=none,id=${name},format=raw,file=${pathOf(name)},${options}`]),
  ];
  qemu = spawn(binary, args, { env: { ...process.env, LD_PRELOAD: SHIM_PATH }, stdio: "inherit" });
  qmp = await connectWithRetry(monitor, { withinMs: 30_000 });
  const common = { isReadOnly: false, isResizable: false, bytesInQemu: undefined };
  disks = await PrimaryDisks.open(NAMES.map((id) => ({ ...common, id, device: id, path: pathOf(id) })));
  await disks.startMirrors(qmp, { own: mirror, inQemu: mirror }, qemu.pid);
  stream = new Stream();
  disks.beginSession(stream, "delta");
}

/** Runs commands of qemu-io like requests of a guest. Those that begin with `aio_` return before they complete. */
async function request(disk: string, ...commands: string[]): Promise<void> {
  for (const command of commands) {
    const line = { "command-line": `qemu-io ${disk} "${command}"` };
    expect(await qmp.execute("human-monitor-command", line, { timeoutMs: 0 })).toBe("");
  }
}

const write = (slot: number, size = "4k"): string => `write -q -P ${(slot % 255) + 1} ${slot * SLOT_BYTES} ${size}`;
const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
const areEqual = (): boolean[] =>
  NAMES.map((name, disk) => stream.images[disk]?.equals(readFileSync(pathOf(name))) === true);

async function countCompleted(): Promise<number> {
  const stats = await qmp.execute("query-blockstats", {});
  return stats.reduce((sum, each) => sum + each.stats.wr_operations, 0);
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-ring-"));
  NAMES.forEach((name) => writeFileSync(pathOf(name), Buffer.alloc(32 * MIB)));
});

afterEach(async () => {
  qemu.kill("SIGKILL");
  await once(qemu, "exit");
  qmp.close();
  await disks.close();
  rmSync(directory, { recursive: true });
});

describe.each(builds)("$name", ({ binary }) => {
  describe.each(["cache=none,aio=native", "cache=writeback,aio=threads"])("%s", (options) => {
    beforeEach(() => start(binary, options));

    test("[ring-order] writes and flushes of two disks arrive in their order, and complete without the standby", async () => {
      stream.held = Promise.withResolvers();
      await request("a", write(0), write(1), "flush");
      await request("b", write(2), "flush", "flush");
      await request("a", `writev -q -P 9 ${3 * SLOT_BYTES} 512 3584 8k`, "write -q -f -P 7 0 4k");
      const expected = ["ring a0", "ring a1", "flush a", "ring b2", "flush b", "ring a3", "ring a0", "flush a"];
      expect([disks.seesFlushes, stream.log, areEqual()]).toEqual([true, expected, [true, true]]);
    });

    test("[write-awaits-standby] a write that the ring does not take completes only when the standby has it", async () => {
      disks.ringReader?.setTakesWrites(false);
      stream.held = Promise.withResolvers();
      await request("a", `aio_${write(0)}`);
      await until("the write", () => stream.log.includes("socket a0") || undefined);
      await sleep(100);
      expect(await countCompleted()).toBe(0);
      stream.release();
      await until("its completion", async () => (await countCompleted()) === 1 || undefined);
    });

    test("zeros and a large write use the socket, and stay in order with the ring", async () => {
      await request("a", write(0), "flush", "write -q -z 0 64k", write(0), write(16, "4M"), write(16), "flush");
      const paths = stream.log.filter((entry, index) => entry.split(" ")[0] !== stream.log[index - 1]?.split(" ")[0]);
      expect(paths).toEqual(["ring a0", "flush a", "zeros a0", "ring a0", "socket a16", "ring a16", "flush a"]);
      expect(areEqual()).toEqual([true, true]);
    });

    test("[ring-limit] a standby that does not acknowledge stops the writes within the ring's size, and then gets all", async () => {
      stream.held = Promise.withResolvers();
      await request("a", ...range(100).map((index) => `aio_${write(4 * index, "256k")}`));
      await until(
        "a full socket",
        () => stream.log.filter((entry) => entry.startsWith("socket")).length === 16 || undefined,
      );
      await sleep(100);
      expect([await countCompleted(), stream.receivedBytes]).toEqual([15, (15 + 16) * 256 * 1024]);
      stream.release();
      await request("a", "aio_flush", write(500));
      expect([stream.log.at(-1), areEqual()]).toEqual(["ring a500", [true, true]]);
    });

    test("a flush that QEMU skips still covers the writes that were waiting for the socket", async () => {
      disks.ringReader?.setTakesWrites(false);
      stream.held = Promise.withResolvers();
      await request("a", ...range(40).map((slot) => `aio_${write(slot)}`));
      await until(
        "the image",
        () => range(40).every((slot) => readFileSync(pathOf("a"))[slot * SLOT_BYTES] === slot + 1) || undefined,
      );
      await sleep(100); // QEMU has yet to see the last of them complete.
      await request("a", "flush");
      stream.release();
      await until("the writes", async () => (await countCompleted()) === 40 || undefined);
      await request("a", "flush"); // The image has not changed since the first one.
      await request("b", write(0));
      expect(stream.log.slice(-2)).toEqual(["flush a", "socket b0"]);
      // From the next write to that disk on, only the VM's own flushes are sent.
      await request("a", write(50), write(51), "flush", write(52), write(53));
      expect(stream.log.slice(-5)).toEqual(["socket a50", "socket a51", "flush a", "socket a52", "socket a53"]);
    });
  });

  test("with the write cache off, every write is followed by a flush", async () => {
    await start(binary, "cache=directsync,aio=native");
    await request("a", write(0), write(1));
    expect(stream.log).toEqual(["ring a0", "flush a", "ring a1", "flush a"]);
  });

  test.each(Object.entries(DISK_DRIVERS))(
    "the flushes follow the guest's setting of a %s disk",
    async (bus, driver) => {
      writeFileSync(join(directory, "bios"), Buffer.alloc(2 ** 16, 0xf4));
      await start(binary, "cache=none,aio=native", [
        ...["-machine", "q35", "-m", "16", "-bios", join(directory, "bios"), ...driver.listDevices("a")],
        ...["-qtest", `unix:${directory}/qtest,server=on,wait=off`, "-qtest-log", "none"],
      ]);
      const logWrites = async (): Promise<string[]> => {
        await request("a", write(0), "write -q -z 64k 64k");
        disks.drainRing();
        return stream.log.splice(0).filter((entry, index) => index > 0 || entry !== "flush a");
      };
      const [cached, flushed] = [
        ["ring a0", "zeros a1"],
        ["ring a0", "flush a", "zeros a1", "flush a"],
      ];
      await driver.start({ directory });
      expect(await logWrites()).toEqual(cached);
      await driver.setCache({ directory }, false);
      expect(await logWrites()).toEqual(flushed);
      await driver.start({ directory }); // The reset turns only the cache of virtio on again.
      expect((await logWrites()).at(-1)).toBe(bus === "virtio" ? "zeros a1" : "flush a");
      await driver.setCache({ directory }, false);
      expect(await logWrites()).toEqual(flushed);
    },
  );

  test("[ring-io-uring] a disk whose flushes the shim cannot see gets no ring", async () => {
    await start(binary, "cache=none,aio=io_uring");
    await request("a", write(0), "flush");
    expect([disks.seesFlushes, stream.log]).toEqual([false, ["socket a0"]]);
  });

  test("[ring-unsafe-cache] a disk that ignores flushes gets no ring", async () => {
    await start(binary, "cache=unsafe");
    await request("a", write(0), "flush");
    expect([disks.seesFlushes, stream.log]).toEqual([false, ["socket a0"]]);
  });
});

test.each([
  [64, true],
  [65, false],
])("[ring-disk-limit] a VM with %i disks gets a ring: %s", async (count, hasRing) => {
  await start(present(builds[0], "a QEMU").binary, "cache=none");
  const image = openSync(pathOf("a"), "r");
  const ring = WriteRing.open(qemu.pid ?? 0, range(count).fill(image));
  ring?.close();
  closeSync(image);
  expect(ring !== undefined).toBe(hasRing);
});

test.each([
  ["longer than the ring", { type: 1, bytes: 2 ** 31, offset: 0 }],
  ["of an unknown type", { type: 9, bytes: 16, offset: 0 }],
  ["beyond the disk", { type: 1, bytes: 16, offset: 32 * MIB }],
])("a record that is %s costs the mirror, and reaches no standby", async (_, { type, bytes, offset }) => {
  await start(present(builds[0], "a QEMU").binary, "cache=none");
  const reasons: string[] = [];
  disks.onMirrorLost = (_disk, reason) => reasons.push(reason);
  const record = Buffer.alloc(32);
  record.writeUInt8(type, 1);
  record.writeUInt32LE(bytes, 4);
  record.writeUInt32LE(offset, 8);
  const fd = present(openMemfd(qemu.pid ?? 0, "/memfd:twinrun-writes (deleted)"), "the ring");
  writeSync(fd, record, 0, record.length, 4096);
  writeSync(fd, new Uint32Array([record.length]), 0, 4, 0);
  closeSync(fd);
  disks.drainRing();
  expect([reasons, stream.log]).toEqual([[expect.stringContaining("corrupted its write ring")], []]);
});
