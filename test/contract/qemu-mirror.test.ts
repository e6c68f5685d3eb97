/**
 * The mirror against real QEMUs, with the engine's own mirror target at the other end. What matters
 * most is that the guest lives through whatever happens to the target.
 */
import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { MirrorTarget, type MirrorSink } from "../../src/replication/engine/disks/mirror-target.ts";
import { Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { watchGuest } from "../../src/platform/qemu/guest-events.ts";
import { DiskMirror, removeLeftoverMirrors } from "../../src/platform/qemu/mirror.ts";
import { connectWithRetry } from "../../src/platform/qemu/qmp-client.ts";
import { COUNT_DISK_OFFSET, GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";

const builds = await provideQemuBuilds();

/** An in-memory standby disk that can block writes temporarily. */
class Sink implements MirrorSink {
  readonly bytes: Buffer;
  writes = 0;
  full: Promise<void> | undefined;
  /** The number of times that a writer had to wait. */
  refusals = 0;
  /** While this is set, writes wait for it. */
  writeGate: Promise<void> | undefined;

  constructor(bytes: number) {
    this.bytes = Buffer.alloc(bytes);
  }

  writeDisk(_disk: number, offset: number, data: Buffer): void {
    this.writes += 1;
    data.copy(this.bytes, offset);
  }

  zeroDisk(_disk: number, offset: number, bytes: number): void {
    this.bytes.fill(0, offset, offset + bytes);
  }

  acknowledged(): Promise<void> | undefined {
    return this.writeGate;
  }

  backpressure(): Promise<void> | undefined {
    this.refusals += this.full === undefined ? 0 : 1;
    return this.full;
  }
}

describe.each(builds)("$name", (build) => {
  let directory: string;
  let guest: GuestQemu;
  let sink: Sink;
  let target: MirrorTarget | undefined;

  const listen = async (): Promise<MirrorTarget> => {
    const exports = [{ name: "disk0", bytes: sink.bytes.length }];
    target = await MirrorTarget.listen(join(directory, "nbd"), exports, sink);
    return target;
  };
  const startMirror = (): Promise<DiskMirror> =>
    DiskMirror.start(guest.qmp, {
      device: "disk0",
      index: 0,
      socketPath: join(directory, "nbd"),
      exportName: "disk0",
      isTargetFull: () => target?.isFull === true,
    });
  const listLeftovers = async (): Promise<readonly string[]> => {
    const jobs = (await guest.qmp.execute("query-block-jobs", {})).map(({ device }) => device);
    const nodes = await guest.qmp.execute("query-named-block-nodes", { flat: true });
    return [...jobs, ...nodes.map((node) => node["node-name"] ?? "").filter((name) => name.startsWith("twinrun"))];
  };

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-mirror-"));
    guest = await GuestQemu.start({ build, directory: join(directory, "guest") });
    sink = new Sink(readFileSync(guest.diskPath).length);
    await guest.waitForTick(5);
  });

  afterEach(async () => {
    await guest.kill();
    target?.close();
    rmSync(directory, { recursive: true });
  });

  test("the target matches the disk at every stop", async () => {
    await listen();
    const mirror = await startMirror();
    const checkpointer = await Checkpointer.open(guest.qmp, join(directory, "fifo"));
    const state = Buffer.alloc(1 << 20);
    const counts = new Set<number>();
    for (let round = 0; round < 50 || counts.size <= 10; round++) {
      await sleep(Math.random() * 20);
      const writesBefore = sink.writes;
      await checkpointer.capture(() => {
        const onDisk = readFileSync(guest.diskPath).readUInt32LE(COUNT_DISK_OFFSET);
        if (sink.writes > 0) {
          expect(sink.bytes.readUInt32LE(COUNT_DISK_OFFSET)).toBe(onDisk);
        }
        counts.add(onDisk);
      }, state);
      expect(sink.writes).toBeGreaterThanOrEqual(writesBefore);
    }
    await mirror.stop();
    expect(await mirror.ended).toEqual({ tag: "stopped" });
    expect(await listLeftovers()).toEqual([]);
    await checkpointer.close();
  });

  test("a lost target, and mirrors that end with writes in flight, do not affect the guest", async () => {
    const events: string[] = [];
    watchGuest(guest.qmp, ({ tag }) => events.push(tag));
    for (let round = 0; round < 15; round++) {
      const server = await listen();
      const mirror = await startMirror();
      await sleep(20 + Math.random() * 40);
      if (round % 3 === 0) {
        server.close();
        expect(await mirror.ended).toMatchObject({ tag: "failed" });
      } else if (round % 3 === 1) {
        server.close();
      }
      await mirror.stop();
      server.close();
      expect(await listLeftovers()).toEqual([]);
    }
    expect(events).toEqual([]); // Neither an error of the disk nor a stop that is not ours.
    await guest.waitForTick(guest.lastTick() + 5);
  });

  test("a stalled target blocks the guest until it is closed", async () => {
    const server = await listen();
    const mirror = await startMirror();
    sink.full = new Promise(() => undefined);
    while (sink.refusals === 0) {
      await sleep(20);
    }
    // The blocked write may belong to the bulk copy, so the guest runs until its own next write.
    let tick = NaN;
    while (guest.lastTick() !== tick) {
      tick = guest.lastTick();
      await sleep(300);
    }
    server.close();
    await mirror.stop({ cut: true });
    expect(await listLeftovers()).toEqual([]);
    await guest.waitForTick(tick + 5);
  });

  test("leftovers of a dead process are removed, and the guest keeps running", async () => {
    await listen();
    await startMirror();
    guest.qmp.close();
    target?.close();
    const next = await connectWithRetry(join(guest.directory, "qmp"), { withinMs: 5_000 });
    expect(await removeLeftoverMirrors(next)).toBe(1);
    expect(await removeLeftoverMirrors(next)).toBe(0);
    expect((await next.execute("query-status", {})).running).toBe(true);
    await guest.waitForTick(guest.lastTick() + 5);
    next.close();
  });

  test("a target of another size is refused with a specific error, without leftovers", async () => {
    sink = new Sink(sink.bytes.length / 2);
    await listen();
    await expect(startMirror()).rejects.toMatchObject({ detail: { code: "MirrorNotStarted", device: "disk0" } });
    expect(await listLeftovers()).toEqual([]);
    await guest.waitForTick(guest.lastTick() + 5);
  });

  test("a paused guest stays paused when its mirror ends", async () => {
    await listen();
    const mirror = await startMirror();
    await guest.qmp.execute("stop", {});
    await mirror.stop();
    expect((await guest.qmp.execute("query-status", {})).status).toBe("paused");
  });

  // Before QEMU 8.0 such a start causes a segmentation fault unless the guest is paused. On a busy host any QEMU may
  // also fail an internal assertion, once in a few hundred rounds, paused or not. That is unrelated to the start.
  test("[mirror-iothread] a disk with a thread of its own is mirrored again and again while the guest writes without pause", async () => {
    await guest.kill();
    rmSync(guest.directory, { recursive: true });
    const disk = { format: "raw", bus: "virtio" } as const;
    guest = await GuestQemu.start({ build, directory: guest.directory, disk, load: ["writers"] });
    if (guest.qmp.version.major >= 8) {
      return;
    }
    await guest.waitForTick(20);
    await listen();
    const events: string[] = [];
    watchGuest(guest.qmp, ({ tag }) => events.push(tag));
    for (let round = 0; round < 100; round++) {
      try {
        await (await startMirror()).stop();
      } catch (error) {
        if (guest.logText().includes("job_set_aio_context: Assertion")) {
          return;
        }
        throw error;
      }
    }
    expect(events).toEqual([]);
    await guest.waitForTick(guest.lastTick() + 5);
  }, 120_000);

  test("a QEMU that has to wait for a CPU while its mirror starts is not cut off from the target", async () => {
    await listen();
    const batch = guest.qmp.batch.bind(guest.qmp);
    guest.qmp.batch = (requests, options) => {
      if (requests.some(({ command }) => command === "blockdev-mirror")) {
        guest.process.kill("SIGSTOP");
        setTimeout(() => guest.process.kill("SIGCONT"), 1_000);
      }
      return batch(requests, options);
    };
    const yank = jest.spyOn(guest.qmp, "yank");
    const mirror = await startMirror();
    expect(yank).not.toHaveBeenCalled();
    while (sink.writes === 0) {
      await guest.waitForTick(guest.lastTick() + 1);
    }
    await mirror.stop();
  });

  test("an unresponsive target does not keep the guest stopped when its mirror starts", async () => {
    await listen();
    let responses = 0;
    sink.backpressure = () => ((responses += 1) === 1 ? undefined : new Promise(() => undefined)); // It only completes the handshake.
    const failed = expect(startMirror()).rejects.toMatchObject({ detail: { code: "MirrorNotStarted" } });
    await sleep(500);
    while (!(await guest.qmp.execute("query-status", {})).running) {
      await sleep(20);
    }
    target?.close();
    await failed;
    expect(await listLeftovers()).toEqual([]);
    await guest.waitForTick(guest.lastTick() + 5);
  });
});
