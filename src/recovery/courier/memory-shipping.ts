/**
 * Copies a guest's memory from the standby QEMU to the vault while epochs keep changing it. The engine logs the
 * previous content of each changed page, and that log is sent last.
 */
import { open, readFile } from "node:fs/promises";
import { assert } from "../../lib/assert.ts";
import { GuestMemory } from "../../platform/memory/guest-memory.ts";
import { readStartTime } from "../../platform/memory/guest-process.ts";
import { PageRuns } from "../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../platform/memory/ram-blocks.ts";
import {
  describeHostCpu,
  DEVICES_DISK_INDEX,
  encodeDevices,
  MEMORY_DISK_INDEX,
  type SavedMachine,
} from "../core/wire/saved-memory.ts";
import type { SourceFile, SourceMemory } from "../../replication/core/journal/source-port.ts";
import { CourierFailure } from "./courier-failure.ts";
import { shipRuns, roundUpToSectors } from "./disk-shipping.ts";
import { describeMachine } from "./machine-description.ts";
import { MARK_GRANULE_BYTES, type MarkedRun, readMarks, splitRun } from "./marked-runs.ts";
import type { PointStream } from "./point-stream.ts";

export type MemoryShipping = {
  readonly memory: SourceMemory;
  readonly stream: PointStream;
  /** Asks for the vault's hashes of the memory, granule by granule as for a disk. */
  readonly requestHashes: (run: MarkedRun) => Promise<Uint8Array>;
  /** To be called when every marked page is read. */
  readonly endReading: () => Promise<SourceFile | null>;
};

const READ_BYTES = 1024 * 1024;

/** Returns false if the pages were sent but are inconsistent, because the log ran out of space. */
export async function shipMemory({ memory, stream, requestHashes, endReading }: MemoryShipping): Promise<boolean> {
  const { pid, startTime, ramBlocks, marks, isKnown } = memory;
  const machine = await readMachine(memory);
  const blocks = ramBlocks.map(({ address, ...block }) => ({ ...block, address: BigInt(address) }));
  const guest = GuestMemory.open({ pid, blocks, method: "comparison" });
  try {
    if (isKnown) {
      await shipPages(guest, readMarks(marks, 0), stream);
    } else {
      const all = { first: 0, count: Math.ceil((guest.pageCount * PAGE_BYTES) / MARK_GRANULE_BYTES) };
      const shipping = { disk: MEMORY_DISK_INDEX, runs: [all], stream, requestHashes, onDone: () => undefined };
      await shipRuns(shipping, (run) => readGranules(guest, run));
    }
  } finally {
    guest.close();
  }
  // Another process may have been given QEMU's pid, and the last pages may have been read from that process.
  if (readStartTime(pid) !== startTime) {
    throw new CourierFailure({ code: "SourceGone" }, "the standby QEMU has exited");
  }
  const saved = await endReading();
  if (saved === null) {
    return false;
  }
  await shipSaved(saved, stream);
  const state = await readFile(memory.deviceState.path);
  const devices = encodeDevices({ version: 1, takenAtMs: memory.takenAtMs, machine }, state);
  const data = Buffer.alloc(roundUpToSectors(devices.length));
  data.set(devices);
  for (let at = 0; at < data.length; at += READ_BYTES) {
    await stream.addBlocks({ disk: DEVICES_DISK_INDEX, offset: at, data: data.subarray(at, at + READ_BYTES) });
  }
  await stream.flush();
  return true;
}

async function readMachine({ pid, ...memory }: SourceMemory): Promise<SavedMachine> {
  const command = await readFile(`/proc/${pid}/cmdline`, "utf8").catch((error: unknown) => {
    throw new CourierFailure({ code: "SourceGone" }, "the standby QEMU has exited", { cause: error });
  });
  const { qemuVersion, machineType: type, drives, ramBlocks } = memory;
  return describeMachine({
    qemuVersion,
    type,
    drives,
    missingCpuFeatures: memory.missingCpuFeatures,
    command: command.replace(/\0$/, "").split("\0"),
    ramBlocks: ramBlocks.map(({ name, bytes }) => ({ name, bytes })),
    processor: describeHostCpu(await readFile("/proc/cpuinfo", "utf8")),
  });
}

function readPages(guest: GuestMemory, first: number, count: number): Buffer {
  const runs = new PageRuns(1);
  runs.add(first, count);
  const data = Buffer.allocUnsafeSlow(count * PAGE_BYTES);
  guest.readBulk(runs, data);
  return data;
}

async function shipPages(guest: GuestMemory, marks: AsyncIterable<MarkedRun>, stream: PointStream): Promise<void> {
  for await (const marked of marks) {
    for (const { first, count } of splitRun(marked, READ_BYTES / PAGE_BYTES)) {
      const data = readPages(guest, first, count);
      await stream.addBlocks({ disk: MEMORY_DISK_INDEX, offset: first * PAGE_BYTES, data });
    }
  }
  await stream.flush();
}

function* readGranules(
  guest: GuestMemory,
  { first, count }: MarkedRun,
): Generator<{ readonly offset: number; readonly bytes: number; readonly data: Buffer }> {
  const end = Math.min((first + count) * MARK_GRANULE_BYTES, guest.pageCount * PAGE_BYTES);
  for (let offset = first * MARK_GRANULE_BYTES; offset < end; offset += READ_BYTES) {
    const bytes = Math.min(READ_BYTES, end - offset);
    yield { offset, bytes, data: readPages(guest, offset / PAGE_BYTES, bytes / PAGE_BYTES) };
  }
}

/** Sends the engine's log of saved pages, whose format is defined in source-port.ts. No page is in it twice. */
async function shipSaved({ path, bytes }: SourceFile, stream: PointStream): Promise<void> {
  if (bytes === 0) {
    return;
  }
  const file = await open(path);
  const read = async (at: number, length: number): Promise<Buffer> => {
    const data = Buffer.allocUnsafeSlow(length);
    const { bytesRead } = await file.read(data, 0, length, at);
    assert(bytesRead === length, `the log of memory ends before ${at + length}`);
    return data;
  };
  try {
    for (let at = 0; at < bytes;) {
      const runCount = (await read(at, 4)).readUInt32LE(0);
      const runs = await read(at + 4, 8 * runCount);
      at += 4 + runs.length;
      for (let run = 0; run < runs.length; run += 8) {
        const [first, count] = [runs.readUInt32LE(run), runs.readUInt32LE(run + 4)];
        const data = await read(at, count * PAGE_BYTES);
        await stream.addBlocks({ disk: MEMORY_DISK_INDEX, offset: first * PAGE_BYTES, data });
        at += data.length;
      }
    }
    await stream.flush();
  } finally {
    await file.close();
  }
}
