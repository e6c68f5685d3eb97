/** Image files and block devices that come back as an older state of the VM, or as somebody else's disk. */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { record as quorumRecord } from "../../../../test/fixtures/replication/protocol-side.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { FORCE_SOLE_USER } from "../../core/forced-store.ts";
import { advanceAsOwner } from "../../core/generation.ts";
import type { QuorumRecord } from "../../core/quorum-record.ts";
import { GenerationStore } from "../disks/generation-store.ts";
import { ReplicaVolumes } from "./replica-volumes.ts";

const MIB = 2 ** 20;
/** The image from which the VMs were created. */
const IMAGE = randomBytes(16 * MIB);

let root: string;
const devices: string[] = [];
const pathOf = (guest = "web"): string => join(root, `${guest}.img`);

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), "twinrun-older-"));
});

afterEach(() => {
  devices.splice(0).forEach((device) => execFileSync("losetup", ["--detach", device]));
  fs.rmSync(root, { recursive: true });
});

function provideFile(content: Buffer): void {
  fs.rmSync(pathOf(), { force: true });
  fs.writeFileSync(pathOf(), content);
}

function provideDevice(content: Buffer, guest = "web"): void {
  const file = join(root, `device-${devices.length}`);
  fs.writeFileSync(file, content);
  const device = execFileSync("losetup", ["--find", "--show", file], { encoding: "utf8" }).trim();
  devices.push(device);
  fs.rmSync(pathOf(guest), { force: true });
  fs.symlinkSync(device, pathOf(guest));
}

function overwrite(data: Buffer, offset = 0, guest = "web"): void {
  const file = fs.openSync(pathOf(guest), "r+");
  fs.writeSync(file, data, 0, data.length, offset);
  fs.fsyncSync(file);
  fs.closeSync(file);
}

type Start = { guest?: string; claim?: string; instance?: string; record?: QuorumRecord };

async function startEngine({ guest = "web", claim, instance = guest, record = quorumRecord }: Start = {}) {
  const qemu = { tag: "pod", namespace: "shop", instance } as const;
  const replica = { guest, node: record.owner, disks: [], qemu, stateDirectory: join(root, "state") };
  const generations = new GenerationStore(replica, silentLog);
  const side = {
    record,
    state: { role: "primary", tag: "booting" },
    generation: advanceAsOwner(undefined, record),
  } as const;
  const claims = () => (claim === undefined ? undefined : { data: claim });
  const volumes = new ReplicaVolumes({ replica, generations, side: () => side, claims, log: silentLog });
  await volumes.load();
  await volumes.inspect([{ name: "data", path: pathOf(guest), kind: "disk" }]);
  return volumes;
}

async function boot(start: Start = {}) {
  const volumes = await startEngine(start);
  await volumes.markConsistent();
  /** Writes to that MiB of the disk. */
  const write = (mib: number, data = randomBytes(MIB)): void => {
    overwrite(data, mib * MIB, start.guest);
    volumes.recordWrite("data", mib * MIB, data.length, data);
  };
  /** The same, and then ten seconds pass. */
  const work = async (mib: number, data?: Buffer<ArrayBuffer>): Promise<void> => {
    write(mib, data);
    for (let seconds = 0; seconds < 10; seconds += 1) {
      await volumes.tick();
    }
  };
  return { volumes, write, work };
}

/** Returns why the next engine refuses to boot. */
async function findRefusal(start?: Start): Promise<string | undefined> {
  const volumes = await startEngine(start);
  await volumes.adoptGeneration();
  return volumes.content?.message;
}

const mayOverwrite = async (start?: Start): Promise<boolean> =>
  (await startEngine(start)).findLinkBlocker("listen") === undefined;
const OLDER = expect.stringContaining("older copy");

