/**
 * Scans that look only where page faults were counted find every page that was written, whoever wrote it. The faults are counted by
 * the kernel, which not every machine allows; that of these tests does.
 */
import { afterEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { openBpfFaults } from "../../src/platform/memory/bpf-faults.ts";
import { planLayout } from "../../src/platform/memory/ram-blocks.ts";
import { openShim } from "../../src/platform/memory/shim.ts";
import { UserfaultTracker } from "../../src/platform/memory/userfault-tracker.ts";
import { GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";
import { KeptCopy } from "./kept-copy.ts";
import { followWriters } from "./written-pages.ts";

const counted = "page faults tell which parts of the guest's memory a checkpoint has to scan {}";
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

test("threads, system calls, reads past the page cache and another process", async () => {
  const outcome = await followWriters({ mib: 64, rounds: 100, compareEvery: 20, source: "faults" });
  expect(outcome.lines).toEqual([counted]);
  expect(outcome.stalePages).toBe(0);
  expect(Math.min(...outcome.pagesWritten)).toBeGreaterThan(0);
}, 300_000);

test("marks that are thrown away leave pages behind, and are noticed", async () => {
  const outcome = await followWriters({ mib: 64, rounds: 100, compareEvery: 5, source: "lossy" });
  expect(outcome.stalePages).toBeGreaterThan(0);
  expect(outcome.lines[1]).toMatch(/wrote a page without a page fault that was counted/);
}, 300_000);

test("a guest on KVM, its disk and its firmware", async () => {
  const directory = mkdtempSync(join(tmpdir(), "written-pages-"));
  cleanUps.push(() => {
    rmSync(directory, { recursive: true, force: true });
  });
  const [build] = await provideQemuBuilds();
  const guest = await GuestQemu.start({ build: present(build, "QEMU"), directory, load: ["disk", "memory"] });
  cleanUps.push(() => guest.process.kill("SIGKILL"));
  await guest.waitForTick(5, 240_000);
  const shim = openShim(guest.pid);
  const blocks = planLayout(await guest.placeBlocks());
  const tracker = new UserfaultTracker(guest.pid, blocks, shim.userfaultfd, {
    openFaults: openBpfFaults,
    faultsFromBytes: 0,
    doubtMs: 0,
  });
  cleanUps.push(() => {
    tracker.close();
    shim.close();
  });
  Array.from(tracker.start());
  await tracker.opened;
  const copy = new KeptCopy(guest.pid, blocks, tracker);
  const staleCounts: number[] = [];
  for (let round = 1; round <= 40; round += 1) {
    await sleep(100);
    await guest.qmp.execute("stop", {});
    copy.update();
    if (round % 10 === 0) {
      staleCounts.push(copy.countStale());
    }
    await guest.qmp.execute("cont", {});
  }
  expect(staleCounts).toEqual([0, 0, 0, 0]);
  expect(copy.pagesWritten.slice(1).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(1000);
}, 600_000);
