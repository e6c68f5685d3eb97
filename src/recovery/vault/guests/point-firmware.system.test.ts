/** Firmware state at the vault, with the real QEMU and swtpm. test/integration/long/windows-recovery.test.ts adds a guest OS. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync, existsSync } from "node:fs";
import { join } from "node:path";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { createBootSector } from "../../../../test/fixtures/replication/boot-sector.ts";
import { present } from "../../../lib/assert.ts";
import { encodeFirmwareImage, TPM_FIRMWARE_DISK } from "../../../lib/firmware-image.ts";
import { encodeBlocks } from "../../core/wire/vault-wire.ts";
import { readStoredFirmware } from "./point-firmware.ts";
import { setTimeout as sleep } from "node:timers/promises";
import { once } from "node:events";
import { readRunTpm } from "../machine/run-tpm.ts";

let bench: VaultBench;
beforeEach(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
});
afterEach(async () => {
  for (const guest of bench.vault?.guests ?? []) {
    await bench.vault?.starts.stop(guest, { by: "test", isForced: true, patienceMs: 0, givesBack: true });
  }
  await bench.remove();
}, 120_000);

function helloWithTpm(bytes: number): Hello {
  const { guest, disks, ...rest } = helloOf("sealed", 2 ** 20);
  return {
    ...rest,
    guest: { ...guest, machine: { ...guest.machine, nics: [] } },
    disks: [...disks, { id: TPM_FIRMWARE_DISK, bytes }],
  };
}

test("a vault without a key refuses a TPM", async () => {
  await bench.start({ sites: { hamburg: {} } });
  const courier = await bench.connect("site", "hamburg");
  expect(await courier.ask(helloWithTpm(2 ** 20), "refused")).toMatchObject({ code: "NotAllowed" });
  courier.close();
});

test("the TPM of a run is encrypted on the disk, and its changes reach the next point", async () => {
  const encryptionKeyPath = join(bench.directory, "key");
  writeFileSync(encryptionKeyPath, randomBytes(48).toString("base64"));
  const vault = await bench.start({ sites: { hamburg: {} }, encryptionKeyPath });
  const swtpm = spawn("swtpm", [
    "socket",
    "--tpm2",
    "--flags",
    "not-need-init",
    "--tpmstate",
    `dir=${bench.directory}`,
    "--server",
    `type=unixio,path=${bench.directory}/tpm.sock`,
  ]);
  const exited = once(swtpm, "exit");
  while (swtpm.exitCode === null && !existsSync(join(bench.directory, "tpm2-00.permall"))) {
    await sleep(100);
  }
  swtpm.kill("SIGKILL");
  await exited;
  const tpm = readFileSync(join(bench.directory, "tpm2-00.permall"));
  const image = encodeFirmwareImage({ tpm, needsSmm: false, isCrb: false });
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloWithTpm(image.length), "welcome");
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: 512 }], createBootSector("system is up")));
  await courier.send(encodeBlocks(1, [{ offset: 0, bytes: image.length }], image));
  courier.endPoint("first");
  await courier.expect("pointKept");
  courier.close();

  const guest = present(vault.guests[0], "a guest");
  const { directory } = await vault.starts.start(guest, {
    from: present(guest.points[0], "a point"),
    by: "test",
    reason: "",
    isForced: true,
  });
  while (tpm.equals(await readRunTpm(directory, tpm))) {
    await sleep(100);
  }
  await vault.starts.stop(guest, { by: "test", isForced: true, patienceMs: 0, givesBack: false });
  await vault.starts.commitStoppedRun(guest);

  // The BIOS has started the TPM, which counts that. The start of libtpms's data stays the same.
  const after = Buffer.from((await guest.store.use((store) => readStoredFirmware(store, 2))).tpm ?? []);
  const sample = tpm.subarray(16, 48);
  expect([after.includes(sample), after.equals(tpm)]).toEqual([true, false]);
  expect(readFileSync(join(directory, "tpm/tpm2-00.permall")).includes(sample)).toBe(false);
}, 120_000);
