/** The TPM's state and the UEFI variables, whenever a VM boots on its other node. */
import { expect, jest, test } from "@jest/globals";
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { tpmDirectoryOf } from "../../lab/guests.ts";
import { type PairHost, pairHosts } from "../../lab/placement.ts";
import { forceOwnerOnHost, releaseOnHost } from "../../lab/quorum-store.ts";
import { requestWindowsGuest } from "../../lab/windows-guest.ts";
import { countBoots, waitForBoots, waitTimeoutMs } from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";
import { expectSecret, storeSecret } from "../windows-scenario.ts";

jest.setTimeout(3 * waitTimeoutMs);
const request = await requestWindowsGuest();
// With durable commits, a standby would boot before the override.
const usePair = sharePair({ ...request, mode: "HighAvailability", checkpoint: { durableCommits: false } });

const tpmPathOf = ({ guest }: Pair, host: PairHost, file = ""): string =>
  join(present(tpmDirectoryOf(guest.specs[host]), "a TPM"), file);

/** A standby acknowledges before it writes. The guest writes its disk's last sector after a seal. */
async function waitForStandbyDisk({ guest }: Pair): Promise<void> {
  const readEnd = (host: PairHost): Buffer =>
    readFileSync(present(guest.specs[host].disks[0], "a disk").path).subarray(-512);
  while (!readEnd("a").equals(readEnd("b"))) {
    await sleep(200);
  }
}

async function bootOnStandbyAlone(pair: Pair): Promise<void> {
  const { cluster, guest, standby } = pair;
  const bootsCount = countBoots(guest);
  await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));
  // What a power loss during a checkpoint leaves.
  writeFileSync(tpmPathOf(pair, standby, "tpm2-00.volatilestate"), "incomplete");
  cluster.powerOn(standby);
  await cluster.waitFor(
    "its engine runs",
    ([view]) => view?.sides[standby]?.report?.state === "waiting",
    waitTimeoutMs,
  );
  await forceOwnerOnHost(cluster, standby, guest.name, waitTimeoutMs);
  await waitForBoots(guest, bootsCount + 1);
}

/** Only the guest's own console prints the secret. */
function expectNotLogged({ cluster, lab }: Pair, secret: string): void {
  const directory = join(lab.diskDirectory("q"), `logs-${secret}`);
  cluster.saveLogs(directory);
  const logs = readdirSync(directory).filter((name) => name.endsWith(".log"));
  const text = logs.map((name) => readFileSync(join(directory, name), "latin1")).join();
  expect(logs).toContain("agent-a.log");
  for (const encoded of [secret, Buffer.from(secret).toString("hex"), Buffer.from(secret).join()]) {
    expect(text).not.toContain(encoded);
  }
}

test("a HighAvailability failover boots with what was stored just before the power loss", () =>
  usePair(async (pair) => {
    const bootsCount = countBoots(pair.guest);
    await storeSecret(pair, "key-of-failover");
    await pair.cluster.powerOff(pair.primary);
    await waitForBoots(pair.guest, bootsCount + 1);
    await expectSecret(pair, "key-of-failover");
    expectNotLogged(pair, "key-of-failover");
  }));

test.each(["HighAvailability", "FaultTolerant"] as const)(
  "%s: after both nodes lose power, the standby's files boot",
  (mode) =>
    usePair(
      async (pair) => {
        await storeSecret(pair, `key-of-${mode}`);
        await waitForStandbyDisk(pair);
        await bootOnStandbyAlone(pair);
        await expectSecret(pair, `key-of-${mode}`);
        expectNotLogged(pair, `key-of-${mode}`);
        // The override has retired the former primary, which the next test needs as a standby.
        pair.cluster.powerOn(pair.primary);
        await releaseOnHost(pair.cluster, pair.primary, pair.guest.name, waitTimeoutMs);
      },
      { mode },
    ),
);

test("a replaced replica has the state as soon as the VM is protected", () =>
  usePair(async (pair) => {
    const { cluster, guest, standby } = pair;
    await cluster.powerOff(standby);
    rmSync(tpmPathOf(pair, standby), { recursive: true });
    copyFileSync(request.firmware.variables, present(guest.specs[standby].options.firmware, "UEFI").variables);
    await storeSecret(pair, "key-of-replacement");
    cluster.powerOn(standby);
    await cluster.waitUntilProtected(waitTimeoutMs);
    await bootOnStandbyAlone(pair);
    await expectSecret(pair, "key-of-replacement");
  }));
