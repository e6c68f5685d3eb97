/**
 * The core invariant: a copy kept up to date by scans and reads equals the memory itself.
 */
import { closeSync, openSync, readdirSync, readlinkSync, statSync } from "node:fs";
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { failureWith, textWith, varying } from "../../../test/fixtures/messages.ts";
import { countSetBits } from "../../lib/bits.ts";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { GuestMemory, type GuestMemoryOptions } from "./guest-memory.ts";
import { PageRuns } from "./page-runs.ts";
import { UNIT_PAGES } from "./populated-pages.ts";
import { PAGE_BYTES, planRamBlocks } from "./ram-blocks.ts";
import { openShim, type Shim } from "./shim.ts";
import { punchHole } from "./sparse-file.ts";
import { runStepsSync } from "./cooperative-yield.ts";

const MIB = 1 << 20;
const BLOCKS = [
  { name: "pc.ram", offset: 0, bytes: 8 * MIB, shared: true },
  { name: "vga.vram", offset: 8 * MIB, bytes: 4 * MIB, shared: false },
  { name: "pc.rom", offset: 12 * MIB, bytes: 128 << 10, shared: false },
  { name: "/rom@etc/acpi/tables", offset: 13 * MIB, bytes: 128 << 10, shared: false },
] as const;
const PAGES = (12 * MIB + (256 << 10)) / PAGE_BYTES;

let guest: FakeGuest;
let shim: Shim;
let memory: GuestMemory;
const runs = new PageRuns();

beforeEach(async () => {
  guest = await FakeGuest.start();
  for (const { bytes, shared } of BLOCKS) {
    await guest.call({ tag: "map", bytes, shared }, "mapped");
  }
  shim = openShim(guest.pid);
});

afterEach(async () => {
  memory.close();
  shim.close();
  await guest.stop();
});

function open(method: GuestMemoryOptions["method"], withShim = true): GuestMemory {
  const blocks = planRamBlocks(BLOCKS, shim.mappings);
  memory = GuestMemory.open({ pid: guest.pid, blocks, method, ...(withShim ? { shim } : {}) });
  return memory;
}

function readAll(): Buffer {
  const everything = new PageRuns();
  everything.add(0, memory.pageCount);
  const copy = Buffer.alloc(memory.pageCount * PAGE_BYTES);
  // Bypasses the tracker, because the comparison tracker would read its shadow copy.
  const direct = GuestMemory.open({
    pid: guest.pid,
    blocks: planRamBlocks(BLOCKS, shim.mappings),
    method: "comparison",
  });
  direct.read(everything, copy);
  direct.close();
  return copy;
}

/** Brings `copy` up to date by one scan, as an engine does for its standby. Returns the pages scanned. */
function applyScan(copy: Buffer, activity: "stopped" | "running"): number {
  memory.scan(runs, activity);
  return applyScanned(copy);
}

async function applyScanAsync(copy: Buffer): Promise<number> {
  await memory.scanAsync(runs);
  return applyScanned(copy);
}

function applyScanned(copy: Buffer): number {
  const pages = Buffer.alloc(runs.pageCount * PAGE_BYTES);
  expect(memory.read(runs, pages)).toBe(pages.length);
  let from = 0;
  for (let run = 0; run < runs.length; run++) {
    const bytes = runs.count(run) * PAGE_BYTES;
    pages.copy(copy, runs.start(run) * PAGE_BYTES, from, from + bytes);
    from += bytes;
  }
  return runs.pageCount;
}

test("writes single blocks, in every block of RAM, and nothing beside them", () => {
  open("auto");
  const count = 700; // More ranges than one system call takes.
  const pages = Uint32Array.from({ length: count }, (_, index) => (index * 7) % PAGES);
  const masks = Uint32Array.from({ length: 2 * count }, (_, index) =>
    index % 5 === 0 ? 0xffff_ffff : (0x8421_0f81 * (index + 1)) >>> 0,
  );
  const data = Buffer.alloc(64 * countSetBits(masks));
  for (let at = 0; at < data.length; at += 64) {
    data.fill(1 + ((at >>> 6) % 255), at, at + 64);
  }
  const expected = readAll();
  let from = 0;
  for (let index = 0; index < count; index += 1) {
    for (let block = 0; block < 64; block += 1) {
      if ((((masks[2 * index + (block >>> 5)] ?? 0) >>> (block & 31)) & 1) === 1) {
        data.copy(expected, (pages[index] ?? 0) * PAGE_BYTES + block * 64, from, from + 64);
        from += 64;
      }
    }
  }
  memory.writeBlocks(pages, masks, data);
  expect(readAll().equals(expected)).toBe(true);
  expect(() => {
    memory.writeBlocks(pages, masks, data.subarray(64));
  }).toThrow(RangeError);
  expect(() => {
    memory.writeBlocks(Uint32Array.of(PAGES), Uint32Array.of(1, 0), Buffer.alloc(64));
  }).toThrow(failureWith("RangeError"));
  expect(readAll().equals(expected)).toBe(true);
});

