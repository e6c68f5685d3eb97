import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../lib/assert.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { listMachineArguments } from "../machine/machine-arguments.ts";
import { endQemu, launchQemu } from "../machine/qemu-process.ts";
import { planMachine, workDirectoryOf } from "./machine-plan.ts";

let bench: VaultBench;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
});
afterAll(() => bench.remove());

test("QEMU opens the disks of an encrypted point", async () => {
  const encryptionKeyPath = join(bench.directory, "points.key");
  writeFileSync(encryptionKeyPath, randomBytes(48).toString("base64"));
  const vault = await bench.start({ sites: { hamburg: {} }, encryptionKeyPath });
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(helloOf("secret", 1024 * 1024), "welcome");
  for (const id of ["one", "two"]) {
    courier.endPoint(id);
    await courier.expect("pointKept");
  }
  courier.close();
  const guest = present(vault.guests[0], "the guest");
  const [home, directory] = [join(guest.directory, "test"), join(bench.directory, "run", "machine")];
  mkdirSync(directory);
  const disks = await guest.store.use((store) => store.makeOverlays(2, home));
  const plan = await planMachine({ guest, config: vault.config, point: 2, disks, home, directory });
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
  } finally {
    await endQemu(directory, qmp);
  }
});
