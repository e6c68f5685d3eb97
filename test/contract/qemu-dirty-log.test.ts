/** QEMU's dirty log, which the shim reads through internal QEMU functions without a stable API. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { runStepsSync } from "../../src/platform/memory/cooperative-yield.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../src/platform/memory/ram-blocks.ts";
import { GuestQemu, type GuestQemuOptions, provideContractBuilds } from "../fixtures/replication/guest-qemu.ts";
import { reserveHugePages } from "../fixtures/replication/huge-pages.ts";
import { TrackedCopy } from "../fixtures/replication/tracked-copy.ts";

const TIMEOUT_MS = 180_000;
/** Without the configuration section, QEMU 10.0 aborts at the end of an outgoing migration. */
const MIGRATABLE = ["-global", "migration.send-configuration=on"];
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

function createDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-dirty-log-"));
  cleanUps.push(() => {
    rmSync(directory, { recursive: true });
  });
  return directory;
}

async function start(options: Omit<GuestQemuOptions, "directory">): Promise<{ guest: GuestQemu; copy: TrackedCopy }> {
  const guest = await GuestQemu.start({ ...options, directory: createDirectory() });
  cleanUps.push(() => guest.kill());
  const copy = await TrackedCopy.open(guest);
  cleanUps.push(() => copy.close());
  return { guest, copy };
}

const runHuman = (guest: GuestQemu, line: string): Promise<string> =>
  guest.qmp.execute("human-monitor-command", { "command-line": line });

async function waitForMigration(guest: GuestQemu, status: string): Promise<void> {
  while (!new RegExp(`status:\\s+${status}`, "i").test(await runHuman(guest, "info migrate"))) {
    await sleep(10);
  }
}

function firstPageOf({ memory }: TrackedCopy, block: string): PageRuns {
  const runs = new PageRuns(1);
  runs.add(
    present(
      memory.blocks.find(({ name }) => name === block),
      block,
    ).firstPage,
    1,
  );
  return runs;
}

