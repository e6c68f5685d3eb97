/** An engine boots from what the real courier has restored, and from nothing else. */
import { afterAll, beforeAll, beforeEach, expect, jest, test } from "@jest/globals";
import { randomBytes, randomUUID } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { CourierChild } from "../../../test/fixtures/recovery/courier-child.ts";
import { restoreKeys, signGrant } from "../../../test/fixtures/recovery/restore-grant.ts";
import { VaultProcess } from "../../../test/fixtures/recovery/vault-process.ts";
import { issueShared } from "../../../test/fixtures/replication/agent-host.ts";
import { buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { OwnerVolumes } from "../../../test/fixtures/replication/owner-volumes.ts";
import type { SnapshotTask } from "../../replication/core/journal/snapshot-task.ts";
import { volumeSetOf } from "../../replication/engine/volumes/record-reader.ts";
import { readRestoreRecord } from "./restore-record.ts";

jest.setTimeout(300_000);

const DISK_BYTES = 2 ** 21;
const root = fs.mkdtempSync(join(tmpdir(), "twinrun-restored-"));
const at = (name: string): string => join(root, "node", name);
const disks = ["system", "data"].map((id) => ({ id, path: at(id) }));
const owner = new OwnerVolumes(
  at("state"),
  disks.map(({ id, path }) => ({ name: id, path, kind: "disk" })),
);
/** The states of the system disk differ in single blocks, none of which is at the start of a granule. */
const image = randomBytes(DISK_BYTES);
const good = Buffer.from(image).fill("good", 37 * 4096, 38 * 4096);
const bad = Buffer.from(good).fill("bad", 37 * 4096, 38 * 4096);
let vault: VaultProcess;
let before: { readonly id: string | undefined; readonly record: Buffer };

async function perform(task: Pick<SnapshotTask, "action" | "target" | "savedAs" | "grant">): Promise<string> {
  const [id, recordPath] = [randomUUID(), at("restore.json")];
  const tls = await issueShared("here", "site");
  const courier = new CourierChild({
    order: buildRecoveryOrder({ vault: { host: "127.0.0.1", port: vault.port }, tls }),
    node: "a",
    sourceSocket: at("source.sock"),
    restoring: {
      task: { ...task, id, step: "Disks" },
      term: 1,
      disks,
      qemu: { pid: process.pid, qemuRoot: "/" },
      recordPath,
      replica: { guest: "web", stateDirectory: at("state"), volumeSet: volumeSetOf(owner.replica), disks },
    },
  });
  for (;;) {
    const { result } = readRestoreRecord(recordPath);
    if (result?.id === id) {
      await courier.kill();
      return result.state;
    }
    await sleep(50);
  }
}

beforeAll(async () => {
  vault = await VaultProcess.start(join(root, "vault"), { sites: { here: { restoreKeys } } });
  while ((await vault.read((reader) => reader.listGuests(null)).catch(() => undefined)) === undefined) {
    await sleep(100);
  }
  fs.mkdirSync(at(""));
  fs.writeFileSync(at("system"), good);
  fs.writeFileSync(at("data"), Buffer.alloc(DISK_BYTES));
  expect(await perform({ action: "Take", target: "good" })).toBe("Done");
  fs.writeFileSync(at("system"), bad);
  fs.writeFileSync(at("data"), image);
  await owner.boot();
  before = { id: await owner.readId("system"), record: fs.readFileSync(at("system.replica")) };
  const grant = signGrant(buildRecoveryOrder().guest, 1);
  expect(await perform({ action: "Restore", target: "good", savedAs: "bad", grant })).toBe("Done");
  fs.cpSync(at(""), join(root, "restored"), { recursive: true });
});

beforeEach(() => fs.cpSync(join(root, "restored"), at(""), { recursive: true }));

afterAll(async () => {
  await vault.close();
  fs.rmSync(root, { recursive: true });
});

test("restored disks boot under a new identity, also one that is blank again, and the VM may then change them", async () => {
  expect(await owner.canBoot()).toBe(true);
  expect([before.id, undefined]).not.toContain(await owner.readId("system"));
  fs.writeFileSync(at("system"), bad);
  expect(await owner.canBoot()).toBe(true);
});

test.each<[string, string, Buffer]>([
  ["emptied", "system", Buffer.alloc(DISK_BYTES)],
  ["exchanged", "system", randomBytes(DISK_BYTES)],
  ["filled from the VM's image", "system", image],
  ["reverted", "system", bad],
  ["filled although it was blank", "data", image],
])("a restored disk that is %s does not boot", async (_, name, content) => {
  fs.writeFileSync(at(name), content);
  expect((await owner.inspect()).content?.volumes.filter(({ state }) => state === "Empty")).toMatchObject([{ name }]);
  expect(await owner.canBoot()).toBe(false);
});

test("a volume that returns from before the restore does not boot, although it matches its own record", async () => {
  disks.forEach(({ path }) => [path, `${path}.replica`].forEach((each) => fs.rmSync(each)));
  fs.writeFileSync(at("system"), bad);
  fs.writeFileSync(at("data"), image);
  fs.writeFileSync(at("system.replica"), before.record);
  expect(await owner.canBoot()).toBe(false);
});

test("a snapshot is taken of restored disks, but not once one is emptied", async () => {
  expect(await perform({ action: "Take", target: "restored" })).toBe("Done");
  fs.writeFileSync(at("system"), Buffer.alloc(DISK_BYTES));
  fs.writeFileSync(at("state/generations/web@a.restored"), "");
  expect(await perform({ action: "Take", target: "emptied" })).toBe("Failed");
});
