/**
 * Tests of an initial copy between two processes over the real frames: the memory ends up equal, and neither side blocks.
 */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { readdirSync, readlinkSync, statSync } from "node:fs";
import { FakeGuest } from "../../../../test/fixtures/replication/fake-guest.ts";
import { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES, planRamBlocks } from "../../../platform/memory/ram-blocks.ts";
import { openShim, type Shim } from "../../../platform/memory/shim.ts";
import { type CopiedMemories, copyMemory } from "../../../../test/fixtures/replication/memory-copy.ts";

const MIB = 2 ** 20;
const BLOCKS = [
  { name: "pc.ram", offset: 0, bytes: 32 * MIB, shared: true },
  { name: "vga.vram", offset: 32 * MIB, bytes: 2 * MIB, shared: false },
] as const;

type Side = { readonly guest: FakeGuest; readonly shim: Shim; readonly memory: GuestMemory };
let primary: Side;
let standby: Side;

async function startSide(): Promise<Side> {
  const guest = await FakeGuest.start();
  for (const { bytes, shared } of BLOCKS) {
    await guest.call({ tag: "map", bytes, shared }, "mapped");
  }
  const shim = openShim(guest.pid);
  const blocks = planRamBlocks(BLOCKS, shim.mappings);
  return { guest, shim, memory: GuestMemory.open({ pid: guest.pid, blocks, method: "userfaultfd", shim }) };
}

beforeEach(async () => {
  [primary, standby] = await Promise.all([startSide(), startSide()]);
});

afterEach(async () => {
  for (const { guest, shim, memory } of [primary, standby]) {
    memory.close();
    shim.close();
    await guest.stop();
  }
});

const memories = (): CopiedMemories => ({ primary: primary.memory, standby: standby.memory });

function expectEqualMemory(): void {
  const all = new PageRuns();
  all.add(0, primary.memory.pageCount);
  const [ours, theirs] = [primary, standby].map(({ memory }) => {
    const copy = Buffer.alloc(memory.pageCount * PAGE_BYTES);
    memory.readBulk(all, copy);
    return copy;
  });
  expect(ours?.equals(theirs ?? Buffer.alloc(0))).toBe(true);
}

/** Pages that the file behind the first block has. */
function countTouched({ guest: { pid } }: Side): number {
  const link = `/proc/${pid}/fd`;
  const fd = readdirSync(link).find((name) => readlinkSync(`${link}/${name}`).includes("memory-backend-memfd"));
  return statSync(`${link}/${fd ?? ""}`).blocks / 8;
}

const everyOther = Array.from({ length: 4096 }, (_, index) => [0, 2 * index, index + 1] as const);

test("a guest that writes while it is copied has an equal copy in the end", async () => {
  const written = Promise.all(
    [0, 1].map((block) => primary.guest.call({ tag: "writeAlways", block, forMs: 500, seed: block }, "done")),
  );
  await copyMemory(memories(), written);
  expectEqualMemory();
});

test("a guest that has touched every other page makes its standby no larger than itself", async () => {
  await primary.guest.call({ tag: "write", writes: everyOther }, "done");
  await copyMemory(memories());
  expect([primary, standby].map(countTouched)).toEqual([4096, 4096]);
  expectEqualMemory();
});

test("a standby that holds something else is made equal, also where the guest has nothing", async () => {
  const writes = everyOther.map(([block, page, value]) => [block, page + 1, value] as const);
  await standby.guest.call({ tag: "write", writes: [...writes, [1, 300, 7]] }, "done");
  await primary.guest.call(
    {
      tag: "write",
      writes: [
        [0, 6000, 5],
        [1, 3, 6],
      ],
    },
    "done",
  );
  await copyMemory(memories());
  expectEqualMemory();
  expect(countTouched(primary)).toBe(1);
});
