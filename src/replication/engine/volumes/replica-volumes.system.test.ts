import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { record } from "../../../../test/fixtures/replication/protocol-side.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { advanceAsOwner, type Generation } from "../../core/generation.ts";
import type { SideState } from "../../core/side-state.ts";
import { GenerationStore } from "../disks/generation-store.ts";
import { ReplicaVolumes } from "./replica-volumes.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import { VolumeTracker } from "./volume-tracker.ts";

const DISK_BYTES = 1024 * 1024;
const owner = advanceAsOwner(undefined, record);
const standby = { ...owner, isOwner: false, syncedVersion: owner.recordVersion };
const booting: SideState = { role: "primary", tag: "booting" };
const waiting: SideState = { role: "standby", tag: "waiting", ready: true, holds: null };
const unstarted = { record: null, generation: undefined, state: { tag: "starting", found: "none" } } as const;

let root: string;
let names: readonly string[];
const at = (...parts: string[]): string => join(root, ...parts);
const image = (name: string): string => at(name, "disk.img");

/** The layout of libtpms: six secrets of 64 bytes, each after its length. */
const createTpmState = (): Buffer =>
  Buffer.concat(Array.from({ length: 6 }, () => Buffer.concat([Buffer.from([0, 64]), randomBytes(64)])));

function createImage(name: string, content = Buffer.alloc(DISK_BYTES)): void {
  fs.mkdirSync(at(name), { recursive: true });
  fs.rmSync(image(name), { force: true });
  fs.writeFileSync(image(name), content);
}

function swap(one: string, other: string): void {
  fs.renameSync(one, `${one}.old`);
  fs.renameSync(other, one);
  fs.renameSync(`${one}.old`, other);
}

/** Like most backups, this does not retain extended attributes. */
function backUp(name: string): () => void {
  const files = fs.readdirSync(at(name)).map((file) => [file, fs.readFileSync(at(name, file))] as const);
  return () => {
    fs.rmSync(at(name), { recursive: true });
    fs.mkdirSync(at(name));
    files.forEach(([file, content]) => fs.writeFileSync(at(name, file), content));
  };
}

type EngineStart = {
  guest?: string;
  instance?: string;
  state?: SideState;
  generation?: Generation | undefined;
  /** False for a QEMU that the engine finds at its start, and inspects before its state machine knows anything. */
  isStarted?: boolean;
};

/** What an engine in a pod does when it starts and attaches to a QEMU. */
async function startEngine({
  guest = "web",
  instance = "web-a",
  state = booting,
  generation,
  isStarted = true,
}: EngineStart = {}) {
  const qemu = { tag: "pod", namespace: "shop", instance } as const;
  const replica = { guest, node: "a", disks: [], qemu, stateDirectory: at("state") };
  const generations = new GenerationStore(replica, silentLog);
  const side = {
    record: state === waiting ? { ...record, owner: "b", peer: "a" } : record,
    state,
    generation: undefined as Generation | undefined,
  };
  const volumes = new ReplicaVolumes({
    replica,
    generations,
    side: () => (isStarted ? side : unstarted),
    log: silentLog,
  });
  const loaded = await volumes.load();
  side.generation = generation ?? loaded;
  do {
    await generations.store(side.generation); // On a busy machine this can time out.
  } while (!generations.isDurable);
  const firmware: readonly ReplicaVolume[] = [
    { name: "firmware.tpm", path: at("tpm"), kind: "tpm" },
    { name: "firmware.variables", path: at("variables"), kind: "variables" },
  ];
  const disks = names.map((name): ReplicaVolume => ({ name, path: image(name), kind: "disk" }));
  await volumes.inspect(instance === "web-a" ? [...disks, ...firmware] : disks);
  return { volumes, loaded };
}

const idOf = ({ content }: ReplicaVolumes, name: string) => content?.volumes.find((each) => each.name === name)?.id;

async function boot(start: EngineStart = {}): Promise<ReplicaVolumes> {
  const { volumes } = await startEngine({ generation: owner, ...start });
  expect(await volumes.prepareBoot()).toBe(true);
  await volumes.markConsistent(); // On a busy machine the boot does not wait for it.
  return volumes;
}

