/** Sparse image writer: writes a disk's frames into an empty file of its size, so that zeros take no space. */
import type { FileHandle } from "node:fs/promises";
import { promisify } from "node:util";
import { zstdDecompress } from "node:zlib";
import type { VaultDecoder } from "../../core/wire/vault-decoder.ts";
import type { VaultFrame } from "../../core/wire/vault-wire.ts";
import { ControlFailure } from "./control-client.ts";

const decompress = promisify(zstdDecompress);
/** The smallest hole that file systems support. */
const HOLE_BYTES = 4_096;
const HOLE = Buffer.alloc(HOLE_BYTES);

/** Rejects if the frames end before the disk does, or if the vault sends a refusal. */
export async function copyDiskFrames(
  chunks: AsyncIterable<Buffer>,
  decoder: VaultDecoder,
  file: FileHandle,
): Promise<void> {
  for await (const chunk of chunks) {
    for (const frame of decoder.push(chunk)) {
      if (frame.tag === "blocks") {
        await writeBlocks(frame, file);
      } else if (frame.tag === "message" && frame.message.tag === "refused") {
        throw new ControlFailure({ code: frame.message.code }, frame.message.message);
      } else if (frame.tag === "message") {
        return; // readEnd.
      }
    }
  }
  throw new ControlFailure({ code: "NotRunning" }, "the vault exited before the disk was complete; see its log");
}

async function writeBlocks(frame: Extract<VaultFrame, { readonly tag: "blocks" }>, file: FileHandle): Promise<void> {
  const { runs, isCompressed, rawBytes, data } = frame;
  const raw = isCompressed ? await decompress(data, { maxOutputLength: rawBytes }) : Buffer.from(data);
  let from = 0;
  for (const { offset, bytes } of runs) {
    await writeUnlessEmpty(raw.subarray(from, from + bytes), offset, file);
    from += bytes;
  }
}

async function writeUnlessEmpty(data: Buffer, offset: number, file: FileHandle): Promise<void> {
  let from = 0;
  const writeUpTo = async (to: number): Promise<void> => {
    while (to > from) {
      const { bytesWritten } = await file.write(data, from, to - from, offset + from);
      from += bytesWritten;
    }
  };
  for (let at = 0; at < data.length; at += HOLE_BYTES) {
    const chunk = data.subarray(at, at + HOLE_BYTES);
    if (chunk.equals(HOLE.subarray(0, chunk.length))) {
      await writeUpTo(at);
      from = at + chunk.length;
    }
  }
  await writeUpTo(data.length);
}
