/** Every shortcut of the shim is active in each tested QEMU. One that cannot work fails alone, and the report has its cause. */
import { describe, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assert, present } from "../../src/lib/assert.ts";
import { openShim } from "../../src/platform/memory/shim.ts";
import { SHIM_PATH } from "../fixtures/replication/fake-guest.ts";
import { GuestQemu, provideContractBuilds, type QemuBuild } from "../fixtures/replication/guest-qemu.ts";
import { TrackedCopy } from "../fixtures/replication/tracked-copy.ts";

const builds = await provideContractBuilds();
const newest = present(builds.at(-1), "a QEMU");

/** To a shim that misspells a name, QEMU seems to lack it. A symbol's first occurrence is the one that the loader reads. */
function misspell(name: string): Buffer {
  const shim = readFileSync(SHIM_PATH);
  const at = shim.indexOf(`\0${name}\0`);
  assert(at > 0, `the shim has no name ${name}`);
  shim.write("X", at + 1);
  return shim;
}

/** Takes checkpoints, compares the whole memory, and returns what `describe` would list as skipped. */
async function listSkipped(build: QemuBuild, shim: Buffer = readFileSync(SHIM_PATH)): Promise<readonly string[]> {
  await using cleanUps = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "twinrun-shortcuts-"));
  cleanUps.defer(() => rmSync(directory, { recursive: true }));
  const shimPath = join(directory, "twinrun-shim.so");
  writeFileSync(shimPath, shim);
  const guest = await GuestQemu.start({ build, shimPath, machine: "q35", memoryMiB: 32, directory });
  cleanUps.defer(() => guest.kill());
  await guest.waitForTick(1);
  const copy = await TrackedCopy.open(guest);
  await copy.copyRunning();
  for (let round = 0; round < 10; round += 1) {
    await copy.checkpoint();
  }
  const { fallbackReason } = copy.checkpointer;
  expect([copy.wasEncoded, await copy.listStale()]).toEqual([fallbackReason === undefined, []]);
  await copy.close();
  const opened = openShim(guest.pid);
  cleanUps.defer(() => opened.close());
  return [
    ...(fallbackReason === undefined ? [] : [`fast checkpoints: ${fallbackReason}`]),
    ...opened.inactiveShortcuts,
  ];
}

describe.each(builds)("$name", (build) => {
  test("all shortcuts are active", async () => {
    expect(await listSkipped(build)).toEqual([]);
  });
});

test.each([
  ["fast checkpoints", "qemu_save_device_state"],
  ["chipset block", "vmstate_info_buffer"],
  ["page thread", "g_thread_try_new"],
  ["short stop, idle disks", "vm_state_notify"],
  ["uncreated queues", "virtio_queue_get_max_num"],
  ["single log sync, log view, ROM watch", "memory_global_dirty_log_sync"],
  ["ROM watch", "qemu_register_reset"],
  ["idle eventfds", "object_register_sugar_prop"],
])("only this is inactive: %s, without %s", async (shortcuts, symbol) => {
  expect(await listSkipped(newest, misspell(symbol))).toEqual([
    expect.stringContaining(`${shortcuts}: this QEMU does not export ${symbol}:`),
  ]);
});

test("a description that the shim does not recognize costs only its own shortcut", async () => {
  expect(await listSkipped(newest, misspell("virtio_pci/modern_state"))).toEqual([
    expect.stringMatching(/^unused PCI queues: the shim does not recognize ".irtio_pci\/modern_state"/),
  ]);
});

test("a QEMU whose version is unknown gets only the shortcuts with a self-test, unless the user allows all", async () => {
  const shim = misspell("qmp_query_version");
  expect(await listSkipped(newest, shim)).toEqual([
    expect.stringMatching(
      /^short stop, idle disks, uncreated queues, single log sync, log view, ROM watch, idle eventfds: .* qmp_query_version/,
    ),
  ]);
  using environment = new DisposableStack();
  process.env["TWINRUN_SPEEDUPS"] = "all";
  environment.defer(() => delete process.env["TWINRUN_SPEEDUPS"]);
  expect(await listSkipped(newest, shim)).toEqual([]);
});