async function listEmpty(start: EngineStart = {}): Promise<string[]> {
  const { volumes } = await startEngine(start);
  const { state, volumes: listed = [] } = volumes.content ?? {};
  expect(await volumes.prepareBoot()).toBe(state === "Consistent");
  await (state === "Consistent" ? volumes.markConsistent() : undefined);
  return listed.filter((each) => each.state === "Empty").map(({ name }) => name);
}

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), "twinrun-volumes-"));
  names = ["system", "data"];
  names.forEach((name) => createImage(name, randomBytes(DISK_BYTES)));
  fs.writeFileSync(at("tpm"), createTpmState());
  fs.writeFileSync(at("variables"), Buffer.from("BootOrder\0".padEnd(4096), "utf16le"));
});

afterEach(() => {
  jest.restoreAllMocks();
  fs.rmSync(root, { recursive: true });
});

describe.each([
  ["with", true],
  ["without", false],
])("on storage %s extended attributes", (_, hasAttributes) => {
  beforeEach(async () => {
    if (!hasAttributes) {
      jest.spyOn(VolumeTracker.prototype, "tag").mockResolvedValue();
    }
    await boot();
  });

  test.each<[string, () => void, string[]]>([
    ["a recreated image", () => createImage("data"), ["data"]],
    ["an image that was zeroed in place", () => fs.writeFileSync(image("data"), Buffer.alloc(DISK_BYTES)), ["data"]],
    ["an image with other data", () => fs.writeFileSync(image("data"), randomBytes(DISK_BYTES)), ["data"]],
    ["swapped images", () => swap(image("system"), image("data")), ["system", "data"]],
    ["swapped volumes", () => swap(at("system"), at("data")), ["system", "data"]],
    [
      "volumes that came back empty",
      () =>
        names.forEach((name) => {
          fs.rmSync(at(name), { recursive: true });
          createImage(name);
        }),
      ["system", "data"],
    ],
    ["a missing TPM state", () => fs.rmSync(at("tpm")), ["firmware.tpm"]],
    ["a new TPM", () => fs.writeFileSync(at("tpm"), createTpmState()), ["firmware.tpm"]],
    ["new UEFI variables", () => fs.writeFileSync(at("variables"), Buffer.alloc(8192, 0xff)), ["firmware.variables"]],
  ])("the VM does not boot from %s", async (_what, change, empty) => {
    change();
    expect(await listEmpty()).toEqual(empty);
  });

  test.each<[string, () => void]>([
    ["a growth", () => fs.truncateSync(image("data"), 2 * DISK_BYTES)],
    [
      "writes that no engine has seen",
      () => fs.writeFileSync(image("data"), randomBytes(DISK_BYTES / 2), { flag: "r+" }),
    ],
    [
      "an added disk",
      () => {
        createImage("logs");
        names = [...names, "logs"];
      },
    ],
    ["a removed disk", () => (names = ["system"])],
    ["a restore from a backup", () => names.forEach((name) => backUp(name)())],
    ["a cleared TPM", () => fs.writeFileSync(at("tpm"), createTpmState().subarray(0, 132), { flag: "r+" })],
    [
      "a restore that has replaced all data",
      () => {
        createImage("data", randomBytes(DISK_BYTES));
        fs.writeFileSync(at("state/generations/web@a.restored"), "");
      },
    ],
  ])("the VM boots after %s", async (_what, change) => {
    change();
    expect(await listEmpty()).toEqual([]);
    createImage("system");
    expect(await listEmpty()).toEqual(["system"]);
  });

  test("a write that changes every sample completes only when the volume is recognized again", async () => {
    const volumes = await boot();
    volumes.recordWrite("data", 0, 4096);
    expect(volumes.requiredWrite).toBeUndefined();
    fs.writeFileSync(image("data"), Buffer.alloc(DISK_BYTES));
    volumes.recordWrite("data", 0, DISK_BYTES);
    expect(volumes.requiredWrite).toBeDefined();
    await volumes.markConsistent();
    expect(await listEmpty()).toEqual([]);
  });

  test("the volume of another VM is neither booted nor overwritten, although it has the same data", async () => {
    fs.renameSync(at("data"), at("own"));
    createImage("data", fs.readFileSync(image("own")));
    names = ["data"];
    await boot({ guest: "db", instance: "db-a" });
    names = ["system", "data"];
    expect(await listEmpty()).toEqual(["data"]);
    const { volumes } = await startEngine({ state: waiting });
    expect(volumes.findLinkBlocker("listen")).toContain("disk data belongs to another VM");
  });
});

