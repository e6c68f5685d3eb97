/**
 * Builds an image from disk blocks that arrive in any order, possibly more than once. Each block is encoded on arrival.
 * The final file consists of these chunks and the tables between them, with no second copy.
 */
import { encodeQcow2Start, WRITTEN_CLUSTER_BYTES } from "../core/qcow2-writer.ts";
import type { ImageFormat } from "../core/image-header.ts";
import { encodeGrain, listVmdkParts, type StoredClusters } from "../core/vmdk-writer.ts";

export type ImageChunk = StoredClusters<Blob>;

const ZERO_BYTES = 4 * 2 ** 20;

/** Joins bytes and Blobs without reading the Blobs. */
export const joinBlobs = (parts: readonly (Uint8Array | Blob)[]): Blob =>
  new Blob(parts as (Uint8Array<ArrayBuffer> | Blob)[]);

/** `at` is the disk offset of the block, a multiple of a cluster. Clusters of zeros are left out, except for a raw file. */
export async function encodeImageChunk(format: ImageFormat, at: number, block: Uint8Array): Promise<ImageChunk> {
  const first = at / WRITTEN_CLUSTER_BYTES;
  if (format === "raw") {
    return { first, sizes: [], content: joinBlobs([block]) };
  }
  const clusters = await Promise.all(
    Array.from({ length: Math.ceil(block.length / WRITTEN_CLUSTER_BYTES) }, async (_, step) => {
      const content = block.subarray(step * WRITTEN_CLUSTER_BYTES, (step + 1) * WRITTEN_CLUSTER_BYTES);
      if (isZeros(content)) {
        return new Uint8Array(0);
      }
      return format === "qcow2"
        ? padTo(content, WRITTEN_CLUSTER_BYTES)
        : encodeGrain(first + step, await compressZlib(padTo(content, 512)));
    }),
  );
  return { first, sizes: clusters.map(({ length }) => length), content: joinBlobs(clusters) };
}

function isZeros(content: Uint8Array): boolean {
  let at = 0;
  while (at < content.length && content[at] === 0) {
    at += 1;
  }
  return at === content.length;
}

function padTo(content: Uint8Array, unitBytes: number): Uint8Array {
  if (content.length % unitBytes === 0) {
    return content;
  }
  const filled = new Uint8Array(Math.ceil(content.length / unitBytes) * unitBytes);
  filled.set(content);
  return filled;
}

async function compressZlib(content: Uint8Array): Promise<Uint8Array> {
  const { readable, writable } = new CompressionStream("deflate");
  const writer = writable.getWriter();
  const [compressed] = await Promise.all([
    new Response(readable).arrayBuffer(),
    writer.write(content as Uint8Array<ArrayBuffer>),
    writer.close(),
  ]);
  return new Uint8Array(compressed);
}

/** `chunks` are in ascending order. Gaps are zeros. */
export function assembleImage(format: ImageFormat, virtualBytes: number, chunks: readonly ImageChunk[]): Blob {
  switch (format) {
    case "raw":
      return assembleRaw(virtualBytes, chunks);
    case "qcow2": {
      const present = chunks.flatMap(({ first, sizes }) =>
        sizes.flatMap((bytes, step) => (bytes === 0 ? [] : [first + step])),
      );
      return joinBlobs([encodeQcow2Start(virtualBytes, present), ...chunks.map(({ content }) => content)]);
    }
    case "vmdk":
      return joinBlobs(listVmdkParts(virtualBytes, chunks));
  }
}

/** All gaps share one Blob of zeros, so they take no space before the file is saved. */
function assembleRaw(virtualBytes: number, chunks: readonly ImageChunk[]): Blob {
  const zeros = joinBlobs([new Uint8Array(ZERO_BYTES)]);
  const parts: Blob[] = [];
  let at = 0;
  const fillTo = (end: number): void => {
    while (at < end) {
      const bytes = Math.min(ZERO_BYTES, end - at);
      parts.push(bytes === ZERO_BYTES ? zeros : zeros.slice(0, bytes));
      at += bytes;
    }
  };
  for (const { first, content } of chunks) {
    fillTo(first * WRITTEN_CLUSTER_BYTES);
    parts.push(content);
    at += content.size;
  }
  fillTo(virtualBytes);
  return joinBlobs(parts);
}
