import { expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../../test/fixtures/messages.ts";
import type { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import type { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import {
  encodeDiskHashes,
  encodeDiskHashesEnd,
  type Frame,
  type FrameParts,
  PAGES_PER_FRAME_MAX,
  WIRE_BLOCK_BYTES,
} from "../../core/frames.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { hashGranule } from "../../../../test/fixtures/replication/granule-hash.ts";
import { Reception } from "./reception.ts";
import { StandbyDisk } from "../disks/standby-disk.ts";

const hexOf = (parts: FrameParts): string => Buffer.concat(parts).toString("hex");

test("pending writes of an earlier session are included in the next one's hashes, which obey the resync rate limit", async () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-reception-"));
  const path = join(directory, "disk.raw");
  const granules = 64;
  writeFileSync(path, Buffer.alloc(granules * GRANULE_BYTES, 1));
  const disk = await StandbyDisk.open({ id: "disk", path });
  try {
    const sent: string[] = [];
    const startedAtMs = performance.now();
    const reported = new Promise<void>((resolve, reject) => {
      const connection = {
        send: (parts: FrameParts): void => {
          sent.push(hexOf(parts));
          if (sent.length === 2) {
            resolve();
          }
        },
        drained: () => Promise.resolve(),
      } as unknown as FrameConnection<Frame>;
      const events = { onEpochReceived: () => undefined, onFailed: reject, onBackpressure: () => undefined };
      const parts = {
        session: "2",
        memory: { settle: () => undefined } as unknown as GuestMemory,
        disks: [disk],
        connection,
        isWithoutMemory: false,
        resyncMiBPerSecond: () => 10,
      };
      const reception = new Reception({ ...parts, events });
      // The first granule is the last to be written, and they are not contiguous.
      for (let granule = granules - 1; granule >= 0; granule -= 1) {
        disk.write(granule * GRANULE_BYTES, Buffer.alloc(GRANULE_BYTES, 2));
      }
      reception.receive({ tag: "diskHashesWanted", disk: 0, granuleBytes: GRANULE_BYTES });
    });
    await reported;
    expect(performance.now() - startedAtMs).toBeGreaterThan(200); // 4 MiB, as fast as a copy may be.
    const hash = hashGranule(Buffer.alloc(GRANULE_BYTES, 2));
    const all = Buffer.concat(Array.from({ length: granules }, () => hash));
    expect(sent).toEqual([hexOf(encodeDiskHashes(0, 0, all)), hexOf(encodeDiskHashesEnd(0))]);
  } finally {
    await disk.close();
    rmSync(directory, { recursive: true });
  }
});

test("a discarded epoch can be resent, with its device state as a delta against the committed one", () => {
  const events = {
    onEpochReceived: () => undefined,
    onFailed: (why: string): void => {
      throw new Error(why);
    },
    onBackpressure: () => undefined,
  };
  const reception = new Reception({
    session: "2",
    memory: { settle: () => undefined } as unknown as GuestMemory,
    disks: [],
    isWithoutMemory: false,
    events,
    resyncMiBPerSecond: () => undefined,
    connection: {} as unknown as FrameConnection<Frame>,
  });
  const rawBytes = 4 * WIRE_BLOCK_BYTES;
  const totals = { pageCount: 0, diskRecords: 0, bytes: rawBytes, deviceStateBytes: rawBytes };
  const whole = new Uint8Array(rawBytes).fill(1);
  reception.receive({ tag: "deviceState", epoch: 1, rawBytes, data: whole, compressed: false, payloadBytes: rawBytes });
  reception.receive({ tag: "epochEnd", epoch: 1, ...totals });
  reception.commit(1);
  const change = (epoch: number, block: number): void => {
    const data = new Uint8Array(WIRE_BLOCK_BYTES).fill(epoch);
    const masks = Uint32Array.of(1 << block);
    reception.receive({ tag: "stateDelta", epoch, rawBytes, masks, data, payloadBytes: WIRE_BLOCK_BYTES });
  };
  change(2, 0);
  change(3, 1);
  reception.discardStaged();
  change(2, 0);
  reception.receive({ tag: "epochEnd", epoch: 2, ...totals, bytes: WIRE_BLOCK_BYTES });
  reception.commit(2);
  const state = reception.deviceState;
  expect([0, 1, 2, 3].map((block) => state?.at(block * WIRE_BLOCK_BYTES))).toEqual([2, 1, 1, 1]);
});

type Written = { readonly pages: number[]; fail: boolean };

/** A standby whose memory records in which order its pages are written. */
function receiveInto(
  written: Written,
  isWithoutMemory = false,
): { readonly reception: Reception; readonly reported: string[] } {
  const reported: string[] = [];
  const write = (runs: PageRuns): void => {
    if (written.fail) {
      throw new Error("the guest is gone");
    }
    for (let run = 0; run < runs.length; run += 1) {
      written.pages.push(...Array.from({ length: runs.count(run) }, (_, page) => runs.start(run) + page));
    }
  };
  const memory = {
    write,
    writeBulk: (runs: PageRuns) => {
      write(runs);
      return Promise.resolve();
    },
    settle: () => undefined,
    *applyZeros(runs: PageRuns) {
      yield;
      yield;
      write(runs);
    },
  };
  const reception = new Reception({
    session: "2",
    memory: memory as unknown as GuestMemory,
    disks: [],
    isWithoutMemory,
    resyncMiBPerSecond: () => undefined,
    connection: {} as unknown as FrameConnection<Frame>,
    events: {
      onEpochReceived: (epoch) => void reported.push(`held ${epoch}`),
      onFailed: (why) => void reported.push(why),
      onBackpressure: (paused) => void reported.push(paused ? "pause" : "resume"),
    },
  });
  return { reception, reported };
}

/** As many pages as a frame holds, from page `start` on. */
function pagesFrame(epoch: number, start: number, count = PAGES_PER_FRAME_MAX): Frame {
  const data = new Uint8Array(count * PAGE_BYTES);
  const runs = { starts: Uint32Array.of(start), counts: Uint32Array.of(count) };
  return { tag: "pages", epoch, payloadBytes: data.length, ...runs, data, compressed: false, rawBytes: data.length };
}

const zeroFrame = (start: number): Frame => ({
  tag: "zeroPages",
  epoch: 0,
  payloadBytes: 12,
  starts: Uint32Array.of(start),
  counts: Uint32Array.of(1),
});

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

function endEpoch(reception: Reception, epoch: number, pages: readonly Frame[]): void {
  const rawBytes = 64;
  pages.forEach((frame) => {
    reception.receive(frame);
  });
  const data = new Uint8Array(rawBytes);
  reception.receive({ tag: "deviceState", epoch, rawBytes, data, compressed: false, payloadBytes: rawBytes });
  const pageCount = pages.length * PAGES_PER_FRAME_MAX;
  const bytes = pageCount * PAGE_BYTES + rawBytes;
  reception.receive({ tag: "epochEnd", epoch, pageCount, diskRecords: 0, bytes, deviceStateBytes: rawBytes });
}

test("what is copied is written in its order, and the first epoch waits for it", async () => {
  const written: Written = { pages: [], fail: false };
  const { reception, reported } = receiveInto(written);
  reception.receive(pagesFrame(0, 1, 1));
  reception.receive(zeroFrame(2)); // Takes three turns.
  reception.receive(pagesFrame(0, 3, 5000));
  expect(written.pages).toEqual([1]);
  expect(reported).toEqual(["pause"]); // 20 MiB wait.
  endEpoch(reception, 1, []);
  await turn();
  expect(reported).toEqual(["pause"]);
  while (reported.length < 3) {
    await turn();
  }
  expect(written.pages.slice(0, 3)).toEqual([1, 2, 3]);
  expect(written.pages).toHaveLength(5002);
  expect(reported).toEqual(["pause", "resume", "held 1"]);
});

test("a large epoch is written in several turns, and at once for whoever needs the memory", async () => {
  const written: Written = { pages: [], fail: false };
  const { reception, reported } = receiveInto(written);
  endEpoch(reception, 1, [pagesFrame(1, 0), pagesFrame(1, PAGES_PER_FRAME_MAX)]);
  await turn();
  expect(reported).toEqual(["held 1"]);
  reception.commit(1);
  const first = written.pages.length;
  expect(first).toBeGreaterThan(0);
  expect(first).toBeLessThanOrEqual(4096);
  await turn();
  expect(written.pages.length).toBeLessThanOrEqual(3 * 4096);
  reception.discardStaged(); // As before every takeover.
  expect(written.pages).toEqual(Array.from({ length: 2 * PAGES_PER_FRAME_MAX }, (_, page) => page));
});

test("an epoch that cannot be written completely is reported, and nothing comes after it", async () => {
  const written: Written = { pages: [], fail: false };
  const { reception, reported } = receiveInto(written);
  endEpoch(reception, 1, [pagesFrame(1, 0)]);
  await turn();
  reception.commit(1);
  written.fail = true;
  reception.discardStaged();
  expect([reported, reception.isTorn]).toEqual([["held 1", "the guest is gone"], true]);
});

/** A standby of HighAvailability that holds its first epoch, which has no memory. */
async function holdDisks(written: Written): Promise<ReturnType<typeof receiveInto>> {
  const { reception, reported } = receiveInto(written, true);
  reception.receive({ tag: "epochEnd", epoch: 1, pageCount: 0, diskRecords: 0, bytes: 0, deviceStateBytes: 0 });
  await turn();
  reception.commit(1);
  return { reception, reported };
}

test("checkpoints that follow each other while the copy of the memory is still being written are all held", async () => {
  const { reception, reported } = await holdDisks({ pages: [], fail: false });
  reception.receive(zeroFrame(2));
  endEpoch(reception, 2, []);
  endEpoch(reception, 3, []);
  for (let turns = 0; turns < 5; turns += 1) {
    await turn();
  }
  expect(reported).toEqual(["held 1", "held 2", "held 3"]);
});

test("nothing of a copy of the memory is left to be written into a guest that boots, and its epoch is not held", async () => {
  const written: Written = { pages: [], fail: false };
  const { reception, reported } = await holdDisks(written);
  reception.receive(zeroFrame(2));
  endEpoch(reception, 2, []);
  reception.discardStaged();
  expect(written.pages).toEqual([2]);
  await turn();
  expect(reported).toEqual(["held 1"]);
});

test("an epoch without an end is refused before it takes all of the node's memory", () => {
  const { reception, reported } = receiveInto({ pages: [], fail: false });
  const frame = pagesFrame(1, 0);
  for (let sent = 0; sent <= 16; sent += 1) {
    reception.receive(frame); // 64 MiB each, the same ones here.
  }
  expect(reported).toEqual([textWith("1024 MiB")]);
});