test("a volume that was only unmounted boots when it is back, and a VM that is resumed meanwhile is no source", async () => {
  await boot();
  fs.renameSync(at("data"), at("unmounted"));
  createImage("data");
  expect(await listEmpty()).toEqual(["data"]);
  const { volumes } = await startEngine();
  await volumes.adoptRunning();
  expect(volumes.findLinkBlocker("dial")).toContain("disk data is empty");
  swap(at("data"), at("unmounted"));
  expect(await listEmpty()).toEqual([]);
});

test("a resync leaves the replica Inconsistent until its end is durable, also on a reinstalled node", async () => {
  const { volumes } = await startEngine({ state: waiting, generation: standby });
  await volumes.beginOverwrite();
  await volumes.markConsistent(Promise.reject(new Error("EIO")));
  const earlierSession = volumes.markConsistent(Promise.resolve());
  await Promise.all([volumes.beginOverwrite(), earlierSession]);
  fs.rmSync(at("state"), { recursive: true });
  const next = await startEngine();
  expect(next.volumes.content).toMatchObject({ state: "Inconsistent", time: expect.any(String) });
  expect(await next.volumes.prepareBoot()).toBe(false);
  await volumes.markConsistent(Promise.resolve());
  expect(await listEmpty()).toEqual([]);
});

test("a resync does not begin while its state cannot be stored", async () => {
  const { volumes } = await startEngine({ state: waiting, generation: standby });
  fs.mkdirSync(`${image("data")}.replica`);
  await expect(volumes.beginOverwrite()).rejects.toMatchObject({ cause: { code: "ERR_FS_EISDIR" } });
});

test("a reinstalled node takes the generation from its volumes, and does not boot blank ones", async () => {
  const id = idOf(await boot(), "data");
  fs.rmSync(at("state"), { recursive: true });
  expect(await (await startEngine()).volumes.adoptGeneration()).toBe(true);
  const { volumes, loaded } = await startEngine();
  expect([loaded, await volumes.adoptGeneration(), idOf(volumes, "data")]).toEqual([owner, false, id]);
  [...names, "state"].forEach((name) => fs.rmSync(at(name), { recursive: true }));
  names.forEach((name) => createImage(name));
  expect(await listEmpty()).toEqual(names);
});

/** Returns once the VM has been resynced and has stopped, and these volumes are again as they were before that. */
async function rollBack(rolledBack: readonly string[]): Promise<void> {
  await boot();
  const restores = rolledBack.map(backUp);
  await boot({ generation: { ...owner, recordVersion: 9, syncedVersion: 9 } });
  restores.forEach((restore) => restore());
}

test.each(["system and data", "system", "data"])(
  "after %s was rolled back, an owner does not boot, and a standby has the generation of that time",
  async (rolledBack) => {
    await rollBack(rolledBack.split(" and "));
    expect(await listEmpty()).toEqual(rolledBack.split(" and "));
    expect(await (await startEngine({ state: waiting })).volumes.adoptGeneration()).toBe(true);
    const { volumes, loaded } = await startEngine();
    expect([loaded, await volumes.adoptGeneration()]).toEqual([owner, false]);
  },
);

