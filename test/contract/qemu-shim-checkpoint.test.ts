/** Checkpoints that the shim takes through internal QEMU functions. qemu-dirty-log.test.ts compares the whole memory after them. */
import { afterEach, describe, expect, jest, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, readFileSync, rmSync, statSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { CAPTURE_PROGRESS } from "../../src/platform/memory/capture-permit.ts";
import { usleep } from "../../src/platform/memory/libc.ts";
import { openMemfd } from "../../src/platform/memory/shim.ts";
import { allocateState, Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { DiskMirror } from "../../src/platform/qemu/mirror.ts";
import { ShimCheckpointer } from "../../src/platform/qemu/shim-checkpointer.ts";
import { Standby } from "../../src/platform/qemu/standby.ts";
import { MirrorTarget } from "../../src/replication/engine/disks/mirror-target.ts";
import {
  cloneRamBlocks,
  cloneMemory,
  COUNT_DISK_OFFSET,
  GuestQemu,
  type GuestQemuOptions,
  provideContractBuilds,
  readGuestMemory,
} from "../fixtures/replication/guest-qemu.ts";
import { blockUntil, runHuman, SCRATCH_PORT } from "../fixtures/replication/shim-checkpoints.ts";

const OFFSET = { version: 0, status: 4, permitFd: 8, progress: 20, stateBytes: 52 };
const nothing = (): undefined => undefined;
const state = allocateState();
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

async function start(options: Omit<GuestQemuOptions, "directory">): Promise<GuestQemu> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-capture-"));
  cleanUps.push(() => rmSync(directory, { recursive: true }));
  const guest = await GuestQemu.start({ ...options, memoryMiB: 32, directory: join(directory, "guest") });
  cleanUps.push(() => guest.kill());
  await guest.waitForTick(1);
  return guest;
}

/** Takes the first checkpoint, which is the monitor's. */
async function open({ pid, qmp, directory }: GuestQemu, permitMs?: number): Promise<ShimCheckpointer> {
  const checkpointer = new ShimCheckpointer(pid, qmp, await Checkpointer.open(qmp, join(directory, "fifo")), permitMs);
  cleanUps.push(() => checkpointer.close());
  expect(await checkpointer.capture(nothing, state)).not.toHaveProperty("isByShim");
  return checkpointer;
}

async function captureInShim(checkpointer: ShimCheckpointer, whileStopped: () => void = nothing): Promise<Buffer> {
  while (checkpointer.isCapturing) {
    await sleep(5);
  }
  const { isByShim, stateBytes } = await checkpointer.capture(whileStopped, state);
  expect([isByShim, checkpointer.fallbackReason]).toEqual([true, undefined]);
  return state.subarray(0, stateBytes);
}

async function expectFallback(checkpointer: ShimCheckpointer, reason: string): Promise<void> {
  const whileStopped = jest.fn();
  expect(await checkpointer.capture(whileStopped, state)).not.toHaveProperty("isByShim");
  expect(whileStopped).toHaveBeenCalledTimes(1);
  expect(checkpointer.fallbackReason).toContain(reason);
}

function withShared<Result>({ pid }: GuestQemu, use: (fd: number) => Result): Result {
  const fd = present(openMemfd(pid, "/memfd:twinrun-capture (deleted)"), "the shared memory");
  const result = use(fd);
  closeSync(fd);
  return result;
}

const overwriteShared = (guest: GuestQemu, offset: number, value: number): number =>
  withShared(guest, (fd) => writeSync(fd, Uint32Array.of(value), 0, 4, offset));

describe.each(await provideContractBuilds())("$name", (build) => {
  test.each(["virtio", "scsi", "sata"] as const)(
    "no write to a %s disk is in flight at a stop, and no monitor sees the stop",
    async (bus) => {
      // The default disk is virtio without an iothread. With one, QEMU can abort at any stop of a mirrored disk.
      const guest = await start(bus === "virtio" ? { build } : { build, disk: { format: "raw", bus } });
      const mirrored = { received: 0, acknowledged: 0 };
      const socketPath = join(guest.directory, "nbd");
      const target = await MirrorTarget.listen(socketPath, [{ name: "disk", bytes: statSync(guest.diskPath).size }], {
        writeDisk: (_, offset, data) => {
          mirrored.received = data.readUInt32LE(COUNT_DISK_OFFSET - offset);
        },
        zeroDisk: nothing,
        // Slow, so that most stops find a write in flight.
        acknowledged: async () => {
          mirrored.acknowledged = await sleep(30, mirrored.received);
        },
        backpressure: nothing,
      });
      cleanUps.push(() => target.close());
      await DiskMirror.start(guest.qmp, {
        device: "disk0",
        index: 0,
        socketPath,
        exportName: "disk",
        isTargetFull: () => false,
      });
      const checkpointer = await open(guest);
      const events: string[] = [];
      guest.qmp.onEvent(({ event }) => events.push(event));
      for (const lastTick = guest.lastTick() + 20; mirrored.received < lastTick;) {
        await sleep(5);
        await captureInShim(checkpointer, () => expect(mirrored.acknowledged).toBe(mirrored.received));
      }
      expect(events.filter((event) => event === "STOP" || event === "RESUME")).toEqual([]);
    },
  );

  test("memory does not change during the copy, and a standby resumes with the devices of that instant", async () => {
    const guest = await start({ build, machine: "q35", extra: ["-smp", "2"] });
    const target = await guest.startStandby();
    cleanUps.push(() => target.kill());
    const standby = await Standby.prepare(target.qmp, join(target.directory, "incoming"));
    await cloneRamBlocks(guest, target);
    const checkpointer = await open(guest);
    await captureInShim(checkpointer);
    await runHuman(guest, `o /b ${SCRATCH_PORT} 0x5a`);
    const saved = await captureInShim(checkpointer, () => {
      cloneMemory(guest, target);
      usleep(50_000);
      expect(readGuestMemory(guest).equals(readGuestMemory(target))).toBe(true);
    });
    await guest.kill();
    await standby.activate(saved);
    await target.waitForTick(target.lastTick() + 5);
    expect(await runHuman(target, `i /b ${SCRATCH_PORT}`)).toContain("0x5a");
  });

  test("a paused VM is captured by the monitor, and stays paused", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    await captureInShim(checkpointer);
    await guest.qmp.execute("stop", {});
    expect(await checkpointer.capture(nothing, state)).not.toHaveProperty("isByShim");
    expect(await guest.qmp.execute("query-status", {})).toMatchObject({ status: "paused" });
    await guest.qmp.execute("cont", {});
    await captureInShim(checkpointer);
  });

  test("a press of the power button is known before the state that contains it", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    await captureInShim(checkpointer);
    const order: string[] = [];
    guest.qmp.onEvent(({ event }) => order.push(event));
    const pressed = guest.qmp.execute("system_powerdown", {});
    const tick = guest.lastTick();
    blockUntil(() => guest.lastTick() > tick + 100);
    await checkpointer.capture(() => usleep(50_000), state, { onSaved: () => order.push("saved") });
    await pressed;
    expect(order).toEqual(["POWERDOWN", "saved"]);
  });

  test("the VM resumes if the copy fails or hangs, and such a checkpoint is refused", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest, 5_000);
    await expect(captureInShim(checkpointer, () => readFileSync(guest.directory))).rejects.toThrow("EISDIR");
    await captureInShim(checkpointer);
    const onSaved = jest.fn();
    const hang = (): void => {
      const tick = guest.lastTick();
      blockUntil(() => guest.lastTick() > tick);
    };
    await expect(checkpointer.capture(hang, state, { onSaved })).rejects.toMatchObject({
      detail: { code: "PermitExpired" },
    });
    expect(onSaved).not.toHaveBeenCalled();
    await captureInShim(checkpointer);
  });

  test("the VM resumes when its engine dies, sooner than after a hang, and the next engine continues", async () => {
    const guest = await start({ build });
    const source = new URL("../../src/platform/memory/capture-permit.ts", import.meta.url).href;
    const engine = `
      import { CAPTURE_PROGRESS, CapturePermit } from ${JSON.stringify(source)};
      const permit = new CapturePermit(${guest.pid});
      permit.grant(false, 60_000);
      await permit.waitFor(CAPTURE_PROGRESS.saved);
      process.kill(process.pid, "SIGKILL");`;
    expect(await once(spawn(process.execPath, ["--input-type=module", "-e", engine]), "exit")).toEqual([
      null,
      "SIGKILL",
    ]);
    await guest.waitForTick(guest.lastTick() + 1, 4_000);
    await captureInShim(await open(guest));
  });

  test("a frozen QEMU times out and is not paused later, and a killed one ends the checkpoint", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    await captureInShim(checkpointer);
    guest.process.kill("SIGSTOP");
    const frozen = checkpointer.capture(nothing, state, { timeoutMs: 200 });
    await expect(checkpointer.capture(nothing, state)).rejects.toMatchObject({ detail: { code: "CheckpointBusy" } });
    await expect(frozen).rejects.toMatchObject({ detail: { code: "StopTimedOut" } });
    guest.process.kill("SIGCONT");
    await guest.waitForTick(guest.lastTick() + 2, 4_000);
    await captureInShim(checkpointer);
    guest.process.kill("SIGKILL");
    await expect(checkpointer.capture(nothing, state)).rejects.toMatchObject({ detail: { code: "QmpClosed" } });
  });

  test("the monitor takes over if the shim's header rules the shim out", async () => {
    const guest = await start({ build });
    for (const [offset, value, reason] of [
      [OFFSET.permitFd, 1, "no eventfd"],
      [OFFSET.status, 1, "does not export"],
      [OFFSET.version, 2, "another release"],
    ] as const) {
      overwriteShared(guest, offset, value);
      const checkpointer = await open(guest);
      await expectFallback(checkpointer, reason);
      await checkpointer.close();
    }
  });

  test("no monitor command runs during a checkpoint, and the monitor takes over in versions where one could", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    const queries = Array.from({ length: 300 }, () => guest.qmp.execute("query-status", {}, { timeoutMs: 0 }));
    for (let round = 0; round < 100; round += 1) {
      await captureInShim(checkpointer);
    }
    expect((await Promise.all(queries)).filter(({ running }) => !running)).toEqual([]);
    await checkpointer.close();
    jest.spyOn(guest.qmp, "version", "get").mockReturnValue({ major: 7, minor: 2, micro: 8 });
    await expectFallback(await open(guest), "monitor command");
  });

  test("closing resumes the VM, and waits for the caller, who may still use the shim", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    const stopped = Promise.withResolvers<undefined>();
    const onFailed = jest.fn();
    checkpointer.capture(() => stopped.resolve(undefined), state, { holdMs: 200 }).catch(onFailed);
    await stopped.promise;
    await checkpointer.close();
    expect(onFailed).toHaveBeenCalled();
    await guest.waitForTick(guest.lastTick() + 1, 4_000);
  });

  test("the monitor takes over if the speed-ups are turned off", async () => {
    process.env["TWINRUN_SPEEDUPS"] = "off";
    cleanUps.push(() => delete process.env["TWINRUN_SPEEDUPS"]);
    await expectFallback(await open(await start({ build })), "TWINRUN_SPEEDUPS");
  });

  test("the monitor takes over if the self-test finds another device", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    expect(await runHuman(guest, "device_add virtio-rng-pci")).toBe("");
    await expectFallback(checkpointer, "other devices");
  });

  test("the monitor takes over after a state whose length exceeds the shared memory", async () => {
    const guest = await start({ build });
    const checkpointer = await open(guest);
    const forge = (): void => {
      blockUntil(
        () => withShared(guest, (fd) => readFileSync(fd)).readUInt32LE(OFFSET.progress) === CAPTURE_PROGRESS.saved,
      );
      overwriteShared(guest, OFFSET.stateBytes, 2 ** 23);
    };
    await expect(checkpointer.capture(forge, state)).rejects.toMatchObject({ detail: { code: "StateMalformed" } });
    await guest.waitForTick(guest.lastTick() + 2);
    await expectFallback(checkpointer, "could not save");
  });
});
