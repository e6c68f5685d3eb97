/** Failback through the real agent, vault and couriers, with a fake engine. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { AgentHost, until } from "../../../test/fixtures/replication/agent-host.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { buildAssignment, buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { OwnerVolumes } from "../../../test/fixtures/replication/owner-volumes.ts";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../test/fixtures/recovery/vault-peer.ts";
import { filesOf } from "../../platform/net/pki.ts";
import { encodeBlocks } from "../core/wire/vault-wire.ts";
import type { Vault } from "../vault/vault.ts";
import { present } from "../../lib/assert.ts";

jest.setTimeout(300_000);

const bytes = 2 * 1024 * 1024;
const site = { service: "site", name: "here" } as const;

let host: AgentHost;
let bench: VaultBench;
let vault: Vault;
beforeEach(async () => {
  host = await AgentHost.open();
  bench = await VaultBench.create([site]);
  vault = await bench.start({ sites: { here: {} } });
});
afterEach(async () => {
  await host.close();
  await bench.remove();
});

const request = { by: "ann", reason: "flood", isForced: true, patienceMs: 0 };
const following = { ...request, onProgress: () => undefined, signal: new AbortController().signal };

const waitForMessage = (text: string): Promise<object> =>
  until(`the engine receives ${text}`, () =>
    host.listReceived("web").find(({ message }) => JSON.stringify(message).includes(text)),
  );

/** The guest has written at the vault, and its boot here was refused. */
async function runAtVault() {
  const disk = randomBytes(bytes);
  const path = join(host.directory, "disk0");
  writeFileSync(path, disk);
  const hello = helloOf("web", bytes);
  const machine = { ...hello.guest.machine, disks: [{ id: "disk0", bus: "virtio" }], nics: [] } as const;
  const courier = await bench.connect("site", site.name);
  await courier.ask(
    { ...hello, disks: [{ id: "disk0", bytes }], guest: { uid: "web", name: "web", machine } },
    "welcome",
  );
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes }], disk));
  courier.endPoint("first");
  await courier.expect("pointKept");

  const [guest] = vault.guests;
  if (guest === undefined) {
    throw new Error("the vault has no guest");
  }
  const { directory } = await vault.starts.start(guest, {
    ...request,
    from: guest.record.start?.run ?? present(guest.points[0], "a point"),
  });
  await vault.starts.stop(guest, { ...request, givesBack: false });
  execFileSync("qemu-io", ["-f", "qcow2", "-c", "write -P 7 1M 64k", join(directory, "disk-0.qcow2")]);
  disk.fill(7, bytes / 2, bytes / 2 + 65_536);

  const recovery = buildRecoveryOrder({
    vault: { host: "127.0.0.1", port: bench.port },
    tls: filesOf(bench.pki, site),
    directory: join(host.directory, "recovery"),
  });
  const args = ["-machine", "none", "-display", "none"];
  const qemu = { tag: "local", binary: "qemu-system-x86_64", args } as const;
  const assignment = buildAssignment({ disks: [{ id: "disk0", path }], qemu, recovery });
  host.assign(assignment);
  host.script("web", { wants: "primary" });
  await host.start("--state-directory", host.directory);
  await waitForMessage("guestFailed");
  return { disk, path, guest, assignment, recovery };
}

test("a guest that ran at its vault boots here once its disks have what it wrote there, and a restored vault does not stop it", async () => {
  const { disk, path, guest } = await runAtVault();
  const beforeFailback = guest.record;
  const returned = vault.moves.failBack(guest, following);
  await host.sendFromEngine("web", { tag: "report", report: buildReport({ role: "primary" }) });
  await waitForMessage("guestFound");
  expect(readFileSync(path).equals(disk)).toBe(true);
  expect((await returned).readBytes).toBeLessThan(bytes / 4);
  expect(guest.record.start).toBeNull();
  expect(existsSync(`${path}.returning.json`)).toBe(false);

  // As after the restore of a volume snapshot, the vault's own file has the old record. Only the site knows better.
  await guest.updateRecord(() => beforeFailback);
  const listen = { host: "127.0.0.1", port: bench.port };
  await host.stop("SIGKILL");
  await bench.stop();
  const restored = present((await bench.start({ sites: { here: {} }, listen })).guests[0], "the VM");
  expect(restored.record.start).toEqual(beforeFailback.start);
  const { length } = host.listReceived("web");
  await host.start("--state-directory", host.directory);
  await until("the vault doubts its record", () => restored.record.start?.confirmation);
  expect(
    host
      .listReceived("web")
      .slice(length)
      .map(({ message }) => message.tag),
  ).not.toContain("superseded");
});

test("an engine boots from the disk of a failback, but not once that is emptied or reverted", async () => {
  const { disk, path, guest } = await runAtVault();
  const before = readFileSync(path);
  const owner = new OwnerVolumes(host.directory, [{ name: "disk0", path, kind: "disk" }], host.node);
  await owner.boot();
  const returned = vault.moves.failBack(guest, following);
  await host.sendFromEngine("web", { tag: "report", report: buildReport({ role: "primary" }) });
  await Promise.all([returned, waitForMessage("guestFound")]);
  for (const content of [Buffer.alloc(bytes), before, disk]) {
    writeFileSync(path, content);
    expect(await owner.canBoot()).toBe(content === disk);
  }
});

test("a partial failback is not booted without the order or with Alert, and can be finished", async () => {
  const { disk, path, guest, assignment, recovery } = await runAtVault();
  const countRefusals = (): number =>
    host.listReceived("web").filter(({ message }) => JSON.stringify(message).includes("incomplete failback")).length;
  const requestBoot = (): Promise<void> =>
    host.sendFromEngine("web", { tag: "guestWanted", as: "primary", fresh: true });
  truncateSync(path, bytes / 2);
  const cancelled = vault.moves.failBack(guest, following).catch(() => undefined);
  await host.sendFromEngine("web", { tag: "report", report: buildReport({ role: "primary" }) });
  await until("the failback has started", () => existsSync(`${path}.returning.json`) || undefined);

  host.assign({ ...assignment, recovery: undefined });
  await waitForMessage("incomplete failback");
  expect((await host.guest("web"))?.trouble).toContain(`${path}.returning.json`);
  await vault.starts.start(guest, { ...request, from: guest.record.start?.run ?? present(guest.points[0], "a point") });
  await cancelled;
  await vault.starts.stop(guest, { ...request, givesBack: false });
  host.assign({ ...assignment, recovery: { ...recovery, whenSuperseded: "Alert" } });
  await waitForMessage('"Alert"');
  const before = countRefusals();
  await requestBoot();
  await until("the boot is refused again", () => countRefusals() > before || undefined);
  expect((await host.guest("web"))?.qemu).toBeNull();

  truncateSync(path, bytes);
  const returned = vault.moves.failBack(guest, following);
  await until("the vault offers a point", () => guest.record.start?.returning);
  await requestBoot();
  await returned;
  await waitForMessage("guestFound");
  expect(readFileSync(path).equals(disk)).toBe(true);
  expect(existsSync(`${path}.returning.json`)).toBe(false);
});
