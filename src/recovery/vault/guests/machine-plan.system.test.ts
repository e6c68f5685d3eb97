import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../lib/assert.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { listMachineArguments } from "../machine/machine-arguments.ts";
import { terminateRecoveryQemu, launchQemu } from "../machine/qemu-process.ts";
import { planMachine, workDirectoryOf } from "./machine-plan.ts";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import type { Vault } from "../vault.ts";
import type { VaultGuest } from "./vault-guest.ts";

let bench: VaultBench;
let vault: Vault;
let guest: VaultGuest;
let encryptionKeyPath: string;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
  encryptionKeyPath = join(bench.directory, "points.key");
  writeFileSync(encryptionKeyPath, randomBytes(48).toString("base64"));
  vault = await bench.start({ sites: { hamburg: {} }, encryptionKeyPath });
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloOf("secret", 1024 * 1024), "welcome");
  for (const id of ["one", "two"]) {
    courier.endPoint(id);
    await courier.expect("pointKept");
  }
  courier.close();
  guest = present(vault.guests[0], "the guest");
});
afterAll(() => bench.remove());

test("QEMU opens the disks of an encrypted point, and is confined to them", async () => {
  const [overlayDirectory, directory] = [join(guest.directory, "test"), join(bench.directory, "run", "machine")];
  mkdirSync(directory);
  const disks = await guest.store.use((store) => store.createOverlays(2, overlayDirectory));
  const plan = await planMachine({ guest, config: vault.config, point: 2, disks, overlayDirectory, directory });
  const args = listMachineArguments({
    ...plan,
    machine: { ...plan.machine, nics: [] },
    consoleLog: join(directory, "console.log"),
    network: { tag: "real", networks: [] },
  });
  const workDirectory = workDirectoryOf(guest);
  // It waits before the first instruction.
  const launch = { binary: vault.config.qemu, args: [...args, "-S"], directory, workDirectory, isNiced: true };
  const qmp = await launchQemu(launch);
  try {
    const [disk] = await qmp.execute("query-block", {});
    expect(disk?.inserted).toMatchObject({ drv: "qcow2", image: { "virtual-size": 1024 * 1024 } });
    const proc = `/proc/${readFileSync(join(directory, "qemu.pid"), "utf8")}`;
    const status = readFileSync(`${proc}/status`, "utf8");
    expect(status).toMatch(/^Uid:(\t[1-9]\d*){4}\nGid:(\t[1-9]\d*){4}$/m);
    expect(status).toMatch(/^CapPrm:\t0+$/m);
    for (const path of [encryptionKeyPath, bench.pki, workDirectory, join(guest.directory, "guest.json")]) {
      expect([existsSync(path), existsSync(`${proc}/root${path}`)]).toEqual([true, false]);
    }
    expect(readlinkSync(`${proc}/cwd`)).toBe(overlayDirectory);
    const fds = readdirSync(`${proc}/fd`);
    expect(fds.filter((fd) => statSync(`${proc}/fd/${fd}`).isDirectory())).toEqual([]);
    const layers = fds.filter((fd) => readlinkSync(`${proc}/fd/${fd}`).startsWith(workDirectory));
    const readOnly: unknown = expect.stringMatching(/^flags:\t\d*0$/m);
    expect(layers.map((fd) => readFileSync(`${proc}/fdinfo/${fd}`, "utf8"))).toEqual([readOnly, readOnly]);
  } finally {
    await terminateRecoveryQemu(directory, qmp);
  }
});

test.each<[string, (image: Buffer) => unknown]>([
  ["backing", (image) => image.write("/public/", image.indexOf("/secret/"))],
  ["data", (image) => image.writeUInt8(image.readUInt8(79) | 4, 79)],
])("an overlay that names a foreign %s file is not opened", async (kind, modify) => {
  const overlayDirectory = join(guest.directory, kind);
  const below = await guest.store.use((store) => store.createOverlays(2, overlayDirectory));
  const above = await guest.store.use((store) => store.stackOverlays(below));
  const { path } = present(below[0], "an overlay");
  const image = readFileSync(path);
  modify(image);
  writeFileSync(path, image);
  for (const disks of [below, above]) {
    const planned = planMachine({
      guest,
      config: vault.config,
      point: 2,
      disks,
      overlayDirectory,
      directory: overlayDirectory,
    });
    await expect(planned).rejects.toThrow(failureWith("StoreUnreadable", "disk-0.qcow2"));
  }
});