const methods = ["userfaultfd", "comparison"] as const;

describe.each(methods)("%s", (method) => {
  test("sees exactly the pages that were written, in every block", async () => {
    open(method).startTracking();
    expect(memory.method).toBe(method);
    expect(memory.pageCount).toBe(PAGES);
    memory.scan(runs);
    expect(runs.pageCount).toBe(0);
    await guest.call(
      {
        tag: "write",
        writes: [
          [0, 5, 1],
          [0, 6, 2],
          [0, 2047, 3],
          [1, 0, 4],
          [1, 1023, 5],
          [2, 3, 6],
          [3, 31, 7],
        ],
      },
      "done",
    );
    memory.scan(runs);
    const found = Array.from({ length: runs.length }, (_, run) => [runs.start(run), runs.count(run)]);
    expect(found).toEqual([
      [5, 2],
      [2047, 2],
      [3071, 1],
      [3075, 1],
      [3135, 1],
    ]);
    memory.scan(runs);
    expect(runs.pageCount).toBe(0);
  });

  test.each(["at once", "in turns"])(
    "incremental copy equals full copy, with scans %s while the guest writes",
    async (how) => {
      open(method).startTracking();
      const copy = readAll();
      let scanned = 0;
      for (let round = 0; round < 4; round++) {
        const written = Promise.all(
          [0, 1].map((block) => guest.call({ tag: "writeAlways", block, forMs: 60, seed: round * 7 + block }, "done")),
        );
        const state = { writing: true };
        void written.then(() => (state.writing = false));
        while (state.writing) {
          scanned += how === "at once" ? applyScan(copy, "running") : await applyScanAsync(copy);
          await new Promise((resolve) => setTimeout(resolve, 3));
        }
        applyScan(copy, "stopped");
        expect(copy.equals(readAll())).toBe(true);
      }
      expect(scanned).toBeGreaterThan(100);
    },
  );
});

describe("an asynchronous start", () => {
  test("yields to the event loop, and tracks later writes", async () => {
    open("comparison");
    let turns = 0;
    const counting = { stop: false };
    const count = (): void => {
      turns += 1;
      if (!counting.stop) {
        setImmediate(count);
      }
    };
    count();
    await memory.startTrackingAsync();
    counting.stop = true;
    expect(turns).toBeGreaterThanOrEqual(3); // 12 MiB in steps of 4.
    await guest.call({ tag: "write", writes: [[0, 5, 1]] }, "done");
    memory.scan(runs);
    expect([runs.start(0), runs.pageCount]).toEqual([5, 1]);
  });

  test("ends when the memory is closed, and holds nothing open", async () => {
    open("userfaultfd");
    const before = readdirSync("/proc/self/fd").length;
    const started = memory.startTrackingAsync();
    memory.close();
    await started;
    expect(readdirSync("/proc/self/fd").length).toBe(before);
  });
});

test("a discarded page is in no scan, and is reported as a hole", async () => {
  open("userfaultfd");
  memory.startTracking();
  const writes = [5, 6].map((page) => [0, page, 77] as const);
  await guest.call({ tag: "write", writes }, "done");
  memory.scan(runs);
  const listHoles = (): readonly number[] => [4, 5, 6].filter((page) => memory.isHole(page));
  expect(listHoles()).toEqual([4]);
  const links = `/proc/${guest.pid}/fd`;
  const name = readdirSync(links).find((each) => readlinkSync(`${links}/${each}`).includes("memory-backend")) ?? "";
  const file = openSync(`${links}/${name}`, "r+");
  punchHole(file, 5 * PAGE_BYTES, PAGE_BYTES);
  closeSync(file);
  memory.scan(runs);
  expect([runs.pageCount, listHoles()]).toEqual([0, [4, 5]]);
});