describe.each([
  ["an image file", provideFile],
  ["a block device", provideDevice],
])("%s", (_, provide) => {
  beforeEach(() => provide(IMAGE));

  test.each([
    ["in place", overwrite],
    ["as a new volume", provide],
  ])("[older-volume-refused] that is refilled or reverted %s does not boot, but may be resynced", async (_how, put) => {
    const { work } = await boot();
    await work(1, Buffer.alloc(MIB, 7));
    const snapshot = fs.readFileSync(pathOf());
    await work(3);
    const current = fs.readFileSync(pathOf());
    for (const content of [IMAGE, snapshot]) {
      put(content);
      expect([await findRefusal(), await mayOverwrite()]).toEqual([OLDER, true]);
    }
    put(current);
    expect(await findRefusal()).toBeUndefined();
  });

  test("that the VM has left for another one on this node boots only after an override", async () => {
    await (await boot()).work(1);
    fs.renameSync(pathOf(), pathOf("left"));
    const left = fs.existsSync(`${pathOf()}.replica`) ? fs.readFileSync(`${pathOf()}.replica`) : undefined;
    fs.rmSync(`${pathOf()}.replica`, { force: true });
    provide(IMAGE);
    const record = { ...quorumRecord, term: quorumRecord.term + 2, version: quorumRecord.version + 5 };
    await (await boot({ instance: "successor", record })).work(2);
    expect(await findRefusal({ instance: "successor", record })).toBeUndefined();

    fs.renameSync(pathOf("left"), pathOf());
    if (left !== undefined) {
      fs.writeFileSync(`${pathOf()}.replica`, left);
    }
    expect([await findRefusal({ record }), await mayOverwrite({ record })]).toEqual([OLDER, true]);
    const override = { who: "admin", why: "restore", at: "2026-11-27T12:00:00Z", term: record.term };
    expect(await findRefusal({ record: { ...record, override } })).toBeUndefined();
  });

  test("boots after the VM has overwritten its last writes", async () => {
    const { volumes, write, work } = await boot();
    await work(1);
    write(1);
    expect(volumes.requiredWrite).toBeDefined();
    await volumes.close("unknown");
    expect(await findRefusal()).toBeUndefined();
  });

  test("does not make the VM wait again for blocks that it overwrites regularly", async () => {
    const { volumes, write, work } = await boot();
    await work(1);
    await work(1);
    write(1);
    expect(volumes.requiredWrite).toBeUndefined();
    await volumes.close("unknown");
  });

  test("boots after the VM has continued without an engine, unless it was refilled", async () => {
    const { volumes, work } = await boot();
    for (const mib of [1, 3, 4, 5, 6]) {
      await work(mib);
    }
    await volumes.close("running");
    overwrite(randomBytes(4 * MIB), 3 * MIB);
    expect(await findRefusal()).toBeUndefined();
    overwrite(IMAGE);
    expect(await findRefusal()).toEqual(OLDER);
  });

  test("is not taken for a snapshot from just before the VM stopped", async () => {
    const { volumes, write } = await boot();
    write(1);
    await volumes.close("stopped");
    overwrite(IMAGE);
    expect(await findRefusal()).toEqual(OLDER);
  });

  test("is not taken for the image if the VM has only written the same blocks again and again", async () => {
    const { volumes, work } = await boot();
    await work(1);
    await work(1);
    await volumes.close("stopped");
    overwrite(IMAGE);
    expect(await findRefusal()).toEqual(OLDER);
  });

  test("is not taken for the image if the VM has written only two blocks", async () => {
    const { work } = await boot();
    await work(1, randomBytes(4096));
    await work(3, randomBytes(4096));
    overwrite(IMAGE);
    expect(await findRefusal()).toEqual(OLDER);
  });

  describe("whose VM rewrites the same blocks every second", () => {
    const STRIDE = 8192;
    const BLOCKS = [1, 2, 3, 4].map((index) => (index * STRIDE) / MIB);

    /** Returns the content of the disk after each second. */
    async function rewrite({ volumes, write }: Awaited<ReturnType<typeof boot>>, versions: readonly number[]) {
      const states: Buffer[] = [];
      for (const version of versions) {
        const data = Buffer.alloc(4096, `version ${version} `);
        BLOCKS.forEach((mib) => write(mib, data));
        await volumes.tick();
        states.push(readHead());
      }
      return states;
    }
    function readHead(): Buffer {
      const [file, head] = [fs.openSync(pathOf(), "r"), Buffer.alloc(5 * STRIDE)];
      fs.readSync(file, head);
      fs.closeSync(file);
      return head;
    }
    const count = (length: number): number[] => Array.from({ length }, (_, index) => index);

    test("does not boot if it is reverted, but does if it lacks the writes since its last sync or has later ones", async () => {
      const booted = await boot();
      const states = await rewrite(booted, count(20));
      await booted.volumes.close("unknown");
      const refusals = [];
      for (const state of [0, 7, 14, 15, 19].map((version) => states[version] ?? IMAGE)) {
        overwrite(state);
        refusals.push(await findRefusal());
      }
      // The last sync followed version 15.
      expect(refusals).toEqual([OLDER, OLDER, OLDER, undefined, undefined]);
      BLOCKS.forEach((mib) => overwrite(randomBytes(4096), mib * MIB));
      expect(await findRefusal()).toBeUndefined();
    });

    test("boots after the VM has written an earlier version again, which has to wait only once", async () => {
      const booted = await boot();
      await rewrite(booted, count(10));
      for (const isFirst of [true, false]) {
        BLOCKS.forEach((mib) => booted.write(mib, Buffer.alloc(4096, "version 2 ")));
        expect(booted.volumes.requiredWrite !== undefined).toBe(isFirst);
        await booted.volumes.requiredWrite;
        await booted.volumes.close("unknown");
        expect(await findRefusal()).toBeUndefined();
        await rewrite(booted, count(10));
      }
    });

    test("boots after the VM has done that without an engine", async () => {
      const booted = await boot();
      const [, state = IMAGE] = await rewrite(booted, count(10));
      await booted.volumes.close("running");
      overwrite(state);
      expect(await findRefusal()).toBeUndefined();
    });

    test("boots after the VM has done that while its writes were not mirrored", async () => {
      const booted = await boot();
      const [, state = IMAGE] = await rewrite(booted, count(10));
      booted.volumes.recordWrite("data", 0, 0);
      overwrite(state);
      await booted.volumes.close("unknown");
      expect(await findRefusal()).toBeUndefined();
    });

    test("is not taken for a snapshot from before the last boot", async () => {
      const first = await boot();
      const [, state = IMAGE] = await rewrite(first, count(10));
      await first.volumes.close("unknown");
      const second = await boot();
      await rewrite(second, count(20).slice(10));
      await second.volumes.close("unknown");
      overwrite(state);
      expect(await findRefusal()).toEqual(OLDER);
    });

    test("boots again once an override has accepted an older state", async () => {
      const first = await boot();
      const [, state = IMAGE] = await rewrite(first, count(10));
      await first.volumes.close("unknown");
      overwrite(state);
      const override = { term: 9, who: "admin", why: "restore", at: "2026-01-01T00:00:00Z" };
      const record = { ...quorumRecord, term: 9, override };
      await boot({ record });
      expect(await findRefusal({ record })).toBeUndefined();
    });
  });

  test("from a backup boots once an override has selected it", async () => {
    await (await boot()).work(1);
    provide(IMAGE);
    const override = { term: 9, who: "admin", why: "restore", at: "2026-01-01T00:00:00Z" };
    const ofStore = { ...override, who: FORCE_SOLE_USER };
    expect(await findRefusal({ record: { ...quorumRecord, term: 9, override: ofStore } })).toBeDefined();
    expect(await findRefusal({ record: { ...quorumRecord, term: 9, override } })).toBeUndefined();
  });
});

