/** The shim's handling of pages that QEMU discards. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { GuestMemory } from "./guest-memory.ts";
import { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, planRamBlocks } from "./ram-blocks.ts";
import { openShim } from "./shim.ts";

const BYTES = 4 << 20;
const REPORTING = '{"driver":"virtio-balloon-pci","id":"balloon0","free-page-reporting":true}';

let guest: FakeGuest;

afterEach(() => guest.stop());

/** The word that the fake guest writes, in each page of `runs`. */
function readWords(memory: GuestMemory, runs: PageRuns): readonly number[] {
  const bytes = Buffer.from(new ArrayBuffer(runs.pageCount * PAGE_BYTES));
  memory.read(runs, bytes);
  return Array.from({ length: runs.pageCount }, (_, page) => bytes.readUInt32LE(page * PAGE_BYTES + 20));
}

/** Page 5 is written before a checkpoint and page 6 after it; both are then discarded. Returns what the next checkpoint sees. */
async function discardTwoPages(
  device: string,
  shared: boolean,
): Promise<{ sent: readonly number[]; held: readonly number[] }> {
  guest = await FakeGuest.start({}, true, ["-device", device]);
  await guest.call({ tag: "map", bytes: BYTES, shared }, "mapped");
  const shim = openShim(guest.pid);
  const blocks = planRamBlocks([{ name: "pc.ram", offset: 0, bytes: BYTES }], shim.mappings);
  const memory = GuestMemory.open({ pid: guest.pid, blocks, shim, method: "userfaultfd" });
  try {
    await guest.call({ tag: "write", writes: [[0, 5, 55]] }, "done");
    memory.startTracking();
    await guest.call({ tag: "write", writes: [[0, 6, 66]] }, "done");
    const [written, both] = [new PageRuns(), new PageRuns()];
    for (const page of [5, 6]) {
      await guest.call({ tag: "discard", block: 0, page }, "done");
      both.add(page, 1);
    }
    memory.scan(written);
    return { sent: readWords(memory, written), held: readWords(memory, both) };
  } finally {
    memory.close();
    shim.close();
  }
}

describe("with free page reporting", () => {
  test.each([
    [REPORTING, true],
    ["virtio-balloon-pci,free-page-reporting=on", false],
  ])("the guest keeps its pages, and the standby gets what they hold (%s, shared: %s)", async (device, shared) => {
    expect(await discardTwoPages(device, shared)).toEqual({ sent: [66], held: [55, 66] });
  });

  test("a disk gets its holes, also one that lies in shared memory", async () => {
    guest = await FakeGuest.start({}, true, ["-device", REPORTING]);
    await guest.call({ tag: "map", bytes: BYTES, shared: true }, "mapped");
    const directory = mkdtempSync("/dev/shm/twinrun-discards-");
    const path = join(directory, "disk");
    writeFileSync(path, Buffer.alloc(PAGE_BYTES, 1));
    await guest.call({ tag: "trim", path }, "done");
    const content = readFileSync(path);
    rmSync(directory, { recursive: true });
    expect(content.equals(Buffer.alloc(PAGE_BYTES))).toBe(true);
  });
});

test.each(["virtio-balloon-pci", REPORTING.replace("true", "false")])(
  "a balloon without free page reporting discards its pages (%s)",
  async (device) => {
    expect((await discardTwoPages(device, true)).held).toEqual([0, 0]);
  },
);
