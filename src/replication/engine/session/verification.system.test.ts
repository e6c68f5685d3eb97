/**
 * Tests of both ends of a verification with a guest that writes constantly: equal data is never reported as different,
 * and corruption on the standby is located to the page and repaired.
 */
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { Random } from "../../../lib/random.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import { FrameDecoder } from "../../core/frame-decoder.ts";
import { type Frame, type FrameParts, WIRE_BLOCK_BYTES, WIRE_GRANULE_BYTES } from "../../core/frames.ts";
import { StandbyDisk } from "../disks/standby-disk.ts";
import { VerificationResponder } from "./verification-responder.ts";
import { type Verified, Verification } from "./verification.ts";

const PAGES = 1024;
const DISK_BYTES = 24 * WIRE_GRANULE_BYTES + 512;

class FakeMemory {
  readonly pageCount = PAGES;
  readonly bytes = Buffer.alloc(PAGES * PAGE_BYTES);

  /** A page that a balloon has released. */
  isHole(page: number): boolean {
    return page === 900;
  }

  write(offset: number, data: Uint8Array): void {
    this.bytes.set(data, offset);
  }

  readBulk(runs: PageRuns, target: Uint8Array): number {
    let at = 0;
    for (let run = 0; run < runs.length; run += 1) {
      const from = runs.start(run) * PAGE_BYTES;
      const bytes = runs.count(run) * PAGE_BYTES;
      target.set(this.bytes.subarray(from, from + bytes), at);
      at += bytes;
    }
    return at;
  }
}

type DiskFrame = Extract<Frame, { tag: "diskWrite" }>;

/**
 * A guest that writes all the time, and its standby. With checkpoints pages travel as the blocks that changed, as they do for
 * real.
 */
class FakePair {
  readonly #random = new Random(7);
  readonly guest = new FakeMemory();
  readonly standby = new FakeMemory();
  readonly guestDisk = Buffer.alloc(DISK_BYTES);
  readonly #standbyDisk: StandbyDisk;
  readonly #hasCheckpoints: boolean;
  readonly #responder: VerificationResponder;
  readonly #sent = new Map<number, Buffer>();
  readonly #dirty = new Set<number>();
  readonly #whole = new Set<number>();
  #writes: DiskFrame[] = [];
  #ahead: (readonly [page: number, data: Uint8Array])[] = [];
  #epoch = 1;
  #verification: Verification | undefined;

