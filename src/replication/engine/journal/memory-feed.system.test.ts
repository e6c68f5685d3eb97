/** Each image of a guest's memory is what it was at the end of one epoch, though later epochs change it while it is read. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { present } from "../../../lib/assert.ts";
import { Random } from "../../../lib/random.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import { runStepsSync } from "../../../platform/memory/cooperative-yield.ts";
import type { SourceMemory } from "../../core/journal/source-port.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { MemoryFeed } from "./memory-feed.ts";
import { WRITE_LOG_LIMITS, WriteLog } from "./write-log.ts";

const PAGES = 200;
let directory: string;
let log: WriteLog;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-memory-"));
  // Now and then more pages are changed than the log holds.
  log = new WriteLog(join(directory, "logs"), silentLog, { ...WRITE_LOG_LIMITS, bytesMax: 2 * 50 * PAGE_BYTES });
});

afterEach(async () => {
  await log.close();
  rmSync(directory, { recursive: true });
});

/** A standby whose guest changes its pages, and a vault that gets them. */
class FakeMemory {
  readonly pages = Buffer.alloc(PAGES * PAGE_BYTES);
  readonly feed: MemoryFeed;
  epoch = 0;
  /** The epoch that changed it last. */
  readonly changedIn = Array.from({ length: PAGES }, () => 0);
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
    const read = (runs: PageRuns, target: Uint8Array): number => {
      let at = 0;
      for (let run = 0; run < runs.length; run += 1) {
        const from = runs.start(run) * PAGE_BYTES;
        target.set(this.pages.subarray(from, from + runs.count(run) * PAGE_BYTES), at);
        at += runs.count(run) * PAGE_BYTES;
      }
      return at;
    };
    const qemu = { pid: 1, startTime: "1", qemuVersion: "7.2.0", machineType: "pc", drives: [] };
    this.feed = new MemoryFeed({ ...qemu, memory: { blocks: [], pageCount: PAGES, read } });
    this.feed.isEnabled = true;
  }

  /** `between`: once the epoch is committed, and before its pages are written. */
  runEpoch(between: () => void = () => undefined): void {
    this.epoch += 1;
    this.feed.setDeviceState({ epoch: this.epoch, state: Buffer.from(`epoch ${this.epoch}`), takenAtMs: 0 });
    between();
    const runs = new PageRuns();
    for (let page = this.#random.uint32() % 40; page < PAGES; page += 2 + (this.#random.uint32() % 60)) {
      runs.add(page, 1);
    }
    runStepsSync(this.feed.beforeWrite(runs));
    for (let run = 0; run < runs.length; run += 1) {
      this.pages.writeUInt32LE(this.#random.uint32(), runs.start(run) * PAGE_BYTES);
      this.changedIn[runs.start(run)] = this.epoch;
    }
    this.feed.onEpochApplied(this.epoch);
  }
}

function* listMarked({ marks }: SourceMemory): Generator<number> {
  const bits = readFileSync(marks.path);
  for (let page = 0; page < PAGES; page += 1) {
    if ((((bits[page >> 3] ?? 0) >> (page & 7)) & 1) === 1) {
      yield page;
    }
  }
}

/** As source-port.ts says. */
function applyLog(image: Buffer, path: string): void {
  const bytes = path === "" ? Buffer.alloc(0) : readFileSync(path);
  for (let at = 0; at < bytes.length;) {
    const runCount = bytes.readUInt32LE(at);
    let data = at + 4 + 8 * runCount;
    for (let run = 0; run < runCount; run += 1) {
      const [first, count] = [bytes.readUInt32LE(at + 4 + 8 * run), bytes.readUInt32LE(at + 8 + 8 * run)];
      bytes.copy(image, first * PAGE_BYTES, data, data + count * PAGE_BYTES);
      data += count * PAGE_BYTES;
    }
    at = data;
  }
}

test("whatever fails, a stored image is from one epoch, and only changed pages are read for it", async () => {
  const random = new Random(11);
  const guest = new FakeMemory(random);
  guest.runEpoch();
  let stored: string | null = null;
  let storedEpoch = 0;
  let storedImage = Buffer.alloc(PAGES * PAGE_BYTES);
  let image = Buffer.from(storedImage);
  const seen = { known: 0, kept: 0, full: 0, lost: 0 };
  for (let round = 0; round < 150; round += 1) {
    const order = { since: stored, log, directory };
    let begun: Promise<SourceMemory | undefined> = Promise.resolve(undefined);
    if (random.uint32() % 2 === 0) {
      begun = guest.feed.begin({ ...order, epoch: guest.epoch });
    } else {
      guest.runEpoch(() => {
        begun = guest.feed.begin({ ...order, epoch: guest.epoch });
      });
    }
    const [epoch, expected] = [guest.epoch, Buffer.from(guest.pages)];
    const memory = present(await begun, "memory of that epoch");
    expect(readFileSync(memory.deviceState.path, "latin1")).toBe(`epoch ${epoch}`);
    const epochEvery = 1 + (random.uint32() % 40);
    let readCount = 0;
    const marked = [...listMarked(memory)];
    expect(!memory.isKnown || marked.every((page) => (guest.changedIn[page] ?? 0) > storedEpoch)).toBe(true);
    for (const page of marked) {
      guest.pages.copy(image, page * PAGE_BYTES, page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
      readCount += 1;
      for (let epochs = readCount % epochEvery === 0 ? random.uint32() % 8 : 0; epochs > 0; epochs -= 1) {
        guest.runEpoch();
      }
    }
    seen.known += Number(memory.isKnown);
    if (random.uint32() % 5 === 0) {
      seen.lost += 1; // The vault forgets what belongs to no point.
      image = Buffer.from(storedImage);
      guest.feed.commit(null);
      continue;
    }
    const saved = await guest.feed.endReading();
    guest.runEpoch();
    if (saved === null) {
      seen.full += 1;
      continue;
    }
    applyLog(image, saved.path);
    expect(image.equals(expected)).toBe(true);
    seen.kept += 1;
    stored = `point ${round}`;
    storedEpoch = epoch;
    storedImage = Buffer.from(image);
    guest.feed.commit(stored);
  }
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(5);
});

test("there is no memory image for an epoch without device state, or while memory points are disabled", async () => {
  const guest = new FakeMemory(new Random(3));
  const order = { since: null, log, directory };
  expect(await guest.feed.begin({ ...order, epoch: 0 })).toBeUndefined();
  guest.runEpoch();
  expect(await guest.feed.begin({ ...order, epoch: 2 })).toBeUndefined();
  guest.feed.isEnabled = false;
  expect(await guest.feed.begin({ ...order, epoch: 1 })).toBeUndefined();
});
