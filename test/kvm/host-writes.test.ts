/**
 * What KVM itself writes into a guest's memory is in the next checkpoint: the guest's clock, the time that was stolen from it, the
 * interrupts that it need not acknowledge. So are pages that went to swap and came back. The kernel tells that each of them happened.
 */
import { afterEach, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readFileSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { GuestMemory } from "../../src/platform/memory/guest-memory.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../src/platform/memory/ram-blocks.ts";
import { openShim, usesKvm } from "../../src/platform/memory/shim.ts";
import { Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";

const tracing = "/sys/kernel/debug/tracing";
const events = ["kvm_pvclock_update", "kvm_pv_eoi"] as const;
const controlGroup = "/sys/fs/cgroup/twinrun-kvm-test";
const roundsCount = 12;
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

/** What is started meanwhile belongs to a control group, whose memory can be swapped out. */
async function inControlGroup<Result>(start: () => Promise<Result>): Promise<Result> {
  writeFileSync("/sys/fs/cgroup/cgroup.subtree_control", "+memory");
  mkdirSync(controlGroup, { recursive: true });
  writeFileSync(`${controlGroup}/cgroup.procs`, String(process.pid));
  try {
    return await start();
  } finally {
    writeFileSync("/sys/fs/cgroup/cgroup.procs", String(process.pid));
  }
}

function swapOut(mib: number): void {
  try {
    writeFileSync(`${controlGroup}/memory.reclaim`, `${mib}M`);
  } catch {
    // Less than that could be had.
  }
}

/** Pages that came back from swap since this machine started. */
const countSwappedIn = (): number => Number(/^pswpin (\d+)$/m.exec(readFileSync("/proc/vmstat", "utf8"))?.[1]);

test("a copy kept by scans has what KVM writes into the guest", async () => {
  startTrace();
  const swappedInBefore = countSwappedIn();
  const directory = mkdtempSync(join(tmpdir(), "twinrun-kvm-"));
  cleanUps.push(() => {
    rmSync(directory, { recursive: true });
  });
  const build = present((await provideQemuBuilds())[0], "a QEMU");
  const guest = await inControlGroup(() =>
    GuestQemu.start({ build, directory, load: ["disk", "memory"], extra: ["-smp", "2"] }),
  );
  cleanUps.push(async () => {
    await guest.kill();
    rmdirSync(controlGroup);
  });
  await guest.waitForTick(5);
  expect(usesKvm(guest.pid)).toBe(true);
  const shim = openShim(guest.pid);
  const memory = GuestMemory.open({
    pid: guest.pid,
    blocks: await guest.placeBlocks(),
    shim,
    method: "userfaultfd",
  });
  const checkpointer = await Checkpointer.open(guest.qmp, join(directory, "fifo"));
  cleanUps.push(async () => {
    await checkpointer.close();
    memory.close();
    shim.close();
  });

  const everything = new PageRuns();
  everything.add(0, memory.pageCount);
  const runs = new PageRuns();
  const copy = Buffer.alloc(memory.pageCount * PAGE_BYTES);
  const full = Buffer.alloc(copy.length);
  const pages = Buffer.alloc(copy.length);
  const state = Buffer.alloc(4 << 20);
  memory.startTracking();
  memory.read(everything, copy);
  const differing: string[] = [];
  for (let round = 0; round < roundsCount; round += 1) {
    if (round % 4 === 1) {
      swapOut(64);
    }
    await sleep(100);
    const isCompared = round % 4 === 3;
    await checkpointer.capture(() => {
      memory.scan(runs);
      memory.read(runs, pages);
      if (isCompared) {
        memory.read(everything, full);
      }
    }, state);
    for (let run = 0, from = 0; run < runs.length; from += runs.count(run) * PAGE_BYTES, run += 1) {
      pages.copy(copy, runs.start(run) * PAGE_BYTES, from, from + runs.count(run) * PAGE_BYTES);
    }
    if (isCompared && !copy.equals(full)) {
      for (let at = 0; at < copy.length; at += PAGE_BYTES) {
        if (!copy.subarray(at, at + PAGE_BYTES).equals(full.subarray(at, at + PAGE_BYTES))) {
          differing.push(`round ${round}, page ${at / PAGE_BYTES}`);
        }
      }
    }
  }
  expect(differing).toEqual([]);
  await guest.waitForTick(guest.lastTick() + 5);

  const trace = readFileSync(`${tracing}/trace`, "utf8");
  expect(events.filter((event) => !trace.includes(`${event}:`))).toEqual([]);
  expect(countSwappedIn()).toBeGreaterThan(swappedInBefore);
}, 120_000);
