/** Sends a segment's write log, with overlapping writes coalesced. */
import { type FileHandle } from "node:fs/promises";
import { assert } from "../../lib/assert.ts";
import { type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { type DiskSpace } from "./disk-space.ts";
import { type LoggedWrite, type LogRead, planReads, readLoggedWrites, thinOut } from "./logged-writes.ts";
import { type PointStream } from "./point-stream.ts";
import { openSourceFile } from "./source-file.ts";

export type LogShipping = {
  readonly log: NonNullable<SourcePiece["log"]>;
  readonly space: DiskSpace;
  readonly stream: PointStream;
  /** Called with the number of further bytes of the log that were sent or skipped. */
  readonly onDone: (bytes: number) => void;
};

export async function shipLog({ log, space, stream, onDone }: LogShipping): Promise<void> {
  const file = await openSourceFile(log.path);
  try {
    let doneBytes = 0;
    for await (const writes of readLoggedWrites(file, log.bytes, space)) {
      const left = await thinOut(writes);
      for (const { address, bytes } of left.filter(({ dataAt }) => dataAt === null)) {
        await stream.addZeros({ ...space.placeOf(address), bytes });
      }
      for (const read of planReads(left)) {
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
    await stream.addBlocks({ ...space.placeOf(write.address), data: cutData(data, at, write) });
  }
}

function cutData(data: Buffer, at: number, { dataAt, bytes }: LoggedWrite): Buffer {
  const start = (dataAt ?? at) - at;
  return data.subarray(start, start + bytes);
}
