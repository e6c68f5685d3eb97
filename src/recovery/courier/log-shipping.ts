/** Sends a segment's write log, with overlapping writes coalesced. */
import type { FileHandle } from "node:fs/promises";
import { assert } from "../../lib/assert.ts";
import type { SourceSegment } from "../../replication/core/journal/source-port.ts";
import type { DiskAddressSpace } from "./disk-space.ts";
import { type LoggedWrite, type LogRead, planReads, readLoggedWrites, coalesceWrites } from "./logged-writes.ts";
import type { PointStream } from "./point-stream.ts";
import { openSourceFile } from "./source-file.ts";

export type LogShipping = {
  readonly log: NonNullable<SourceSegment["log"]>;
  readonly space: DiskAddressSpace;
  readonly stream: PointStream;
  /** Called with the number of further bytes of the log that were sent or skipped. */
  readonly onDone: (bytes: number) => void;
};

export async function shipLog({ log, space, stream, onDone }: LogShipping): Promise<void> {
  const file = await openSourceFile(log.path);
  try {
    let doneBytes = 0;
    for await (const writes of readLoggedWrites(file, log.bytes, space)) {
      const coalesced = await coalesceWrites(writes);
      for (const { address, bytes } of coalesced.filter(({ dataAt }) => dataAt === null)) {
        await stream.addZeros({ ...space.positionOf(address), bytes });
      }
      for (const read of planReads(coalesced)) {
        await shipRead(file, read, { space, stream });
        onDone(read.at - doneBytes);
        doneBytes = read.at;
      }
      await stream.flush(); // The next writes may be to the same offsets.
    }
    onDone(log.bytes - doneBytes);
  } finally {
    await file.close();
  }
}

async function shipRead(
  file: FileHandle,
  { at, bytes, writes }: LogRead,
  { space, stream }: Pick<LogShipping, "space" | "stream">,
): Promise<void> {
  const data = Buffer.allocUnsafeSlow(bytes);
  const { bytesRead } = await file.read(data, 0, bytes, at);
  assert(bytesRead === bytes, `the log ends before ${at + bytes}`);
  for (const write of writes) {
    await stream.addBlocks({ ...space.positionOf(write.address), data: sliceData(data, at, write) });
  }
}

function sliceData(data: Buffer, at: number, { dataAt, bytes }: LoggedWrite): Buffer {
  const start = (dataAt ?? at) - at;
  return data.subarray(start, start + bytes);
}
