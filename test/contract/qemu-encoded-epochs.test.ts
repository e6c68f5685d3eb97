/** Epochs that the shim encodes without waiting for the engine, and its page budget. The VMs have two vCPUs. */
import { afterEach, describe, expect, jest, test } from "@jest/globals";
import { closeSync, fstatSync, mkdtempSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { CACHE_OFFSET, CAPTURE_WORD } from "../../src/platform/memory/capture-layout.ts";
import { GuestMemory } from "../../src/platform/memory/guest-memory.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_TABLE_BYTES } from "../../src/platform/memory/page-table.ts";
import { openMemfd } from "../../src/platform/memory/shim.ts";
import { Standby } from "../../src/platform/qemu/standby.ts";
import { GuestQemu, provideContractBuilds, type QemuBuild } from "../fixtures/replication/guest-qemu.ts";
import { blockUntil, runHuman, SCRATCH_PORT } from "../fixtures/replication/shim-checkpoints.ts";
import { TrackedCopy } from "../fixtures/replication/tracked-copy.ts";

const TABLE_OFFSET = CACHE_OFFSET - PAGE_TABLE_BYTES;
let resources = new AsyncDisposableStack();

afterEach(async () => {
  await resources.disposeAsync();
  resources = new AsyncDisposableStack();
});

async function start(build: QemuBuild) {
  const directory = resources.adopt(mkdtempSync(join(tmpdir(), "twinrun-epochs-")), (path) =>
    rmSync(path, { recursive: true }),
  );
  const guest = await GuestQemu.start({
    build,
    machine: "q35",
    extra: ["-smp", "2"],
    memoryMiB: 32,
    directory: join(directory, "guest"),
  });
  resources.defer(() => guest.kill());
  await guest.waitForTick(1);
  const copy = resources.adopt(await TrackedCopy.open(guest), (opened) => opened.close());
  const sharedFd = resources.adopt(
    present(openMemfd(guest.pid, "/memfd:twinrun-capture (deleted)"), "a memfd"),
    closeSync,
  );
  await copy.copyRunning();
  await copy.checkpoint();
  await copy.checkpoint();
  expect(copy.wasEncoded).toBe(true);
  const run = (): Promise<unknown> => guest.waitForTick(guest.lastTick() + 2);
  return { guest, copy, run, sharedFd, budget: present(copy.checkpointer.budget, "a budget") };
}

describe.each(await provideContractBuilds())("$name", (build) => {
  test("a standby resumes from deltas alone, with a device field that changed before a discarded save", async () => {
    const { guest, copy, run } = await start(build);
    for (let round = 0; round < 20; round += 1) {
      await run();
      await copy.checkpoint();
    }
    expect(copy.slot.deltas.pageCount).toBeGreaterThan(0);
    await runHuman(guest, `o /b ${SCRATCH_PORT} 0x5a`);
    // A spare register of the host bridge. Nothing else changes in its block of the state, which would hide a lost delta.
    await runHuman(guest, "o /w 0xcf8 0x80000080");
    await runHuman(guest, "o /b 0xcfc 0x5a");
    await copy.checkpointer.capture(() => undefined, Buffer.alloc(2 ** 22));
    await copy.checkpoint();
    const target = resources.adopt(await guest.startStandby(), (started) => started.kill());
    const standby = await Standby.prepare(target.qmp, join(target.directory, "incoming"));
    const memory = GuestMemory.open({
      pid: target.pid,
      blocks: await target.placeBlocks(),
      method: "auto",
      isEmulated: true,
    });
    const all = new PageRuns();
    all.add(0, memory.pageCount);
    memory.write(all, copy.pages);
    memory.close();
    await guest.kill();
    await standby.activate(Buffer.from(copy.encodedState));
    await target.waitForTick(target.lastTick() + 5);
    expect(await runHuman(target, `i /b ${SCRATCH_PORT}`)).toContain("0x5a");
  });

  test("pages are full on request, too many are left to the engine, and the memory is freed", async () => {
    const { copy, run, sharedFd } = await start(build);
    for (const terms of [{ hasBases: false }, { full: { from: 0, to: copy.memory.pageCount } }]) {
      await run();
      await copy.checkpoint(undefined, terms);
      expect([copy.slot.full.pageCount > 1, copy.slot.deltas.pageCount]).toEqual([true, 0]);
    }
    await run();
    await copy.checkpoint(undefined, { pagesMax: 1 });
    expect([copy.wasByShim, copy.wasEncoded, copy.scanned.pageCount > 1]).toEqual([true, false, true]);
    expect(await copy.listStale()).toEqual([]);
    copy.checkpointer.endEncoding();
    expect(512 * fstatSync(sharedFd).blocks).toBeLessThan(2 ** 20);
  });

  test.each([
    ["too many pages", 4 * CAPTURE_WORD.pagesCount, 16_385],
    ["a state beyond the buffer", 4 * CAPTURE_WORD.stateBytes, 2 ** 23],
    ["a page outside of the VM", TABLE_OFFSET, 2 ** 31],
    ["pages out of order", TABLE_OFFSET + 4, 0],
  ])("the VM runs before the engine reads the epoch, which is refused if it has %s", async (_, offset, value) => {
    const { guest, copy, run, sharedFd } = await start(build);
    await run();
    const captured = copy.checkpoint();
    const tick = guest.lastTick();
    blockUntil(() => guest.lastTick() > tick + 5);
    writeSync(sharedFd, Uint32Array.of(value), 0, 4, offset);
    await expect(captured).rejects.toThrow("checkpoint is invalid");
    expect(copy.checkpointer.fallbackReason).toContain("replace this replica");
    expect(copy.hasLostPages).toBe(true);
  });

  test("a VM that has used its budget is held until a checkpoint, and its monitor answers", async () => {
    const { guest, copy, run, budget } = await start(build);
    await copy.checkpoint(undefined, { knownLosses: 99 }); // As before a session's first encoded epoch.
    const onHeld = jest.fn();
    await new Promise((resolve) => {
      budget.onHeld = onHeld.mockImplementation(resolve);
      budget.set(1, 1);
    });
    const tick = guest.lastTick();
    expect(await guest.qmp.execute("query-status", {})).toMatchObject({ running: true });
    await sleep(2_500);
    // It runs for a moment in each second, in which it would otherwise tick up to a hundred times.
    expect([guest.lastTick() - tick < 10, onHeld.mock.calls.length > 1]).toEqual([true, true]);
    budget.set(1_000, 1);
    await copy.checkpoint();
    await run();
    expect(budget.heldSinceMs).toBeUndefined();
    expect(await copy.listStale()).toEqual([]);
  });

  test("a hold ends if the engine does not react, and a VM that is paused during one stays paused", async () => {
    const { guest, copy, budget } = await start(build);
    budget.set(1, 1);
    blockUntil(() => budget.heldSinceMs !== undefined);
    const tick = guest.lastTick();
    blockUntil(() => guest.lastTick() > tick + 20 && budget.heldSinceMs === undefined);

    await copy.checkpoint();
    blockUntil(() => budget.heldSinceMs !== undefined);
    await guest.qmp.execute("stop", {});
    const pausedTick = guest.lastTick();
    budget.clear();
    await sleep(200);
    expect(guest.lastTick()).toBe(pausedTick);
    await guest.qmp.execute("cont", {});
    await guest.waitForTick(pausedTick + 20);
  });
});
