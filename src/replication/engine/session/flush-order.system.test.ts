/** A standby's reception on two images whose syncs end only when the test says so. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../../test/fixtures/replication/agent-host.ts";
import { encodeDiskRecords } from "../../../../test/fixtures/replication/wire-frames.ts";
import { present } from "../../../lib/assert.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import type { DiskRecord } from "../../core/disk-records.ts";
import { FrameDecoder } from "../../core/frame-decoder.ts";
import { encodeDiskBatch, encodeEpochEnd, payloadBytesOf } from "../../core/frames.ts";
import { StandbyDisk } from "../disks/standby-disk.ts";
import { Reception } from "./reception.ts";

let directory: string;
let disks: StandbyDisk[];
let reception: Reception;
/** The syncs in flight, by disk. */
let syncs: (PromiseWithResolvers<void> | undefined)[];
let isHolding: boolean;
let acknowledged: number[];
let events: string[];
let epoch: number;

const pathOf = (disk: number): string => join(directory, `${disk}.raw`);
const readImages = (): string[] => disks.map((_, disk) => readFileSync(pathOf(disk), "latin1").slice(0, 3));
const write = (disk: number, offset: number, text: string): DiskRecord => ({
  tag: "diskWrite",
  disk,
  offset,
  data: Buffer.from(text),
});
const flush = (disk: number, isAwaited = true): DiskRecord => ({
  tag: "diskFlush",
  disk,
  isAwaited,
  socketRequests: 0,
});

function sendEpoch(...records: DiskRecord[]): void {
  epoch += 1;
  const batch = encodeDiskBatch(epoch, encodeDiskRecords(records));
  const totals = { pageCount: 0, diskRecords: records.length, bytes: payloadBytesOf(batch), deviceStateBytes: 0 };
  const decoder = new FrameDecoder(payloadMemory.allocate);
  const bytes = Buffer.concat([...batch, ...encodeEpochEnd(epoch, totals)]);
  // In two chunks, so that the batch gets a pooled buffer.
  [bytes.subarray(0, 20), bytes.subarray(20)]
    .flatMap((chunk) => decoder.push(new Uint8Array(chunk)))
    .forEach((frame) => reception.receive(frame));
}

/** Waits for a disk's sync to begin, and for whatever would overtake it. */
async function awaitSync(disk: number): Promise<PromiseWithResolvers<void>> {
  await until("a sync", () => syncs[disk] !== undefined || undefined);
  await sleep(30);
  const sync = present(syncs[disk], "a sync");
  syncs[disk] = undefined;
  return sync;
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-flushes-"));
  [syncs, isHolding, acknowledged, events, epoch] = [[], true, [], [], 0];
  disks = await Promise.all(
    [0, 1].map(async (index) => {
      writeFileSync(pathOf(index), ".".repeat(32 * 1024));
      const disk = await StandbyDisk.open({ id: `disk${index}`, path: pathOf(index) });
      const { writeDurably } = disk;
      disk.writeDurably = async (writes) => {
        await writeDurably(writes);
        await (isHolding ? (syncs[index] = Promise.withResolvers()).promise : undefined);
      };
      return disk;
    }),
  );
  reception = new Reception({
    disks,
    memory: { settle: () => undefined },
    isWithoutMemory: true,
    events: {
      onEpochReceived: (received: number) => {
        reception.afterFlushes(received, () => acknowledged.push(received));
        reception.commit(received);
      },
      onFailed: () => events.push("failed"),
      onBackpressure: (isPaused: boolean) => events.push(isPaused ? "paused" : "resumed"),
      onDisksSlow: () => events.push("slow"),
    },
  } as unknown as ConstructorParameters<typeof Reception>[0]);
  sendEpoch(write(0, 0, "."));
  await until("the first epoch", () => acknowledged.length === 1 || undefined);
  acknowledged = [];
});

afterEach(async () => {
  jest.restoreAllMocks();
  isHolding = false;
  syncs.forEach((sync) => sync?.resolve());
  reception.end();
  await Promise.all(disks.map((disk) => disk.close()));
  rmSync(directory, { recursive: true });
});