describe("choice of the method", () => {
  test("auto falls back to userfaultfd where QEMU does not export its dirty log", () => {
    open("auto").startTracking();
    expect(memory.method).toBe("userfaultfd");
    expect(memory.fallbackReasons).toEqual([textWith("dirtyLog")]);
  });

  test("[huge-pages-compared] where the kernel misses writes to huge pages, a guest that may have some is compared, and the remedy is named", () => {
    const hugePages = { reportsUnmapped: false, areAllowed: true };
    const options = {
      pid: guest.pid,
      blocks: planRamBlocks(BLOCKS, shim.mappings),
      method: "auto",
      hugePages,
    } as const;
    memory = GuestMemory.open({ ...options, shim });
    memory.startTracking();
    expect(memory.method).toBe("userfaultfd"); // This shim keeps them out.
    memory.close();
    const withHugePages = shim.mappings.map((mapping) => ({ ...mapping, isNeverHuge: false }));
    memory = GuestMemory.open({ ...options, shim: { userfaultfd: shim.userfaultfd, mappings: withHugePages } });
    memory.startTracking();
    expect(memory.method).toBe("comparison");
    expect(memory.fallbackReasons[1]).toEqual(textWith("userfaultfd"));
  });

  test("auto without a shim falls back and says why", () => {
    open("auto", false).startTracking();
    expect(memory.method).toBe("comparison");
    expect(memory.fallbackReasons[1]).toMatch(/^userfaultfd: .*shim/);
  });

  test("comparison is refused if the pause would be long, and the reasons are reported once", () => {
    const bytes = 2 ** 30 + 4096;
    const blocks = [{ name: "pc.ram", bytes, address: 0n }];
    memory = GuestMemory.open({ pid: guest.pid, blocks, method: "comparison" });
    for (let session = 0; session < 2; session += 1) {
      expect(() => {
        memory.startTracking();
      }).toThrow(failureWith("TrackingUnavailable", "comparison", "1025 MiB", "1024 MiB", "tracker", "auto"));
    }
  });

  test("a demanded method that does not work is an error with the remedy", () => {
    open("userfaultfd", false);
    expect(() => {
      memory.startTracking();
    }).toThrow(failureWith("TrackingUnavailable", "tracker", "auto"));
  });
});

describe("untouched memory", () => {
  function touchedPages(): number[] {
    runStepsSync(memory.listPopulated(runs));
    return Array.from({ length: runs.length }, (_, run) => [runs.start(run), runs.count(run)]).flat();
  }

  test("only touched pages are listed, with what lies beside them in a shared block, and listing does not touch any", async () => {
    open("userfaultfd");
    expect(touchedPages()).toEqual([]);
    await guest.call(
      {
        tag: "write",
        writes: [
          [0, UNIT_PAGES + 5, 1],
          [0, UNIT_PAGES + 6, 2],
          [1, 9, 0],
          [2, 0, 1],
        ],
      },
      "done",
    );
    const touched = [UNIT_PAGES, UNIT_PAGES, 2048 + 9, 1, 3072, 1];
    expect(touchedPages()).toEqual(touched);
    memory.startTracking(); // Protecting untouched pages must not make them count.
    memory.scan(runs);
    expect(touchedPages()).toEqual(touched);
  });

  test("a bulk read allocates nothing, and matches a normal read", async () => {
    open("userfaultfd");
    await guest.call({ tag: "write", writes: [[0, 700, 7]] }, "done");
    runs.clear();
    runs.add(0, 2060); // Across two blocks, of which only the first is a file.
    const bulk = Buffer.alloc(runs.pageCount * PAGE_BYTES, 9);
    expect(memory.readBulk(runs, bulk)).toBe(bulk.length);
    const sharedPages = countTouched();
    const all = readAll();
    expect(bulk.equals(all.subarray(0, bulk.length))).toBe(true);
    expect(sharedPages).toBe(1);
  });

  test("a bulk write fills untouched pages, and writes the rest normally", async () => {
    open("userfaultfd");
    await guest.call(
      {
        tag: "write",
        writes: [
          [0, 10, 1],
          [0, 50, 1],
        ],
      },
      "done",
    );
    runs.clear();
    runs.add(0, 40); // Page 10 is present.
    runs.add(45, 2); // Too short to be filled.
    runs.add(50, 10); // The first is present.
    runs.add(100, 200); // None is present.
    runs.add(2040, 20); // Across two blocks.
    const source = Buffer.alloc(runs.pageCount * PAGE_BYTES);
    for (let at = 0; at < source.length; at += 4) {
      source.writeInt32LE(at * 31 + 1, at);
    }
    const writes = [memory.writeBulk(runs, source)];
    const target = Buffer.alloc(source.length);
    memory.read(runs, target);
    expect(target.equals(source)).toBe(true);
    const reversed = Buffer.from(source).reverse();
    writes.push(memory.writeBulk(runs, reversed)); // All of it is there now.
    memory.read(runs, target);
    expect(target.equals(reversed)).toBe(true);
    // Untouched pages are filled in the background, which must not overtake what follows.
    runs.clear();
    runs.add(400, 100);
    writes.push(memory.writeBulk(runs, Buffer.alloc(100 * PAGE_BYTES, 1)));
    runStepsSync(memory.applyZeros(runs));
    runs.clear();
    runs.add(450, 100);
    writes.push(...[2, 3].map((value) => memory.writeBulk(runs, Buffer.alloc(100 * PAGE_BYTES, value))));
    await Promise.all(writes);
    runs.clear();
    runs.add(400, 150);
    await (memory.readBulkAsync(runs, target) ?? memory.readBulk(runs, target));
    const expected = Buffer.alloc(150 * PAGE_BYTES).fill(3, 50 * PAGE_BYTES);
    expect(target.subarray(0, expected.length).equals(expected)).toBe(true);
    memory.startTracking();
    await guest.call({ tag: "write", writes: [[0, 101, 5]] }, "done");
    memory.scan(runs);
    expect([runs.start(0), runs.pageCount]).toEqual([101, 1]);
  });

  /** Allocated pages of the first block's backing file. */
  function countTouched(): number {
    const link = `/proc/${guest.pid}/fd`;
    const fd = readdirSync(link).find((name) => readlinkSync(`${link}/${name}`).includes("memory-backend-memfd"));
    return statSync(`${link}/${fd ?? ""}`).blocks / 8;
  }

  test("zeros are not written where nobody has written anything", () => {
    open("auto");
    runs.clear();
    for (let page = 0; page < 2048; page += 2) {
      runs.add(page, 1);
    }
    runs.add(2048, 1000);
    runStepsSync(memory.applyZeros(runs));
    expect(countTouched()).toBe(0);
    expect(touchedPages()).toEqual([]);
  });

  test("zeros: long runs give memory back, short ones and private blocks are written", async () => {
    open("auto");
    runs.clear();
    runs.add(0, 3000);
    memory.write(runs, Buffer.alloc(3000 * PAGE_BYTES, 0xaa));
    runs.clear();
    runs.add(10, 2);
    runs.add(100, 2000);
    runStepsSync(memory.applyZeros(runs));
    const all = readAll();
    const isFilled = (page: number, value: number): boolean =>
      all.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES).every((byte) => byte === value);
    expect([9, 12, 99, 2100, 2999].every((page) => isFilled(page, 0xaa))).toBe(true);
    expect([10, 11, 100, 2047, 2048, 2099].every((page) => isFilled(page, 0))).toBe(true);
    // readAll() has touched the holes again, so they are made once more to be counted.
    runStepsSync(memory.applyZeros(runs));
    expect(countTouched()).toBe(100);
    expect(touchedPages()).toEqual([0, 2 * UNIT_PAGES, 2048, 1088]); // The private blocks keep theirs.
    runs.clear();
    runs.add(PAGES, 1);
    expect(() => {
      runStepsSync(memory.applyZeros(runs));
    }).toThrow(failureWith("RangeError"));
  });
});