  constructor(standbyDisk: StandbyDisk, hasCheckpoints: boolean) {
    this.#standbyDisk = standbyDisk;
    this.#hasCheckpoints = hasCheckpoints;
    this.#responder = new VerificationResponder({
      memory: this.standby,
      disks: [standbyDisk],
      send: (parts) => {
        const frame = decode(parts);
        setImmediate(() => {
          if (frame.tag === "verifyHashes") {
            this.#verification?.receive(frame);
          }
        });
      },
      onFailed: (error) => {
        throw error;
      },
    });
  }

  /** Runs until everything is compared. */
  async verify(mayRepairDisk = true): Promise<Verified> {
    const proof = mayRepairDisk ? "LegacyStandby" : undefined;
    const disks = {
      sizes: [{ id: "system", bytes: DISK_BYTES }],
      readRange: async (_disk: number, offset: number, target: Buffer): Promise<boolean> => {
        const half = Math.floor(target.length / 2);
        this.guestDisk.copy(target, 0, offset, offset + half);
        await nextTurn(); // The guest writes between the two.
        this.guestDisk.copy(target, half, offset + half, offset + target.length);
        return true;
      },
      writeDisk: (_disk: number, offset: number, data: Buffer): void => {
        this.#stream(offset, data);
      },
      wasDiscarded: () => false,
      listDiscarded: () => [],
      clearDiscarded: () => undefined,
    };
    const verification = new Verification({
      memory: this.#hasCheckpoints ? this.guest : undefined,
      disks,
      permits: [{ id: "system", proof, permit: () => proof }],
      mibPerSecond: () => undefined,
      sleep: () => sleep(1), // On a busy host the real pauses would be long.
      session: {
        send: (parts) => {
          const frame = decode(parts);
          if (frame.tag === "verifyWanted") {
            this.#responder.receive(frame, this.#epoch - 1);
          }
        },
        readSentEpoch: () => (this.#hasCheckpoints ? undefined : this.#epoch - 1),
        expedite: () => undefined,
        copyPages: (runs) => {
          listPages(runs).forEach((page) => this.#whole.add(page));
        },
      },
    });
    this.#verification = verification;
    const verified = verification.run();
    const run = { isOver: false };
    const end = (): void => {
      run.isOver = true;
    };
    verified.then(end, end);
    while (!run.isOver) {
      await this.runEpoch();
    }
    return verified;
  }

  /** Some work of the guest, and an epoch. */
  async runEpoch(): Promise<void> {
    this.#work();
    await sleep(1);
    this.#work();
    if (this.#hasCheckpoints) {
      await this.#checkpoint();
    }
    if (this.#epoch % 8 === 0) {
      await this.#standbyDisk.settle(); // A disk that is behind holds the guest back.
    }
  }

  /** Writes to the same few places always, and to others now and then. */
  #work(): void {
    const random = this.#random;
    for (const page of [0, 1, 300, random.below(PAGES / 2)]) {
      const at = page * PAGE_BYTES + 8 * random.below(4);
      this.guest.write(at, Buffer.from(Uint32Array.of(random.uint32(), random.uint32()).buffer));
      this.#dirty.add(page);
    }
    for (const offset of [5 * WIRE_GRANULE_BYTES, 9 * WIRE_GRANULE_BYTES, 512 * random.below(500)]) {
      const data = Buffer.alloc(512, random.uint32());
      data.copy(this.guestDisk, offset);
      if (this.#hasCheckpoints) {
        this.#stream(offset, data);
      } else {
        setImmediate(() => {
          this.#stream(offset, data); // It is on the guest's own disk first.
        });
      }
    }
  }

  #stream(offset: number, data: Buffer): void {
    this.#verification?.recordDiskWrite(0, offset, data.length, data);
    this.#writes.push({ tag: "diskWrite", epoch: this.#epoch, payloadBytes: 0, disk: 0, offset, data });
    if (!this.#hasCheckpoints) {
      this.#commit([], Buffer.alloc(0));
    }
  }

  /** Much of a large epoch is sent before the guest is paused, and is no longer dirty afterwards. */
  async #copyAhead(): Promise<void> {
    // Full pages, except the first one: that would repair the damage done below.
    const pages = [...this.#dirty].filter((page) => page > 0).sort((one, other) => one - other);
    const runs = new PageRuns();
    pages.forEach((page) => {
      this.#dirty.delete(page);
      runs.add(page, 1);
    });
    const data = Buffer.alloc(pages.length * PAGE_BYTES);
    this.guest.readBulk(runs, data);
    const [starts, counts] = [runs.starts.slice(0, runs.length), runs.counts.slice(0, runs.length)];
    this.#verification?.recordPages({ starts, counts }, data);
    this.#ahead = pages.map((page, index) => [page, data.subarray(index * PAGE_BYTES, (index + 1) * PAGE_BYTES)]);
    await nextTurn();
    this.#work();
  }

  async #checkpoint(): Promise<void> {
    const epoch = this.#epoch;
    if (epoch % 3 === 0) {
      await this.#copyAhead();
    }
    const pages = [...new Set([...this.#dirty, ...this.#whole])].sort((one, other) => one - other);
    const runs = new PageRuns();
    pages.forEach((page) => {
      runs.add(page, 1);
    });
    const data = Buffer.alloc(pages.length * PAGE_BYTES);
    this.guest.readBulk(runs, data);
    this.#dirty.clear();
    this.#verification?.onStopped(epoch);
    const writes = this.#writes;
    this.#writes = [];
    await nextTurn();
    this.#work(); // The guest resumes before the epoch is sent.
    const later = this.#writes;
    this.#verification?.onCaptured(epoch, runs, data);
    this.#writes = writes;
    this.#commit(pages, data);
    this.#writes = later;
  }

  #commit(pages: readonly number[], data: Buffer): void {
    const writes = this.#writes;
    this.#writes = [];
    this.#responder.beforePages(pages.length + this.#ahead.length);
    for (const [page, data] of this.#ahead.splice(0)) {
      this.#sent.delete(page);
      this.#applyPage(page, data);
    }
    pages.forEach((page, index) => {
      this.#applyPage(page, data.subarray(index * PAGE_BYTES, (index + 1) * PAGE_BYTES));
    });
    this.#responder.onPagesApplied(this.#epoch);
    this.#responder.beforeWrites(writes);
    for (const { offset, data } of writes) {
      this.#standbyDisk.write(offset, Buffer.from(data));
    }
    this.#responder.onWritesQueued(this.#epoch);
    this.#epoch += 1;
  }

  #applyPage(page: number, data: Uint8Array): void {
    const before = this.#whole.delete(page) ? undefined : this.#sent.get(page);
    for (let at = 0; at < PAGE_BYTES; at += WIRE_BLOCK_BYTES) {
      const block = data.subarray(at, at + WIRE_BLOCK_BYTES);
      if (before === undefined || Buffer.compare(block, before.subarray(at, at + WIRE_BLOCK_BYTES)) !== 0) {
        this.standby.write(page * PAGE_BYTES + at, block);
      }
    }
    this.#sent.set(page, Buffer.from(data));
  }
}

