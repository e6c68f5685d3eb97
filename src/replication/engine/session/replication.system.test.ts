import { describe, expect, test } from "@jest/globals";
import { type PageRuns, PageSet } from "../../../platform/memory/page-runs.ts";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { createFlushBatch } from "../../core/disk-records.ts";
import { FrameDecoder } from "../../core/frame-decoder.ts";
import type { FrameParts } from "../../core/frames.ts";
import { CheckpointMeter } from "./checkpoint-stats.ts";
import { Replication } from "./replication.ts";

const PAGES = 100_000;
const nothing = (): undefined => undefined;
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** A session whose first checkpoint has begun. The guest has written `writtenCount` pages, and stops when `stopped` is resolved. */
function beginCheckpoint(writtenCount = 10, outputSinceMs?: number) {
  const stopped = Promise.withResolvers<undefined>();
  const devicesVerified = Promise.withResolvers<boolean>();
  const seen = { scansCount: 0, epochs: [] as number[] };
  const capture = async (whileStopped: () => void): Promise<object> => {
    await stopped.promise;
    whileStopped();
    return { stateBytes: 1024, phases: { stopMs: 0, saveMs: 0, pauseMs: 0, answerMs: 0 } };
  };
  const scan = (runs: PageRuns): void => {
    seen.scansCount += 1;
    runs.add(0, writtenCount);
  };
  const read = (runs: PageRuns): void => {
    if (writtenCount > 10) {
      throw new Error(`no memory to read ${runs.pageCount} pages into`);
    }
  };
  const captured = Promise.withResolvers<undefined>();
  const broken = Promise.withResolvers<string>();
  const events = {
    verifyDevices: () => devicesVerified.promise,
    onCaptured: () => {
      captured.resolve(undefined);
    },
    onBroken: () => {
      broken.resolve("the session");
    },
    onFailed: () => {
      broken.resolve("the guest");
    },
  };
  const gate = {
    mode: "held",
    onOutput: nothing,
    position: () => 0,
    countNewPackets: () => 0,
    outputSinceMs,
    releaseThrough: nothing,
  };
  const stats = new CheckpointMeter(undefined);
  const missingPages = new PageSet(PAGES);
  const replication = new Replication({
    session: "1",
    guest: {
      checkpointer: { capture, collect: nothing, endEncoding: nothing },
      shim: { gate, setQuiet: nothing },
      isBusy: () => false,
      memory: { pageCount: PAGES, scan, read },
    },
    disks: { setEpoch: (epoch: number) => seen.epochs.push(epoch), acknowledge: nothing, endSession: nothing },
    connection: { backlogBytes: 0, send: nothing, cork: nothing },
    contract: { minIntervalMs: 5, maxIntervalMs: 1_000, maxAddedLatencyMs: 50 },
    missingPages,
    stats,
    events,
    log: silentLog,
  } as unknown as ConstructorParameters<typeof Replication>[0]);
  replication.startEpochs(1);
  return { replication, stopped, devicesVerified, seen, missingPages, broken, captured, stats, gate };
}

test("a guest that stops after its session has ended is not scanned, and no epoch begins", async () => {
  const { replication, stopped, devicesVerified, seen } = beginCheckpoint();
  replication.end(0);
  stopped.resolve(undefined);
  devicesVerified.resolve(true);
  await turn();
  expect(seen).toEqual({ scansCount: 0, epochs: [1] });
});

test("the next session begins only when the pages of a checkpoint that was under way are marked as missing", async () => {
  const { replication, stopped, devicesVerified, missingPages } = beginCheckpoint();
  stopped.resolve(undefined);
  await turn();
  replication.end(0);
  const missingCount = replication.settle().then(() => missingPages.size());
  await turn();
  devicesVerified.resolve(true);
  expect(await missingCount).toBe(10);
});

test("a copy ahead that fails ends the session, and what it left is not copied in one pause", async () => {
  const { replication, stopped, broken, seen } = beginCheckpoint(PAGES / 2);
  stopped.resolve(undefined);
  expect([await broken.promise, seen.scansCount]).toEqual(["the session", 1]);
  replication.end(0);
});

test("[added-latency] added latency is counted from when the shim held the packet, which may be long before the engine saw it", async () => {
  const { replication, stopped, devicesVerified, captured, broken, stats } = beginCheckpoint(
    10,
    monotonicMs() - 60_000,
  );
  stopped.resolve(undefined);
  devicesVerified.resolve(true);
  await Promise.race([captured.promise, broken.promise]);
  replication.release(1);
  replication.end(1);
  expect(stats.totals().hold?.count).toBe(1);
  expect(stats.totals().hold?.ms).toBeGreaterThan(60_000);
});

test("a packet counts as waiting before its checkpoint, and until that is acknowledged", async () => {
  const { replication, stopped, devicesVerified, captured, gate } = beginCheckpoint(10, 7);
  expect(replication.outputWaitsSinceMs).toBe(7);
  stopped.resolve(undefined);
  await turn();
  gate.outputSinceMs = undefined;
  devicesVerified.resolve(true);
  await captured.promise;
  expect(replication.outputWaitsSinceMs).toBe(7);
  replication.release(1);
  expect(replication.outputWaitsSinceMs).toBeUndefined();
  replication.end(1);
});

describe.each(["startWrites", "startEpochs"] as const)("the flushes of a session after %s", (start) => {
  /** Returns the flushes that the standby receives if the VM flushes the second of its two disks. */
  function flushSecondDisk(durableCommits: boolean, hasTap: boolean): unknown[] {
    const sent: FrameParts[] = [];
    const gate = { mode: "held", onOutput: nothing, position: () => 0, countNewPackets: () => 0 };
    const replication = new Replication({
      session: "1",
      guest: {
        hasTap,
        checkpointer: { capture: () => new Promise(nothing), collect: nothing, endEncoding: nothing },
        shim: { gate, setQuiet: nothing },
        isBusy: () => false,
        memory: { pageCount: PAGES, scan: nothing },
      },
      disks: { seesFlushes: true, sizes: [4096, 4096], setEpoch: nothing, acknowledge: nothing, endSession: nothing },
      connection: {
        backlogBytes: 0,
        send: (parts: FrameParts) => sent.push(parts),
        cork: nothing,
      },
      contract: { minIntervalMs: 5, maxIntervalMs: 1_000, maxAddedLatencyMs: 50, durableCommits },
      missingPages: new PageSet(PAGES),
      stats: new CheckpointMeter(undefined),
      events: { onCaptured: nothing },
      log: silentLog,
    } as unknown as ConstructorParameters<typeof Replication>[0]);
    replication[start](1);
    replication.sendDiskBatch(createFlushBatch([1]));
    const frames = new FrameDecoder().push(Buffer.concat(sent.flat()));
    replication.end(0);
    return frames.flatMap((frame) => (frame.tag === "diskBatch" ? frame.records : []));
  }

  test("[flushes-awaited] delay the standby's acknowledgement with durable commits, and begin with one of every disk", () => {
    expect(flushSecondDisk(true, true)).toMatchObject([0, 1, 1].map((disk) => ({ disk, isAwaited: true })));
  });

  test("[flushes-only-ordered] are only repeated without durable commits", () => {
    expect(flushSecondDisk(false, true)).toMatchObject([{ disk: 1, isAwaited: false }]);
  });

  test("[flushes-without-nic] are only repeated for a VM without a NIC", () => {
    expect(flushSecondDisk(true, false)).toMatchObject([{ disk: 1, isAwaited: false }]);
  });
});
