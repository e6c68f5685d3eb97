import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { record } from "../../../../test/fixtures/replication/protocol-side.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { DiskAssignment } from "../../core/assignment.ts";
import { advanceAsOwner } from "../../core/generation.ts";
import { GenerationStore } from "./generation-store.ts";

const FILE = "web@a.generation";
const generation = advanceAsOwner(undefined, record);
let root: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "twinrun-generation-"));
});

afterEach(() => {
  rmSync(root, { recursive: true });
});

const openStore = (...disks: DiskAssignment[]): GenerationStore =>
  new GenerationStore({ guest: "web", node: "a", disks, stateDirectory: join(root, "state") }, silentLog);
const imageIn = (directory: string): DiskAssignment => ({ id: "root", path: join(root, directory, "web.raw") });

/** On a busy machine a flush can time out. */
async function settle(store: GenerationStore): Promise<void> {
  while (!store.isDurable) {
    await store.flush();
  }
}

test("the latest generation is stored beside an image, which is not changed", async () => {
  writeFileSync(join(root, "web.raw"), "raw");
  const store = openStore(imageIn("."));
  expect(await store.load()).toBeUndefined();
  await Promise.all([store.store(generation), store.store({ ...generation, term: 3 })]);
  await settle(store);
  expect(readdirSync(root).sort()).toEqual(["web.raw", FILE]);
  expect(readFileSync(join(root, "web.raw"), "utf8")).toBe("raw");
  expect(await openStore(imageIn("added"), imageIn(".")).load()).toEqual({ ...generation, term: 3 });
});

test.each([
  ["a device", { id: "root", path: "/dev/null" }],
  ["a device that is not active yet", { id: "root", path: "/dev/twinrun-test/web" }],
  ["a pod's volume", { id: "root", device: "ua-root" }],
])("the generation of %s is in the state directory", async (_what, disk) => {
  const store = openStore(disk);
  await store.load();
  await store.store(generation);
  await settle(store);
  expect(readdirSync(join(root, "state/generations"))).toEqual([FILE]);
  expect(await openStore(disk).load()).toEqual(generation);
});

test("a failed write is reported and retried", async () => {
  const store = openStore(imageIn("volume"));
  await store.load();
  await store.store(generation);
  expect([store.isDurable, store.problem]).toEqual([false, expect.stringContaining(FILE)]);
  mkdirSync(join(root, "volume"));
  await settle(store);
  expect([store.problem, await openStore(imageIn("volume")).load()]).toEqual([undefined, generation]);
});

test("an empty file is no generation, and a damaged one is an error", async () => {
  writeFileSync(join(root, FILE), "");
  expect(await openStore(imageIn(".")).load()).toBeUndefined();
  writeFileSync(join(root, FILE), '{"version":1,"generation":{"term":2}}');
  await expect(openStore(imageIn(".")).load()).rejects.toMatchObject({ detail: { code: "GenerationUnreadable" } });
});