function decode(parts: FrameParts): Frame {
  const [frame] = new FrameDecoder().push(new Uint8Array(Buffer.concat(parts)));
  if (frame === undefined) {
    throw new Error("no whole frame");
  }
  return frame;
}

const listPages = (runs: PageRuns): readonly number[] =>
  Array.from({ length: runs.length }, (_, run) => run).flatMap((run) =>
    Array.from({ length: runs.count(run) }, (_, index) => runs.start(run) + index),
  );

let directory = "";
let path = "";
let standbyDisk: StandbyDisk;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-verification-"));
  path = join(directory, "standby.raw");
  writeFileSync(path, Buffer.alloc(DISK_BYTES));
  standbyDisk = await StandbyDisk.open({ id: "system", path });
});

afterEach(async () => {
  await standbyDisk.close();
  rmSync(directory, { recursive: true });
});

async function createFakePair(hasCheckpoints: boolean): Promise<FakePair> {
  const pair = new FakePair(standbyDisk, hasCheckpoints);
  for (let epoch = 0; epoch < 20; epoch += 1) {
    await pair.runEpoch();
  }
  return pair;
}

const differingOf = ({ areas }: Verified): readonly unknown[] =>
  areas.map(({ component, differingBytes, leftBytes, unknownBytes }) => [
    ...[component, differingBytes, leftBytes, unknownBytes],
  ]);

/** Corrupts the disk without the engine's knowledge. */
async function damageDisk(offset: number): Promise<void> {
  const byte = readFileSync(path)[offset] ?? 0;
  await standbyDisk.file.write(Buffer.of(byte ^ 1), 0, 1, offset);
}

describe("with checkpoints", () => {
  test("a busy guest and its standby are equal; a changed bit is found wherever it is, and repaired", async () => {
    const pair = await createFakePair(true);
    const equal = [
      ["memory", 0, 0, 0],
      ["disk/system", 0, 0, 0],
    ];
    expect(differingOf(await pair.verify())).toEqual(equal);
    // In a page that the guest always writes to, elsewhere; in one that it never touched; in one that it left alone.
    for (const offset of [PAGE_BYTES - 1, (PAGES - 1) * PAGE_BYTES, 700 * PAGE_BYTES + 5]) {
      pair.standby.write(offset, Buffer.of((pair.standby.bytes[offset] ?? 0) ^ 1));
    }
    pair.standby.write(900 * PAGE_BYTES, Buffer.of(1)); // The standby still has what was there.
    await standbyDisk.settle();
    await damageDisk(DISK_BYTES - 1);
    await damageDisk(5 * WIRE_GRANULE_BYTES + 40_000);
    const { comparedBytes, ...found } = await pair.verify();
    expect(comparedBytes).toBe(PAGES * PAGE_BYTES + DISK_BYTES);
    expect(differingOf({ comparedBytes, ...found })).toEqual([
      ["memory", 3 * PAGE_BYTES, 0, 0],
      ["disk/system", WIRE_GRANULE_BYTES + 512, 0, 0],
    ]);
    expect(differingOf(await pair.verify())).toEqual(equal);
  });
});

describe("in HighAvailability", () => {
  test("disks are compared while writes are in flight; a changed bit is found and repaired", async () => {
    const pair = await createFakePair(false);
    expect(differingOf(await pair.verify())).toEqual([["disk/system", 0, 0, 0]]);
    await standbyDisk.settle();
    await damageDisk(9 * WIRE_GRANULE_BYTES + 40_000);
    expect(differingOf(await pair.verify())).toEqual([["disk/system", WIRE_GRANULE_BYTES, 0, 0]]);
    expect(differingOf(await pair.verify())).toEqual([["disk/system", 0, 0, 0]]);
  });
});

test.each([true, false])(
  "without a permit, a changed bit is disputed and stays (checkpoints: %s)",
  async (hasCheckpoints) => {
    const pair = await createFakePair(hasCheckpoints);
    expect(await pair.verify(false)).toMatchObject({ disputed: [] });
    await standbyDisk.settle();
    await damageDisk(DISK_BYTES - 1);
    const found = { disputed: [{ disk: "system", offset: DISK_BYTES - 512, bytes: 512 }], proofs: {} };
    expect([await pair.verify(false), await pair.verify(false)]).toMatchObject([found, found]);
    expect((await pair.verify()).proofs).toEqual({ system: "LegacyStandby" });
  },
);
