/** A vault's key is changed, and its confined QEMU still does all that the vault needs. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { encodeBlocks } from "../../../src/recovery/core/wire/vault-wire.ts";
import { socketsOf } from "../../../src/recovery/vault/guests/guest-starts.ts";
import type { VaultGuest } from "../../../src/recovery/vault/guests/vault-guest.ts";
import { createCopyChain } from "../../../src/recovery/vault/s3/copy-plan.ts";
import {
  copiesDirectory,
  newCopyRecord,
  readCopyRecord,
  writeCopyRecord,
} from "../../../src/recovery/vault/s3/copy-record.ts";
import { VaultBench } from "../../fixtures/recovery/vault-bench.ts";
import { helloOf, plainMachine } from "../../fixtures/recovery/vault-peer.ts";
import { readPoint } from "../../fixtures/recovery/vault-writer.ts";
import { readMachine } from "../../../src/platform/qemu/machine.ts";
import { GuestMemory } from "../../../src/platform/memory/guest-memory.ts";
import { placeRamBlocks } from "../../../src/platform/memory/ram-blocks.ts";
import { openShim } from "../../../src/platform/memory/shim.ts";
import { silentLog } from "../../../src/platform/telemetry/log.ts";
import { planMachine, workDirectoryOf } from "../../../src/recovery/vault/guests/machine-plan.ts";
import { listMachineArguments } from "../../../src/recovery/vault/machine/machine-arguments.ts";
import { loadMemory } from "../../../src/recovery/vault/machine/memory-load.ts";
import {
  terminateRecoveryQemu,
  launchQemu,
  type QemuLaunch,
} from "../../../src/recovery/vault/machine/qemu-process.ts";
import { storeOf } from "../../../src/recovery/vault/guests/guest-directory.ts";

jest.setTimeout(200_000);

const sites = { here: {} };
/** Copies itself into the second sector with BIOS call 13h, prints "@#" on the serial port, and halts. */
const bootSector = Buffer.alloc(512);
bootSector.write("31c08ec0b80103bb007cb9020030f6cd13baf803b040eeb023eef4ebfd", "hex");
bootSector.write("55aa", 510, "hex");

let bench: VaultBench;
beforeEach(async () => {
  bench = await VaultBench.create([{ service: "site", name: "here" }]);
});
afterEach(() => bench.remove());

const theGuest = (): VaultGuest => present(bench.vault?.guests[0], "the VM");

function createKey(name: string): string {
  const path = join(bench.directory, name);
  writeFileSync(path, randomBytes(48).toString("base64"));
  return path;
}

async function sendPoint(id: string, offset: number, firmware = plainMachine.firmware): Promise<void> {
  const guest = { uid: "web", name: "shop/web", machine: { ...plainMachine, firmware, memoryMiB: 32, nics: [] } };
  const courier = await bench.connect("site", "here");
  await courier.ask(helloOf("web", 2 ** 21, { guest }), "welcome");
  await courier.send(encodeBlocks(0, [{ offset, bytes: 512 }], bootSector));
  courier.endPoint(id);
  await courier.expect("pointKept");
  courier.close();
}

async function expectSectors(point: number, count: number): Promise<void> {
  const [disk] = await theGuest().store.use((store) => readPoint(store, point));
  expect(disk?.toString("hex", 0, count * 512)).toBe(bootSector.toString("hex").repeat(count));
}

test.each([true, false])("with sandbox.enabled %s a VM is tested, started, and read while it runs", async (enabled) => {
  const tests = { everyDays: 0, proof: { text: "@#" } };
  const vault = await bench.start({ sites, tests, sandbox: { enabled }, encryptionKeyPath: createKey("key") });
  await sendPoint("one", 0);
  const guest = theGuest();
  const from = present(guest.points[0], "a point");
  expect(await vault.tests.test(guest, from, () => undefined)).toMatchObject({ result: "Passed" });
  const screenshots = globSync(join(guest.directory, "tests/**/*.png"));
  expect(screenshots.map((path) => readFileSync(path).toString("latin1", 1, 4)).join()).toBe("PNG");

  const request = { by: "ann", reason: "fire", isForced: true };
  const stop = (): Promise<void> => vault.starts.stop(guest, { ...request, patienceMs: 0, givesBack: false });
  const run = await vault.starts.start(guest, { ...request, from });
  try {
    const pid = readFileSync(join(socketsOf(vault.config, guest), "qemu.pid"), "utf8");
    expect(/^Uid:\t0\t/m.test(readFileSync(`/proc/${pid}/status`, "utf8"))).toBe(!enabled);
    while (!readFileSync(join(run.directory, "console.log"), "utf8").includes("@#")) {
      await sleep(50);
    }
    const files = present(await vault.starts.snapshotDisks(guest), "the overlays so far");
    await expectSectors((await guest.commitRun({ base: 1, files })).number, 2);
  } finally {
    await stop();
  }
  await vault.starts.start(guest, { ...request, from: present(guest.record.start?.run ?? undefined, "the run") });
  await stop();
});

