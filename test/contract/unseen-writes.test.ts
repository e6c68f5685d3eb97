/** Dirty bitmaps in real QEMUs: writes made without a mirror are recorded, and reported once the next mirror starts. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MirrorTarget } from "../../src/replication/engine/disks/mirror-target.ts";
import { DiskMirror } from "../../src/platform/qemu/mirror.ts";
import { UnmirroredWrites, type UnmirroredWrite } from "../../src/platform/qemu/unmirrored-writes.ts";
import { GuestQemu, provideContractBuilds } from "../fixtures/replication/guest-qemu.ts";

const builds = await provideContractBuilds();

describe.each(builds)("$name", (build) => {
  let directory: string;
  let guest: GuestQemu;

  const watch = (bytes: number): UnmirroredWrites => {
    const path = join(directory, "unseen.sock");
    return new UnmirroredWrites(guest.qmp, { own: path, inQemu: path }, [{ node: "disk0", bytes }]);
  };
  const countBitmaps = async (): Promise<number> =>
    (await guest.qmp.execute("query-named-block-nodes", { flat: true })).reduce(
      (sum, node) => sum + (node["dirty-bitmaps"]?.length ?? 0),
      0,
    );

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-unseen-"));
    guest = await GuestQemu.start({ build, directory: join(directory, "guest") });
    await guest.waitForTick(5);
  });

  afterEach(async () => {
    await guest.kill();
    rmSync(directory, { recursive: true });
  });

  test("writes from before the mirror are reported while it runs", async () => {
    const { size: bytes } = statSync(guest.diskPath);
    const unseen = watch(bytes);
    const found: UnmirroredWrite[] = [];
    const record = (write: UnmirroredWrite): void => {
      found.push(write);
    };
    expect(await unseen.collect(record)).toEqual([0]); // Recording was never started.
    await guest.waitForTick(guest.lastTick() + 5);

    const path = join(directory, "nbd");
    const sink = { writeDisk: () => {}, zeroDisk: () => {} };
    const ready = { acknowledged: () => undefined, backpressure: () => undefined };
    const target = await MirrorTarget.listen(path, [{ name: "disk0", bytes }], { ...sink, ...ready });
    const mirror = await DiskMirror.start(guest.qmp, {
      device: "disk0",
      index: 0,
      socketPath: path,
      exportName: "disk0",
      isTargetFull: () => target.isFull,
    });
    expect(await unseen.collect(record)).toEqual([]);
    expect(found).toEqual([{ disk: 0, offset: 0, bytes: 64 * 1024 }]);
    await unseen.rotate();
    await guest.waitForTick(guest.lastTick() + 5);
    await mirror.stop();
    target.close();
    await unseen.stopRecording();
    expect(await countBitmaps()).toBe(0);
  });

  test.each([
    { when: "before the export", isExported: false },
    { when: "while it read", isExported: true },
  ])("the server of an engine that died $when does not block the next one", async ({ isExported }) => {
    const unseen = watch(statSync(guest.diskPath).size);
    await unseen.startRecording();
    const addr = { type: "unix", data: { path: join(directory, "unseen.sock") } } as const;
    await guest.qmp.execute("nbd-server-start", { addr, "max-connections": 1 });
    if (isExported) {
      const [id, name] = ["twinrun-unseen-0", "twinrun-unseen-1"];
      await guest.qmp.execute("block-dirty-bitmap-disable", { node: "disk0", name });
      const exported = { type: "nbd", id, "node-name": "disk0", name: id, writable: false, bitmaps: [name] } as const;
      await guest.qmp.execute("block-export-add", exported);
    }
    expect(await unseen.collect(() => {})).toEqual(isExported ? [0] : []);
    expect(await unseen.collect(() => {})).toEqual([]);
    expect(await countBitmaps()).toBe(1);
  });

  test("the writes of a disk are reported although another has no bitmap", async () => {
    const path = join(directory, "unseen.sock");
    const disks = [
      { node: "disk0-file", bytes: 512 },
      { node: "disk0", bytes: statSync(guest.diskPath).size },
    ];
    const unseen = new UnmirroredWrites(guest.qmp, { own: path, inQemu: path }, disks);
    await unseen.startRecording();
    await guest.waitForTick(guest.lastTick() + 5);
    const found: UnmirroredWrite[] = [];
    expect(await unseen.collect((write) => found.push(write))).toEqual([0]);
    expect(found).toEqual([{ disk: 1, offset: 0, bytes: 64 * 1024 }]);
  });

  test("a disk whose size QEMU does not know yet has no bitmap, which would crash QEMU", async () => {
    const { size: bytes } = statSync(guest.diskPath);
    await watch(bytes).startRecording();
    expect(await countBitmaps()).toBe(1);
    await watch(bytes + 1024 * 1024).startRecording();
    expect(await countBitmaps()).toBe(0);
    expect(await watch(bytes + 1024 * 1024).collect(() => {})).toEqual([0]);
    await watch(bytes).startRecording();
    expect(await watch(bytes + 1024 * 1024).collect(() => {})).toEqual([0]);
    await watch(bytes).startRecording();
    await watch(bytes + 1024 * 1024).rotate();
    expect(await countBitmaps()).toBe(0);
  });
});