describe.each(await provideContractBuilds())("$name", (build) => {
  test(
    "no write is missed while Linux boots on two CPUs and reads its disk with O_DIRECT",
    async () => {
      const extra = ["-smp", "2", "-vga", "std"];
      const { guest, copy } = await start({ build, load: ["disk", "memory", "reads"], isDirect: true, extra });
      await copy.copyRunning();
      expect([copy.memory.method, copy.memory.fallbackReasons]).toEqual(["dirtyLog", []]);
      while (guest.lastTick() < 20) {
        for (let round = 0; round < 10; round += 1) {
          await sleep(30);
          await (round % 2 === 0 && round < 5 ? copy.copyRunning() : copy.checkpoint());
        }
        expect(copy.wasEncoded).toBe(true);
        expect(await copy.listStale()).toEqual([]);
        expect(copy.scanned.pageCount).toBeLessThan(copy.memory.pageCount);
        expect(copy.wasByShim).toBe(true);
      }
    },
    TIMEOUT_MS,
  );

  test(
    "flash and the buffer of a TPM are tracked, although QEMU does not log its writes to them",
    async () => {
      const directory = createDirectory();
      const [socket, variables] = [join(directory, "tpm.sock"), join(directory, "variables.fd")];
      const tpm = spawn("swtpm", [
        "socket",
        "--tpm2",
        "--tpmstate",
        `dir=${directory}`,
        "--ctrl",
        `type=unixio,path=${socket}`,
      ]);
      const exited = once(tpm, "exit");
      cleanUps.push(async () => {
        tpm.kill("SIGKILL");
        // On a late SIGCHLD, Linux would stop growing the next test's huge page pool and report no error.
        await exited;
      });
      while (!existsSync(socket)) {
        await sleep(10);
      }
      copyFileSync("/usr/share/OVMF/OVMF_VARS_4M.fd", variables);
      const extra = [
        ...["-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd"],
        ...["-drive", `if=pflash,format=raw,file=${variables}`],
        ...["-chardev", `socket,id=tpm,path=${socket}`, "-tpmdev", "emulator,id=tpm,chardev=tpm"],
        // QEMU 7.2 does not reveal the address of the PPI block. Later versions have it by default, and 11.1 always.
        ...["-device", `tpm-crb,tpmdev=tpm${build.system === undefined ? ",ppi=off" : ""}`, "-S"],
      ];
      const { guest, copy } = await start({ build, machine: "q35", extra });
      await copy.copyRunning();
      await copy.checkpoint();
      await guest.qmp.execute("cont", {});
      const pristine = readFileSync("/usr/share/OVMF/OVMF_VARS_4M.fd");
      while (readFileSync(variables).equals(pristine)) {
        await sleep(20);
        await copy.checkpoint();
        expect(copy.wasByShim).toBe(true);
      }
      await guest.qmp.execute("stop", {});
      expect(await copy.listStale()).toEqual([]);
      const buffer = Buffer.alloc(PAGE_BYTES);
      copy.memory.read(firstPageOf(copy, "tpm-crb-cmd"), buffer);
      expect(buffer.some((byte) => byte !== 0)).toBe(true);
      expect(copy.memory.method).toBe("dirtyLog");
    },
    TIMEOUT_MS,
  );

  test(
    "a ROM is compared only after a logged write or a reset",
    async () => {
      const { guest, copy } = await start({ build, memoryMiB: 32, extra: ["-S"] });
      await copy.copyRunning();
      await copy.checkpoint();
      // QEMU rebuilds the ROM of the ACPI tables when the firmware reads it.
      await guest.qmp.execute("cont", {});
      await guest.waitForTick(1);
      expect(await copy.listStale()).toEqual([]);
      await copy.memory.writeBulk(firstPageOf(copy, "pc.rom"), Buffer.alloc(PAGE_BYTES, 7));
      expect(await copy.listStale()).toEqual(["pc.rom, page 0"]);
      await runHuman(guest, "system_reset");
      await guest.qmp.execute("query-status", {});
      expect(await copy.listStale()).toEqual([]);
    },
    TIMEOUT_MS,
  );

  test(
    "huge pages are tracked by 4 KiB, and a part of one can be zeroed",
    async () => {
      cleanUps.push(reserveHugePages(96));
      const { guest, copy } = await start({ build, hasHugePages: true });
      await guest.waitForTick(1);
      await copy.copyRunning();
      await copy.checkpoint();
      await guest.waitForTick(guest.lastTick() + 5);
      expect(await copy.listStale()).toEqual([]);
      expect(copy.scanned.pageCount).toBeLessThan(64);

      const part = new PageRuns(1);
      part.add(firstPageOf(copy, "ram").start(0) + 5_000, 100);
      const bytes = Buffer.alloc(100 * PAGE_BYTES, 7);
      void copy.memory.writeBulk(part, bytes);
      runStepsSync(copy.memory.applyZeros(part));
      copy.memory.readBulk(part, bytes);
      expect(bytes.every((byte) => byte === 0)).toBe(true);
    },
    TIMEOUT_MS,
  );

  test(
    "a migration that consumed the log between two checkpoints makes all pages dirty, once",
    async () => {
      const { guest, copy } = await start({ build, extra: MIGRATABLE });
      await copy.copyRunning();
      await guest.waitForTick(guest.lastTick() + 5);
      await runHuman(guest, 'migrate -d "exec:cat >/dev/null"');
      await waitForMigration(guest, "completed");
      await guest.qmp.execute("cont", {});
      expect(await copy.listStale()).toEqual([]);
      expect(copy.scanned.pageCount).toBe(copy.memory.pageCount);
      await guest.waitForTick(guest.lastTick() + 5);
      expect(await copy.listStale()).toEqual([]);
      expect(copy.scanned.pageCount).toBeLessThan(64);
    },
    TIMEOUT_MS,
  );

  test(
    "the log does not start during a migration, and no worse tracker is chosen for that",
    async () => {
      const { guest, copy } = await start({ build, extra: MIGRATABLE });
      await runHuman(guest, "migrate_set_parameter max-bandwidth 1k");
      await runHuman(guest, 'migrate -d "exec:cat >/dev/null"');
      await waitForMigration(guest, "active");
      await expect(copy.copyRunning()).rejects.toMatchObject({ detail: { code: "DirtyLogBusy" } });
      await runHuman(guest, "migrate_cancel");
      await waitForMigration(guest, "cancelled");
      await copy.copyRunning();
      expect(copy.memory.method).toBe("dirtyLog");
    },
    TIMEOUT_MS,
  );

  test(
    "memory that QEMU does not log fails the self-test, and the next tracker takes over",
    async () => {
      const { guest, copy } = await start({ build, extra: ["-object", "memory-backend-ram,id=unused,size=8M"] });
      await copy.copyRunning();
      expect(copy.memory.fallbackReasons[0]).toMatch(/^dirtyLog: QEMU's dirty log has failed its self-test/);
      await guest.waitForTick(guest.lastTick() + 5);
      expect(await copy.listStale()).toEqual([]);
    },
    TIMEOUT_MS,
  );

  test(
    "a standby runs the self-test, and a paused VM has no dirty page",
    async () => {
      const standby = await start({ build, extra: ["-incoming", "defer", "-S"] });
      await standby.copy.memory.probeTracking();
      expect(standby.copy.memory.method).toBe("dirtyLog");

      const { copy } = await start({ build, extra: ["-S"] });
      await copy.copyRunning();
      await copy.checkpoint();
      await copy.checkpoint();
      expect(copy.scanned.pageCount).toBe(0);
    },
    TIMEOUT_MS,
  );
});
