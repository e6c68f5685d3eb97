/** Copies through the mapping and through system calls, mixed in one call, give what system calls alone give. */
import { afterEach, expect, jest, test } from "@jest/globals";
import koffi from "koffi";
import { randomBytes } from "node:crypto";
import { closeSync, ftruncateSync, readFileSync } from "node:fs";
import { countSetBits } from "../../lib/bits.ts";
import { Random } from "../../lib/random.ts";
import { addressOf, openMapping } from "./libc.ts";
import { MappedPages } from "./mapped-pages.ts";
import { PageCopy } from "./page-copy.ts";
import { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES } from "./ram-blocks.ts";

const libc = koffi.load(null);
const createMemfd = libc.func("int memfd_create(str name, uint flags)");
const fcntl = libc.func("int fcntl(int fd, int command, int argument)");
const [MFD_ALLOW_SEALING, F_ADD_SEALS, F_SEAL_SHRINK] = [2, 1033, 2];

/** The block begins after other pages, and the tests use the pages around the end of its first GiB. */
const [FIRST_PAGE, PAGES, USED_FROM, USED] = [7, 2 ** 18 + 2000, 2 ** 18 - 2000, 4000];
const closing: (() => void)[] = [];

afterEach(() => {
  closing.splice(0).forEach((close) => close());
  jest.useRealTimers();
});

function openGuest(isSealed: boolean) {
  const name = `guest-${randomBytes(4).toString("hex")}`;
  const fd = Number(createMemfd(name, MFD_ALLOW_SEALING));
  const bytes = PAGES * PAGE_BYTES;
  ftruncateSync(fd, bytes);
  fcntl(fd, F_ADD_SEALS, isSealed ? F_SEAL_SHRINK : 0);
  const own = openMapping(fd, bytes);
  const ram = Buffer.from(own.bytes);
  const block = { name, address: Number(addressOf(ram)), bytes, firstPage: FIRST_PAGE, pageCount: PAGES };
  const mapped = new MappedPages(block, () => ({ tag: "shared", file: { fd, offset: 0 } }));
  closing.push(() => {
    mapped.close();
    own.close();
    closeSync(fd);
  });
  return {
    used: ram.subarray(USED_FROM * PAGE_BYTES, (USED_FROM + USED) * PAGE_BYTES),
    mapped,
    block,
    copy: new PageCopy(process.pid, [block], mapped),
    countMappings: () => readFileSync("/proc/self/maps", "utf8").split(name).length - 2,
  };
}

function drawRuns(random: Random): PageRuns {
  const runs = new PageRuns();
  for (let page = random.below(9); page < USED - 40; page += 1 + random.below(9)) {
    const count = random.below(50) === 0 ? 40 : 1 + random.below(3);
    runs.add(FIRST_PAGE + USED_FROM + page, count);
    page += count;
  }
  return runs;
}

const listPages = (runs: PageRuns): number[] =>
  [...runs.table().starts].flatMap((start, run) => Array.from({ length: runs.count(run) }, (_, at) => start + at));
const offsetOf = (page: number): number => (page - FIRST_PAGE - USED_FROM) * PAGE_BYTES;

test.each([
  ["a sealed memfd is mapped", true, 1],
  ["a file that can be truncated is not mapped", false, 0],
])("%s, and every copy is exact", (_, isSealed, mappingsCount) => {
  const { used, copy, countMappings } = openGuest(isSealed);
  const [random, expected] = [new Random(1), Buffer.alloc(used.length)];
  for (let round = 0; round < 8; round += 1) {
    const written = drawRuns(random);
    const data = randomBytes(100 + written.pageCount * PAGE_BYTES);
    copy.write(written, data, 100);
    listPages(written).forEach((page, index) => {
      data.copy(expected, offsetOf(page), 100 + index * PAGE_BYTES, 100 + (index + 1) * PAGE_BYTES);
    });

    const pages = Uint32Array.from(listPages(drawRuns(random)));
    const masks = new Uint32Array(randomBytes(8 * pages.length).buffer).fill(0xffff_ffff, 0, 6);
    const blocks = randomBytes(3 + 64 * countSetBits(masks)).subarray(3);
    copy.writeBlocks(pages, masks, blocks);
    for (let bit = 0, from = 0; bit < 32 * masks.length; bit += 1) {
      if ((((masks[bit >>> 5] ?? 0) >>> (bit % 32)) & 1) === 1) {
        from += blocks.copy(expected, offsetOf(pages[bit >>> 6] ?? 0) + (bit % 64) * 64, from, from + 64);
      }
    }
    expect(used.equals(expected)).toBe(true);

    const read = drawRuns(random);
    const target = Buffer.alloc(read.pageCount * PAGE_BYTES);
    expect(copy.read(read, target)).toBe(target.length);
    const parts = listPages(read).map((page) => expected.subarray(offsetOf(page), offsetOf(page) + PAGE_BYTES));
    expect(target.equals(Buffer.concat(parts))).toBe(true);
  }
  expect(countMappings()).toBe(mappingsCount);
});

test("a page is admitted after one copy, only while the VM is busy, and the mapping ends when it is idle", () => {
  jest.useFakeTimers({ doNotFake: ["performance"] });
  const guest = openGuest(true);
  const read = (): boolean => isReadThroughMapping(guest, FIRST_PAGE);
  expect([read(), read()]).toEqual([false, false]);
  guest.mapped.use(5_000);
  expect([read(), read()]).toEqual([false, true]);
  jest.advanceTimersByTime(30_000);
  expect([read(), read()]).toEqual([false, false]);
});

test("no more than 512 MiB are mapped", () => {
  const guest = openGuest(true);
  guest.mapped.use(5_000);
  const pages = Uint32Array.from({ length: 8193 }, (_, window) => FIRST_PAGE + 16 * window);
  guest.copy.writeBlocks(pages, new Uint32Array(2 * pages.length).fill(1), Buffer.alloc(128 * pages.length));
  expect([...pages.slice(-2)].map((page) => isReadThroughMapping(guest, page))).toEqual([true, false]);
});

test("of two deltas for one page the later wins, although the first admits the page", () => {
  const { used, mapped, copy } = openGuest(true);
  mapped.use(5_000);
  const pages = new Uint32Array(2).fill(FIRST_PAGE + USED_FROM);
  copy.writeBlocks(pages, Uint32Array.of(1, 0, 1, 0), Buffer.alloc(128, 1).fill(2, 64));
  expect(used[0]).toBe(2);
});

/** The system call is given the address of a decoy, which has other content than the memfd. */
function isReadThroughMapping({ block, mapped }: ReturnType<typeof openGuest>, page: number): boolean {
  const [decoy, target, run] = [Buffer.alloc(PAGE_BYTES, 7), Buffer.alloc(PAGE_BYTES), new PageRuns(1)];
  run.add(page, 1);
  new PageCopy(process.pid, [{ ...block, firstPage: page, address: Number(addressOf(decoy)) }], mapped).read(
    run,
    target,
  );
  return !target.equals(decoy);
}
