/**
 * Decompresses deflate (RFC 1951) and zlib (RFC 1950) into a buffer of a given size.
 *
 * DecompressionStream is unsuitable: it fails on trailing bytes, and qcow2 records only roughly where a compressed
 * cluster ends. It also has no output limit.
 */
import { Inflate } from "pako";
import { ImageFailure } from "./image-failure.ts";

const damaged = (): ImageFailure =>
  new ImageFailure(
    "Damaged",
    "it is truncated or damaged: a compressed part cannot be unpacked; fetch it again, or repair a copy of it",
  ).withSubcode("BadCompression");

/** Returns how many bytes of `target` are filled. Throws Damaged, also if `target` is too small. */
export const inflate = (compressed: Uint8Array, target: Uint8Array): number =>
  inflateInto(compressed, target, { raw: true });

/** Like {@link inflate}, and verifies the zlib header and checksum. */
export const inflateZlib = (compressed: Uint8Array, target: Uint8Array): number =>
  inflateInto(compressed, target, { raw: false });

function inflateInto(compressed: Uint8Array, target: Uint8Array, { raw }: { readonly raw: boolean }): number {
  // Without an explicit window size, pako also accepts gzip. One spare byte is enough to detect excess output.
  const stream = new Inflate({ raw, windowBits: 15, chunkSize: target.length + 1 });
  let filled = 0;
  stream.onData = (chunk) => {
    if (filled + chunk.length > target.length) {
      throw damaged();
    }
    target.set(chunk, filled);
    filled += chunk.length;
  };
  if (!stream.push(compressed, true)) {
    throw damaged();
  }
  return filled;
}