test("no write reaches any disk before an earlier flush has ended", async () => {
  sendEpoch(write(0, 0, "a"), flush(0, false), write(1, 0, "b"), write(0, 1, "c"), flush(1, false), write(0, 2, "d"));
  const first = await awaitSync(0);
  expect([readImages(), acknowledged, reception.hasDurableCommits]).toEqual([["a..", "..."], [2], false]);
  first.resolve();
  const second = await awaitSync(1);
  expect(readImages()).toEqual(["ac.", "b.."]);
  second.resolve();
  await until("the last write", () => readImages()[0] === "acd" || undefined);
});

test("an epoch and all later ones are acknowledged only when its awaited flushes are durable", async () => {
  sendEpoch(write(0, 0, "a"));
  sendEpoch(write(1, 0, "b"), flush(0), flush(1));
  sendEpoch(write(0, 1, "c"));
  reception.afterFlushes(epoch, () => events.push("resumption"));
  (await awaitSync(1)).resolve();
  const last = await awaitSync(0);
  expect([acknowledged, events.includes("resumption"), reception.hasDurableCommits]).toEqual([[2], false, true]);
  last.resolve();
  await until("the acknowledgements", () => acknowledged.length === 3 || undefined);
  expect([acknowledged, events.includes("resumption")]).toEqual([[2, 3, 4], true]);
});

test("a failed flush is never acknowledged, stops the other disk without failing it, and is repeated in order", async () => {
  sendEpoch(write(1, 0, "a"), flush(1), write(0, 0, "b"));
  (await awaitSync(1)).reject(Object.assign(new Error("EIO"), { code: "EIO" }));
  await expect(disks[0]?.settle()).rejects.toThrow("disk1");
  expect([readImages(), acknowledged, disks[0]?.failure]).toEqual([["...", "a.."], [], undefined]);
  writeFileSync(pathOf(1), "..."); // The kernel has dropped the page.
  const retried = Promise.all(disks.map((disk) => disk.retry()));
  const sync = await awaitSync(1);
  expect(readImages()).toEqual(["...", "a.."]);
  sync.resolve();
  await retried;
  expect(readImages()).toEqual(["b..", "a.."]);
});

test("the primary hears of a slow disk until that counts as hanging", async () => {
  sendEpoch(write(0, 0, "a"), flush(0));
  await until("two notices", () => events.length === 2 || undefined);
  expect([events, disks[0]?.isHanging(monotonicMs()), disks[0]?.isHanging(monotonicMs() + 5_000)]).toEqual([
    ["slow", "slow"],
    false,
    true,
  ]);
  jest.spyOn(present(disks[0], "a disk"), "isHanging").mockReturnValue(true);
  await sleep(600);
  expect(events).toHaveLength(2);
});

test("small commits on a slow disk pause the link, although their bytes are few", async () => {
  sendEpoch(write(0, 0, "a"), flush(0, false));
  (await awaitSync(0)).resolve();
  await disks[0]?.settle();
  for (let commit = 0; commit < 100; commit += 1) {
    sendEpoch(write(0, 0, "b"), flush(0, false));
  }
  expect(events).toContain("paused");
  isHolding = false;
  await until("the end of the backlog", () => events.at(-1) === "resumed" || undefined);
});

test("a batch's buffer is not reused while one of its writes may have to be repeated", async () => {
  const [size, text] = [64 * 1024, "x".repeat(32 * 1024 - 32)];
  sendEpoch(write(0, 0, text), flush(0), write(1, 0, text), flush(1));
  (await awaitSync(0)).resolve();
  const sync = await awaitSync(1);
  payloadMemory.allocate(size).fill("y");
  sync.reject(new Error("EIO"));
  await until("the failure", () => events.includes("failed") || undefined);
  isHolding = false;
  await disks[1]?.retry();
  expect(readImages()).toEqual(["xxx", "xxx"]);
});