describe("copying", () => {
  test("writes reach the guest, across blocks and for more ranges than one call takes", () => {
    open("auto");
    runs.clear();
    for (let page = 0; page < PAGES; page += 2) {
      runs.add(page, page % 512 === 0 ? 2 : 1);
    }
    expect(runs.length).toBeGreaterThan(1024);
    const source = Buffer.alloc(runs.pageCount * PAGE_BYTES + 100);
    for (let at = 0; at < source.length; at += 4) {
      source.writeInt32LE(at * 31, at);
    }
    memory.write(runs, source, 100);
    const target = Buffer.alloc(source.length);
    expect(memory.read(runs, target, 100)).toBe(runs.pageCount * PAGE_BYTES);
    expect(target.subarray(100).equals(source.subarray(100))).toBe(true);
    const all = readAll();
    expect(all.subarray(0, 2 * PAGE_BYTES).equals(source.subarray(100, 100 + 2 * PAGE_BYTES))).toBe(true);
    expect(all.subarray(3 * PAGE_BYTES, 4 * PAGE_BYTES).equals(Buffer.alloc(PAGE_BYTES))).toBe(true);
  });

  test("refuses what lies outside of guest or buffer", () => {
    open("auto");
    runs.clear();
    runs.add(PAGES - 1, 2);
    expect(() => memory.read(runs, Buffer.alloc(2 * PAGE_BYTES))).toThrow(failureWith("RangeError"));
    expect(() => memory.read(runs, Buffer.alloc(PAGE_BYTES))).toThrow(failureWith("RangeError"));
  });

  test("a block that went away is an error, not zeros", async () => {
    open("auto");
    await guest.call({ tag: "unmap", block: 1 }, "done");
    runs.clear();
    runs.add(0, 3000);
    expect(() => memory.read(runs, Buffer.alloc(3000 * PAGE_BYTES))).toThrow(
      failureWith("GuestMemoryGone", varying(/\d+/)),
    );
  });

  test("a guest that died is an error", async () => {
    open("auto");
    await guest.stop();
    runs.clear();
    runs.add(0, 1);
    expect(() => memory.read(runs, Buffer.alloc(PAGE_BYTES))).toThrow(/ESRCH.*running/);
  });
});
