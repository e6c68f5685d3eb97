/** The guard with real images and replica records, in an engine that has no QEMU. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { record } from "../../../test/fixtures/replication/protocol-side.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { advanceAsOwner, type Generation } from "../core/generation.ts";
import type { ReplicaRecord } from "../core/replica-record.ts";
import type { SideEvent, SideState } from "../core/side-state.ts";
import { GenerationStore } from "./disks/generation-store.ts";
import { StandbyDisk } from "./disks/standby-disk.ts";
import { Problems } from "./guest/problems.ts";
import { VolumeGuard } from "./volume-guard.ts";
import { RecordFiles } from "./volumes/record-files.ts";
import { ReplicaVolumes } from "./volumes/replica-volumes.ts";

const DATA = randomBytes(2 ** 20);
const STATES = {
  primary: { role: "primary", tag: "booting" },
  standby: { role: "standby", tag: "waiting", ready: true, holds: null },
} satisfies Record<string, SideState>;

let directory: string;
const standbyDisks: StandbyDisk[] = [];
const imagePath = (): string => join(directory, "disk.img");
const readRecord = (): ReplicaRecord => JSON.parse(readFileSync(`${imagePath()}.replica`, "utf8")) as ReplicaRecord;

/** Starts an engine, up to the check of its volumes. */
async function startEngine(role: keyof typeof STATES) {
  const qemu = { tag: "pod", namespace: "shop", instance: "web-a" } as const;
  const config = { guest: "web", node: "a", peerNode: "b", disks: [], qemu, stateDirectory: join(directory, "state") };
  const generations = new GenerationStore(config, silentLog);
  const side = { record, state: STATES[role], generation: undefined as Generation | undefined };
  const volumes = new ReplicaVolumes({ replica: config, generations, side: () => side, log: silentLog });
  side.generation = (await volumes.load()) ?? advanceAsOwner(undefined, record);
  do {
    await generations.store(side.generation); // On a busy host this can time out.
  } while (!generations.isDurable);
  const events: SideEvent[] = [];
  const problems = new Problems(silentLog);
  const parts = {
    config: { ...config, checkpoint: {} },
    side,
    volumes,
    problems,
    guest: { disks: [{ id: "disk", device: "disk", path: imagePath() }], machine: { disks: [] }, blockers: [] },
    attached: { standbyDisks },
    post: (event: SideEvent) => events.push(event),
    log: silentLog,
  };
  const guard = new VolumeGuard(parts as unknown as ConstructorParameters<typeof VolumeGuard>[0], () => undefined);
  await guard.onAttached("none");
  expect(await guard.check(role)).toBe(true);
  return { guard, volumes, events, problems, side };
}

async function boot(): Promise<void> {
  const { volumes, events } = await startEngine("primary");
  expect(events).toMatchObject([{ tag: "volumesChecked", isUnbootable: false }]);
  await volumes.markConsistent(); // On a busy host the boot does not wait for it.
}

async function expectRefusal(state: string): Promise<void> {
  const { events, problems } = await startEngine("primary");
  expect(events).toMatchObject([{ tag: "volumesChecked", isUnbootable: true }]);
  expect(problems.get("guest")).toContain(state);
}

async function startStandby() {
  const { guard } = await startEngine("standby");
  const disk = await StandbyDisk.open({ id: "disk", path: imagePath() });
  standbyDisks.push(disk);
  return { guard, disk };
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-guard-"));
  writeFileSync(imagePath(), DATA);
  await boot();
});

afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(standbyDisks.splice(0).map((disk) => disk.close()));
  rmSync(directory, { recursive: true });
});

test("a replica boots again with its data, and not once its image is empty", async () => {
  await boot();
  rmSync(imagePath());
  writeFileSync(imagePath(), Buffer.alloc(DATA.length));
  await expectRefusal("Empty");
});

test("a replica is stored as Inconsistent before a resync's first write, and then does not boot", async () => {
  const { guard, disk } = await startStandby();
  guard.beginOverwrite();
  expect(await disk.runInOrder(async () => readFileSync(`${imagePath()}.replica`, "utf8"))).toContain("Inconsistent");
  await expectRefusal("Inconsistent");
});

test("a resync writes nothing if Inconsistent cannot be stored", async () => {
  const { guard, disk } = await startStandby();
  jest.spyOn(RecordFiles.prototype, "write").mockRejectedValue(new Error("EIO"));
  guard.beginOverwrite();
  disk.write(0, Buffer.alloc(4096, 1));
  await Promise.allSettled([disk.settle()]);
  expect(readFileSync(imagePath()).equals(DATA)).toBe(true);
  expect(disk.failure).toBeDefined();
});

test("a standby may become the owner only once its record lets it boot", async () => {
  const { guard, volumes, side } = await startEngine("standby");
  await volumes.beginOverwrite();
  expect(await guard.storeBootable()).toBe(false);
  Object.assign(side, { state: { role: "standby", tag: "asking" } });
  const write = jest.spyOn(RecordFiles.prototype, "write").mockRejectedValue(new Error("EIO"));
  expect(await guard.storeBootable()).toBe(false);
  write.mockRestore();
  expect(await guard.storeBootable()).toBe(true);
  await boot();
});

test("a standby responds to its primary only once its record lets it boot", async () => {
  const { guard, volumes } = await startEngine("standby");
  const responses: string[] = [];
  const respond = (name: string): void => guard.afterBootable(() => responses.push(`${name} ${readRecord().state}`));
  await volumes.beginOverwrite();
  respond("of an abandoned resync");
  guard.beginOverwrite();
  await volumes.beginOverwrite();
  guard.endOverwrite();
  ["first", "second"].forEach(respond);
  await guard.completed;
  respond("third");
  expect(responses).toEqual(["first Consistent", "second Consistent", "third Consistent"]);
});

test("a standby that cannot store the end of a resync responds when that has been repeated", async () => {
  const { guard, volumes } = await startEngine("standby");
  await volumes.beginOverwrite();
  const write = jest.spyOn(RecordFiles.prototype, "write").mockRejectedValue(new Error("EIO"));
  const responded = new Promise((resolve) => guard.afterBootable(() => resolve(readRecord().state)));
  guard.endOverwrite();
  await guard.completed;
  write.mockRestore();
  guard.tick();
  expect(await responded).toBe("Consistent");
});
