/** Writes POSIX ustar archives. A path longer than 255 bytes is shortened in the middle rather than failing the archive. */
import { TAR_BLOCK_BYTES } from "./tar-index.ts";

const countBytes = (text: string): number => new TextEncoder().encode(text).length;
const formatOctal = (value: number, digits: number): string => `${value.toString(8).padStart(digits, "0")}\0`;

/** The padding after content of this size. */
export const padTar = (sizeBytes: number): Uint8Array =>
  new Uint8Array((TAR_BLOCK_BYTES - (sizeBytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES);

export function encodeTarHeader(path: string, sizeBytes: number, modifiedMs: number): Uint8Array {
  const header = new Uint8Array(TAR_BLOCK_BYTES);
  const write = (text: string, at: number, bytesMax = text.length): void => {
    new TextEncoder().encodeInto(text, header.subarray(at, at + bytesMax));
  };
  const { prefix, name } = splitPath(path);
  write(name, 0, 100);
  write(formatOctal(0o644, 7), 100);
  write(formatOctal(0, 7), 108);
  write(formatOctal(0, 7), 116);
  // Eleven octal digits hold 8 GiB; more is written in binary, as GNU, BSD and POSIX tars read it.
  if (sizeBytes < 8 ** 11) {
    write(formatOctal(sizeBytes, 11), 124);
  } else {
    header[124] = 0x80;
    new DataView(header.buffer).setBigUint64(128, BigInt(sizeBytes));
  }
  write(formatOctal(Math.floor(modifiedMs / 1_000), 11), 136);
  write("        ", 148); // The checksum is computed with spaces in its own field.
  write("0", 156);
  write("ustar\x0000", 257);
  write(prefix, 345, 155);
  const sum = header.reduce((total, byte) => total + byte, 0);
  write(`${formatOctal(sum, 6)} `, 148);
  return header;
}

/** Splits at a slash into a prefix of up to 155 bytes and a name of up to 100. */
function splitPath(path: string): { readonly prefix: string; readonly name: string } {
  if (countBytes(path) <= 100) {
    return { prefix: "", name: path };
  }
  const slashIndexes = [...path.matchAll(/\//g)].map(({ index }) => index);
  const splitAt = slashIndexes.find(
    (index) => countBytes(path.slice(index + 1)) <= 100 && countBytes(path.slice(0, index)) <= 155,
  );
  return splitAt === undefined
    ? { prefix: "", name: `${path.slice(0, 40)}...${path.slice(-40)}` }
    : { prefix: path.slice(0, splitAt), name: path.slice(splitAt + 1) };
}

/** A file that fits into memory. */
export type TarFile = { readonly path: string; readonly content: string | Uint8Array };

/** Lists the buffers of a complete archive, in order. Strings are encoded as UTF-8. */
export function listTarParts(files: readonly TarFile[], modifiedMs: number): readonly Uint8Array[] {
  const parts = files.flatMap(({ path, content }) => {
    const body = typeof content === "string" ? new TextEncoder().encode(content) : content;
    return [encodeTarHeader(path, body.length, modifiedMs), body, padTar(body.length)];
  });
  return [...parts, new Uint8Array(2 * TAR_BLOCK_BYTES)];
}
