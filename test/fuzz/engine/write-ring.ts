/** The write ring, with a standby that never acknowledges, so that no space is freed. */
import { expect } from "@jest/globals";
import { DISK_RECORD_BYTES, type DiskBatch } from "../../../src/replication/core/disk-records.ts";
import { FrameDecoder } from "../../../src/replication/core/frame-decoder.ts";
import { encodeDiskBatch } from "../../../src/replication/core/frames.ts";
import { RingReader } from "../../../src/replication/engine/disks/ring-reader.ts";
import { type FuzzedPod, type PodMemory, readRefusal } from "./fuzzed-pod.ts";

const MIB = 2 ** 20;
const [DATA_OFFSET, DATA_BYTES] = [4096, 4 * MIB];
const WORD = { head: 0, wakeFd: 1, pausedHead: 3 };
const never = new Promise<void>(() => undefined);

export function fuzzWriteRing(pod: FuzzedPod): string | undefined {
  const memory = pod.createMemory("writes", DATA_OFFSET + DATA_BYTES);
  let head = (pod.pick([0, 2 ** 31, 2 ** 32]) - 16 * pod.random.below(4096)) >>> 0;
  memory.write(0, Uint32Array.of(head, pod.nameEventfd(memory)));
  const [batches, reasons]: [DiskBatch[], string[]] = [[], []];
  const reader = openReader(pod, batches, reasons);
  if (typeof reader === "string") {
    return reader;
  }
  for (let round = 0; round < 3; round += 1) {
    const records = createRecords(pod);
    writeRecords(memory, head, records);
    const [tail, batchesCount, reasonsCount] = [head, batches.length, reasons.length];
    head = pod.mutate(head + records.length, 0.1);
    memory.setWord(WORD.head, head);
    memory.setWord(WORD.pausedHead, pod.mutate(pod.pick([tail, head]), 0.05));
    reader.drainPaused(true);
    reader.drain();
    const taken = Buffer.concat(batches.slice(batchesCount).map(({ bytes }) => bytes));
    // Every byte up to the head has arrived, or the loss of the mirror is reported.
    expect(reader.ring.tail).toBe(head | 0);
    expect(reasons.length > reasonsCount || taken.length === (head - tail) >>> 0).toBe(true);
    expect(pod.isFaulty || taken.equals(records)).toBe(true);
  }
  expect(batches.reduce((sum, { bytes }) => sum + bytes.length, 0)).toBeLessThanOrEqual(5 * MIB);
  batches.forEach(expectDecodable);
  return reasons[0];
}

/** Returns the cause if the ring is refused. */
function openReader(pod: FuzzedPod, batches: DiskBatch[], reasons: string[]): RingReader | string {
  try {
    const reader = RingReader.open(pod.pid, [], {
      updateEpoch: () => undefined,
      acknowledged: () => never,
      backpressure: () => undefined,
      writeBatch: (batch) => void batches.push(batch),
      onCorrupt: (reason) => void reasons.push(reason),
    });
    return reader === undefined ? "the shim has no ring" : pod.opened.adopt(reader, (each) => each.close());
  } catch (error) {
    return readRefusal(error);
  }
}

function createRecords(pod: FuzzedPod): Buffer {
  const createRecord = (): Uint8Array[] => {
    const type = pod.pick([1, 1, 1, 2, 3]);
    const bytes = type === 1 ? 512 * pod.pick([1, 8, 16, pod.random.between(1, 256)]) : 0;
    const header = Uint32Array.of(256 * type + pod.random.below(4), bytes, 512 * pod.random.below(2 ** 20), 0);
    return [new Uint8Array(header.map((word) => pod.mutate(word, 0.015)).buffer), pod.createBytes(bytes)];
  };
  return Buffer.concat(Array.from({ length: pod.random.below(8) }, createRecord).flat());
}

function writeRecords(memory: PodMemory, head: number, records: Buffer): void {
  const untilWrap = DATA_BYTES - (head % DATA_BYTES);
  memory.write(DATA_OFFSET + (head % DATA_BYTES), records.subarray(0, untilWrap));
  memory.write(DATA_OFFSET, records.subarray(untilWrap));
}

/** The standby must accept what the primary has accepted. */
function expectDecodable({ bytes, records }: DiskBatch): void {
  const sizes = records.map((record) => DISK_RECORD_BYTES + (record.tag === "diskWrite" ? record.data.length : 0));
  expect(sizes.reduce((sum, size) => sum + size)).toBe(bytes.length);
  const frames = new FrameDecoder().push(new Uint8Array(Buffer.concat(encodeDiskBatch(1, bytes))));
  expect(frames.map(({ tag }) => tag)).toEqual(["diskBatch"]);
}