describe("a standby that was declared in sync with durable commits", () => {
  const declaration = { term: standby.term, version: standby.syncedVersion };
  const startStandby = async () => (await startEngine({ state: waiting, generation: standby })).volumes;

  /** In HighAvailability the declaration may arrive before the end of the resync is recorded. */
  async function declare(): Promise<ReplicaVolumes> {
    const volumes = await startStandby();
    await volumes.beginOverwrite();
    volumes.setDurableSince(declaration);
    expect(volumes.durableSince).toBeUndefined();
    await volumes.markConsistent(Promise.resolve());
    return volumes;
  }

  test("knows that after a power loss, and after its next engine has accepted the volumes", async () => {
    await declare();
    const volumes = await startStandby();
    expect(volumes.durableSince).toEqual(declaration);
    await volumes.markConsistent();
    expect((await startStandby()).durableSince).toEqual(declaration);
  });

  test.each<[string, (volumes: ReplicaVolumes) => unknown]>([
    ["a resync", (volumes) => volumes.beginOverwrite().then(() => volumes.markConsistent())],
    ["a stop", (volumes) => (volumes.setDurableSince(undefined), volumes.close("unknown"))],
    ["the loss of a volume", () => createImage("data")],
    ["a restore on another node", () => fs.rmSync(at("state"), { recursive: true })],
    ["the acceptance of other content", () => fs.writeFileSync(at("state/generations/web@a.restored"), "")],
    [
      "the rollback of a volume within the session",
      async (volumes) => {
        const restore = backUp("data");
        await volumes.markConsistent();
        restore();
      },
    ],
  ])("does not after %s", async (_, change) => {
    await change(await declare());
    const volumes = await startStandby();
    expect(volumes.durableSince).toBeUndefined();
    await volumes.markConsistent();
    expect((await startStandby()).durableSince).toBeUndefined();
  });
});

test("a power loss between the records of two images is no rollback", async () => {
  await boot();
  const restores = ["data", "state/generations"].map(backUp);
  await (await startEngine({ generation: { ...owner, recordVersion: 9, syncedVersion: 9 } })).volumes.markConsistent();
  restores.forEach((restore) => restore());
  expect(await (await startEngine()).volumes.adoptGeneration()).toBe(false);
});

test("the generation of rolled-back volumes is not forgotten if it cannot be stored at once", async () => {
  await rollBack(names);
  const { volumes } = await startEngine({ state: waiting });
  jest.spyOn(GenerationStore.prototype, "flush").mockResolvedValueOnce();
  await expect(volumes.adoptGeneration()).rejects.toThrow("generation");
  expect(await (await startEngine({ state: waiting })).volumes.adoptGeneration()).toBe(true);
});

test("a lost volume is known as such, even before the state machine has started", async () => {
  await boot();
  createImage("data");
  const { volumes } = await startEngine({ isStarted: false });
  expect(names.map((name) => volumes.wasFoundLost(name))).toEqual([false, true]);
});

test("new volumes on the same node have no generation, and the former ones retain theirs", async () => {
  await boot();
  names = ["next"];
  createImage("next");
  const next = await startEngine({ instance: "web-next", state: waiting, generation: standby });
  expect([next.loaded, next.volumes.content?.state, next.volumes.isLost]).toEqual([undefined, "Empty", true]);
  await next.volumes.beginOverwrite();
  names = ["system", "data"];
  const former = await startEngine();
  expect([former.loaded, former.volumes.content?.state]).toEqual([owner, "Consistent"]);
});

test.each([
  ["a primary", owner, "Consistent"],
  ["a standby that was in sync", standby, "Consistent"],
  ["a standby in a resync", { ...standby, recordVersion: 9 }, "Inconsistent"],
] as const)("after 0.2.0 has run as %s, its generation replaces a stale record", async (_what, generation, state) => {
  const { volumes } = await startEngine({ state: waiting, generation: standby });
  await (state === "Consistent" ? volumes.beginOverwrite() : volumes.markConsistent());
  fs.writeFileSync(image("data"), randomBytes(DISK_BYTES));
  fs.writeFileSync(at("state/generations/web@a.generation"), JSON.stringify({ version: 1, generation }));
  for (let startsCount = 0; startsCount < 2; startsCount += 1) {
    const upgraded = await startEngine();
    expect([upgraded.volumes.content?.state, idOf(upgraded.volumes, "data")]).toEqual([state, undefined]);
  }
});

test("a damaged record is an error that names the file, and a link in its place is not followed", async () => {
  fs.writeFileSync(at("elsewhere"), "{}");
  fs.symlinkSync(at("elsewhere"), `${image("data")}.replica`);
  await expect(startEngine()).rejects.toMatchObject({ detail: { code: "ReplicaRecordUnreadable" } });
  fs.renameSync(at("elsewhere"), `${image("data")}.replica`);
  await expect(startEngine()).rejects.toMatchObject({
    detail: { code: "ReplicaRecordUnreadable", path: `${image("data")}.replica` },
  });
});