test("a confined QEMU loads the saved state of a VM with UEFI", async () => {
  const { config } = await bench.start({ sites, encryptionKeyPath: createKey("key") });
  await sendPoint("one", 0, "UEFI");
  const guest = theGuest();
  const [overlayDirectory, directory] = [join(guest.directory, "test"), socketsOf(config, guest)];
  const disks = await guest.store.use((store) => store.createOverlays(1, overlayDirectory));
  const plan = await planMachine({ guest, config, point: 1, disks, overlayDirectory, directory });
  const launchIn = (sandbox: typeof plan.sandbox, ...more: readonly string[]): QemuLaunch => {
    const network = { tag: "real", networks: [] } as const;
    const own = listMachineArguments({ ...plan, sandbox, network, consoleLog: join(overlayDirectory, "console.log") });
    const args = [...own, "-global", "migration.send-configuration=off", ...more];
    return { binary: config.qemu, args, directory, workDirectory: workDirectoryOf(guest), isNiced: true };
  };
  const shimPath = new URL("../../../build/twinrun-shim.so", import.meta.url).pathname;
  const filename = join(directory, "state");
  let qmp = await launchQemu({ ...launchIn(undefined, "-S"), preload: shimPath });
  try {
    const { qemuVersion, ramBlocks } = await readMachine(qmp);
    const pid = Number(readFileSync(join(directory, "qemu.pid"), "utf8"));
    const shim = openShim(pid);
    const memory = GuestMemory.open({ pid, blocks: placeRamBlocks(ramBlocks, shim.mappings), shim, method: "auto" });
    memory.close();
    shim.close();
    await qmp.execute("xen-save-devices-state", { filename, live: false });
    await terminateRecoveryQemu(directory, qmp);
    const unused = { type: "pc", processor: null, arguments: [], unknown: [], drives: [] };
    const loaded = await loadMemory({
      launch: launchIn(plan.sandbox),
      sandbox: present(plan.sandbox, "a sandbox"),
      machine: { ...unused, qemuVersion, accelerator: plan.accelerator, ramBlocks: memory.blocks },
      deviceState: readFileSync(filename),
      readPages: async () => "zeros",
      ageMs: () => 0,
      shimPath,
      log: silentLog,
    });
    qmp = loaded.qmp;
    await loaded.resume();
    expect(await qmp.execute("query-status", {})).toMatchObject({ status: "running" });
  } finally {
    await terminateRecoveryQemu(directory, qmp);
  }
});

test("after a change of the key only the new one opens points and runs, also if the change was interrupted", async () => {
  const [oldKey, newKey] = [createKey("old"), createKey("new")];
  await bench.start({ sites, encryptionKeyPath: oldKey });
  await sendPoint("one", 0);
  await sendPoint("two", 512);
  const { directory } = theGuest();
  const run = await theGuest().store.use((store) => store.createOverlays(2, join(directory, "runs/drill")));
  await bench.stop();
  const copies = copiesDirectory(storeOf(directory));
  mkdirSync(copies, { recursive: true });
  const chains = [createCopyChain("old", Date.now(), { lockedForMs: 1, everyMs: 1, fullCopyIntervalMs: 1 })];
  await writeCopyRecord(copies, { ...newCopyRecord("bucket"), chains });
  const layer = present(globSync(join(directory, "store/layers/*")).sort()[0], "a layer");
  const unchanged = readFileSync(layer);

  const changing = { sites, encryptionKeyPath: newKey, previousEncryptionKeyPath: oldKey };
  const mistaken = await bench.start({ ...changing, previousEncryptionKeyPath: createKey("wrong") });
  expect(mistaken.problems).toEqual([expect.stringContaining("previousEncryptionKeyPath")]);
  expect(readFileSync(layer).equals(unchanged)).toBe(true);
  await bench.stop();
  await bench.start(changing);
  await bench.stop();
  writeFileSync(layer, unchanged);
  expect((await bench.start(changing)).problems).toEqual([]);
  await bench.stop();
  expect((await readCopyRecord(copies))?.chains).toEqual([]);
  for (const filename of globSync(join(directory, "**/*.qcow2"))) {
    const image = { driver: "qcow2", backing: null, "encrypt.key-secret": "key", "file.filename": filename };
    const args = ["map", "--output=json", "--object", `secret,id=key,file=${oldKey}`, `json:${JSON.stringify(image)}`];
    expect(() => execFileSync("qemu-img", args, { stdio: "pipe" })).toThrow("password");
  }

  await bench.start({ sites, encryptionKeyPath: newKey });
  await sendPoint("three", 1024);
  await sendPoint("four", 1536);
  for (const point of [1, 2, 3, 4]) {
    await expectSectors(point, point);
  }
  await expectSectors((await theGuest().commitRun({ base: 2, files: [run] })).number, 2);
});
