/**
 * Tests that the next checkpoint includes KVM's own writes to guest memory (kvmclock, steal time, paravirtual EOI) and
 * pages that were swapped out and in. The kernel confirms that each case occurred.
 */
import { afterEach, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { usesKvm } from "../../src/platform/memory/shim.ts";
import { GuestQemu, type GuestQemuOptions, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";
import { reserveHugePages } from "../fixtures/replication/huge-pages.ts";
import { TrackedCopy } from "../fixtures/replication/tracked-copy.ts";
import { countSwapped, swapOut } from "./swap.ts";

const tracing = "/sys/kernel/debug/tracing";
const events = ["kvm_pvclock_update", "kvm_pv_eoi"] as const;
const roundsCount = 8;
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

function startTrace(): void {
  writeFileSync(`${tracing}/trace`, "");
  events.forEach((event) => {
    writeFileSync(`${tracing}/events/kvm/${event}/enable`, "1");
  });
  cleanUps.push(() => {
    writeFileSync(`${tracing}/events/kvm/enable`, "0");
  });
}

async function startGuest(options: Omit<GuestQemuOptions, "build" | "directory">): Promise<GuestQemu> {
  const directory = mkdtempSync("/var/tmp/twinrun-kvm-"); // Not a tmpfs, which refuses O_DIRECT.
  cleanUps.push(() => {
    rmSync(directory, { recursive: true });
  });
  const guest = await GuestQemu.start({
    ...options,
    build: present((await provideQemuBuilds())[0], "a QEMU"),
    directory,
  });
  cleanUps.push(() => guest.kill());
  await guest.waitForTick(5);
  expect(usesKvm(guest.pid)).toBe(true);
  return guest;
}

async function expectNoStalePage(guest: GuestQemu, copy: TrackedCopy): Promise<void> {
  const swappedInBefore = countSwapped("in");
  await copy.copyRunning();
  for (let round = 0; round < roundsCount; round += 1) {
    await sleep(100);
    if (round % 4 === 1) {
      swapOut(guest.pid);
    }
    await copy.checkpoint();
    expect(round % 4 === 3 ? await copy.listStale() : []).toEqual([]);
    expect(copy.wasByShim).toBe(round > 0);
  }
  await guest.waitForTick(guest.lastTick() + 5);
  expect(countSwapped("in")).toBeGreaterThan(swappedInBefore);
}

test("each tracker either finds what KVM writes and what is swapped, or is refused", async () => {
  startTrace();
  const guest = await startGuest({ load: ["disk", "memory"], isDirect: true, extra: ["-smp", "2"] });
  const accepted: string[] = [];
  for (const method of ["dirtyLog", "userfaultfd"] as const) {
    const copy = await TrackedCopy.open(guest, method);
    try {
      await copy.memory.probeTracking();
      if (copy.memory.method === method) {
        accepted.push(method);
        await expectNoStalePage(guest, copy);
      }
    } finally {
      await copy.close();
    }
  }
  const trace = readFileSync(`${tracing}/trace`, "utf8");
  expect(events.filter((event) => !trace.includes(`${event}:`))).toEqual([]);
  expect(accepted).toContain("dirtyLog");
}, 240_000);

test("KVM logs huge pages by 4 KiB", async () => {
  cleanUps.push(reserveHugePages(96));
  const guest = await startGuest({ hasHugePages: true });
  const copy = await TrackedCopy.open(guest, "dirtyLog");
  cleanUps.push(() => copy.close());
  await copy.copyRunning();
  await copy.checkpoint();
  await guest.waitForTick(guest.lastTick() + 5);
  expect(await copy.listStale()).toEqual([]);
  expect(copy.wasByShim).toBe(true);
  expect(copy.scanned.pageCount).toBeLessThan(64);
}, 120_000);