test("a file system that returns from a snapshot with its record does not boot, however often that is tried", async () => {
  provideFile(IMAGE);
  const { work } = await boot();
  const record = fs.readFileSync(`${pathOf()}.replica`);
  await work(1);
  await boot({ record: { ...quorumRecord, term: 3, version: 9 } });
  overwrite(IMAGE);
  fs.writeFileSync(`${pathOf()}.replica`, record);
  expect([await findRefusal(), await findRefusal()]).toEqual([OLDER, OLDER]);
});

describe("a device that has taken the name of the replica's", () => {
  const blank = Buffer.alloc(IMAGE.length);
  const sparse = Buffer.concat([Buffer.alloc(12 * 1024), randomBytes(4096)], IMAGE.length);

  test.each([
    ["has other data", IMAGE, randomBytes(IMAGE.length), false],
    ["has data only between the samples", IMAGE, sparse, false],
    ["has data, while the replica's had none", blank, IMAGE, false],
    ["is blank", IMAGE, blank, true],
  ])("and %s is overwritten only if it is blank, or its claim is new", async (_what, own, other, expected) => {
    provideDevice(own);
    await boot({ claim: "first" });
    provideDevice(other);
    expect([await mayOverwrite(), await mayOverwrite({ claim: "first" })]).toEqual([expected, expected]);
    expect(await mayOverwrite({ claim: "second" })).toBe(true);
  });

  test("is not overwritten if the node lost power in a resync, unless that had withdrawn every sample", async () => {
    provideDevice(IMAGE);
    const { volumes, write } = await boot();
    await volumes.beginOverwrite();
    overwrite(randomBytes(IMAGE.length));
    expect(await mayOverwrite()).toBe(false);
    write(0, randomBytes(IMAGE.length));
    await volumes.requiredResyncWrite;
    expect(await mayOverwrite()).toBe(true);
  });

  test("is not overwritten if it belongs to another VM from the same image", async () => {
    for (const guest of ["web", "db"]) {
      provideDevice(IMAGE, guest);
      await (await boot({ guest })).work(1);
    }
    fs.renameSync(pathOf("db"), pathOf("web"));
    expect([await findRefusal(), await mayOverwrite()]).toEqual([expect.stringContaining("another VM"), false]);
  });
});
