/** The vault's memory warning, removals, and restores of failed-over VMs. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { existsSync, mkdirSync, readFileSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../lib/assert.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { VaultMemoryMonitor } from "./guests/memory-monitor.ts";
import type { VaultGuest } from "./guests/vault-guest.ts";
import { VaultControl } from "./vault-control.ts";
import type { Vault } from "./vault.ts";

const MIB = 2 ** 20;
const config = { sites: { here: {} } };
let bench: VaultBench;
let vault: Vault;
let guest: VaultGuest;

beforeEach(async () => {
  bench = await VaultBench.create([{ service: "site", name: "here" }]);
  vault = await bench.start(config);
  guest = await vault.admit("here", helloOf("web", MIB));
});
afterEach(async () => {
  jest.restoreAllMocks();
  await bench.remove();
});

const execute = async (request: Parameters<VaultControl["execute"]>[0]): Promise<unknown> =>
  (
    await new VaultControl(vault).execute(request, {
      onProgress: () => undefined,
      signal: new AbortController().signal,
    })
  ).result;

const advanceClock = (ms: number): unknown => jest.spyOn(Date, "now").mockReturnValue(Date.now() + ms);

async function restart(): Promise<void> {
  await bench.stop();
  vault = await bench.start(config);
  guest = present(vault.guests[0], "the VM");
}

test("warns in its status, metrics and log before its disks outgrow its memory limit", async () => {
  jest.spyOn(process, "constrainedMemory").mockReturnValue(512 * MIB);
  const warn = jest.fn();
  const monitor = new VaultMemoryMonitor(() => vault.guests, { ...silentLog, warn });
  monitor.close();
  monitor.check();
  expect(await execute({ tag: "status" })).toMatchObject({ problems: [] });

  await vault.admit("here", helloOf("db", MIB, { disks: ["a", "b"].map((id) => ({ id, bytes: MIB })) }));
  const warning =
    "the vault needs up to 500 MiB of memory for 3 disks, and has 512 MiB: " +
    "give it 625Mi (in the chart: vault.resources.limits.memory), or it may be killed";
  expect(await execute({ tag: "status" })).toMatchObject({ problems: [warning], isFailing: false });
  expect(vault.metrics.write()).toContain(`twinrun_vault_memory_needed_bytes ${500 * MIB}\n`);
  expect(vault.metrics.write()).toContain(`twinrun_vault_memory_limit_bytes ${512 * MIB}\n`);
  monitor.check();
  monitor.check();
  expect(warn.mock.calls).toEqual([[expect.anything(), warning]]);

  advanceClock(25 * 3_600_000);
  expect(await execute({ tag: "status" })).toMatchObject({ problems: [] });
});

test("no flag removes a VM whose points are being read, and waiting work does not bring a removed one back", async () => {
  const remove = (): Promise<unknown> =>
    execute({ tag: "remove", guest: "web", by: "ann", isForced: true, isDryRun: false });
  await expect(remove()).rejects.toThrow(failureWith("NotAllowed", "still replicated"));
  advanceClock(61_000);
  const { release } = await guest.store.acquire();
  await expect(remove()).rejects.toThrow(failureWith("NotAllowed", "being read"));
  release();
  await guest.updateRecord((record) => ({
    ...record,
    pinned: [{ id: "one", until: new Date(Date.now() + 3_600_000).toISOString() }],
  }));
  await expect(remove()).rejects.toThrow(failureWith("NotAllowed", "being recovered"));
  advanceClock(600_000);
  await remove();
  await expect(vault.scrubber.verify(guest, () => undefined)).rejects.toThrow(
    failureWith("NoSuchPoint", "was removed"),
  );
  expect([vault.guests, existsSync(guest.directory)]).toEqual([[], false]);
});

test("the paused copy that a failback has left in a cluster does not count as the VM's site", async () => {
  const left = { generation: 1, by: "ann", reason: "it is failing back", at: new Date().toISOString() };
  const counts = { afterPoint: 0, roundsCount: 0, readBytes: 0 };
  const failback = {
    ...left,
    ...counts,
    uid: "copy",
    site: "here",
    disks: [],
    heldPoints: [],
    left,
    end: "Returned",
  } as const;
  await guest.updateRecord((record) => ({ ...record, clusterReturns: [failback] }));
  const courier = await bench.connect("site", "here");
  advanceClock(61_000);
  await courier.ask(helloOf("copy", MIB), "superseded");
  courier.close();
  await execute({ tag: "remove", guest: "web", by: "ann", isForced: false, isDryRun: false });
  expect(vault.guests).toEqual([]);
});

test("a removal that a crash has interrupted is completed at the next start", async () => {
  const leftover = join(vault.config.directory, "here/.removed-1");
  mkdirSync(leftover);
  await restart();
  expect(existsSync(leftover)).toBe(false);
});

test("an upgrade leaves a failover in effect, but the restored record of an earlier release boots no VM", async () => {
  const path = join(guest.directory, "guest.json");
  await guest.supersede({ by: "bob", reason: "flood", run: null });
  const writeOld = (change: object): void =>
    writeFileSync(path, JSON.stringify({ ...guest.record, ...change, file: undefined }));
  writeOld({});
  await restart();
  expect(vault.metrics.write()).toMatch(/failover_unconfirmed\{.*\} 0/);

  const run = { point: 1, pointAt: "", directory: join(guest.directory, "runs/1"), disks: [], isWanted: true };
  writeOld({ start: { ...guest.record.start, run, wasReturning: true } });
  utimesSync(path, 1, 1); // tar preserves this time.
  const copies = join(guest.directory, "store/copies");
  mkdirSync(copies, { recursive: true });
  await restart();
  await restart();
  expect(vault.metrics.write()).toMatch(/failover_unconfirmed\{.*\} 1/);
  expect([vault.starts.stateOf(guest), existsSync(copies)]).toEqual([undefined, false]);
  const request = { guest: "web", by: "ann", isForced: false, patienceMs: 0 };
  await expect(execute({ tag: "return", ...request })).rejects.toThrow(
    failureWith("NotAllowed", "restored from a backup"),
  );
  await expect(execute({ tag: "start", ...request, reason: "", point: {} })).rejects.toThrow(
    failureWith("NotAllowed", "restored from a backup"),
  );
  await execute({ tag: "stop", ...request, givesBack: true });
  expect(JSON.parse(readFileSync(path, "utf8"))).toMatchObject({ start: null });
});
