/**
 * Unpacks deflate (RFC 1951) and zlib (RFC 1950) into a buffer of a given size.
 *
 * Why not a browser's DecompressionStream: it fails on bytes after the end of the data, and qcow2 tells only roughly where a packed
 * cluster ends. It also has no limit for what comes out.
 */
import { ImageFailure } from "./image-failure.ts";

const damaged = (): ImageFailure =>
  new ImageFailure(
    "Damaged",
    "it is cut off or damaged: a compressed part cannot be unpacked; fetch it again, or repair a copy of it",
  ).withSubcode("BadCompression");

/** Returns how many bytes of `target` are filled, and how many of `packed` are used. Throws Damaged, also if `target` is full. */
export function inflate(
  packed: Uint8Array,
  target: Uint8Array,
): { readonly bytes: number; readonly packedBytes: number } {
  const bits = new BitReader(packed);
  let at = 0;
  for (let isLast = false; !isLast;) {
    isLast = bits.take(1) === 1;
    const form = bits.take(2);
    if (form === 3) {
      throw damaged();
    }
    at =
      form === 0
        ? copyStored(bits, target, at)
        : unpackBlock(bits, form === 1 ? FIXED_CODES : readCodes(bits), target, at);
  }
  return { bytes: at, packedBytes: packed.length - bits.takeRest().length };
}

/** Returns how many bytes of `target` are filled. Throws Damaged, also for a wrong checksum. */
export function inflateZlib(packed: Uint8Array, target: Uint8Array): number {
  const [method = 0, flags = 0] = packed;
  if ((method & 15) !== 8 || (method * 256 + flags) % 31 !== 0 || (flags & 32) !== 0) {
    throw damaged();
  }
  const { bytes, packedBytes } = inflate(packed.subarray(2), target);
  const view = new DataView(packed.buffer, packed.byteOffset, packed.length);
  if (packedBytes + 6 > packed.length || view.getUint32(packedBytes + 2) !== sumAdler(target.subarray(0, bytes))) {
    throw damaged();
  }
  return bytes;
}

function sumAdler(content: Uint8Array): number {
  let low = 1;
  let high = 0;
  // Within this many bytes the sums stay small integers.
  for (let from = 0; from < content.length; from += 2_048) {
    const end = Math.min(content.length, from + 2_048);
    for (let at = from; at < end; at += 1) {
      low += content[at] ?? 0;
      high += low;
    }
    low %= 65_521;
    high %= 65_521;
  }
  return high * 65_536 + low;
}

/** Indexed by the next bits of the input: a symbol times 16 plus the length of its code, or 0 where no code begins so. */
type Code = Uint16Array;
type Codes = { readonly letters: Code; readonly distances: Code };

class BitReader {
  readonly #input: Uint8Array;
  #at = 0;
  #buffered = 0;
  #count = 0;

  constructor(input: Uint8Array) {
    this.#input = input;
  }

  /** Takes the next `count` bits, at most 16. */
  take(count: number): number {
    this.#fill();
    const value = this.#buffered & ((1 << count) - 1);
    this.#buffered >>>= count;
    this.#count -= count;
    return value;
  }

  takeSymbol(code: Code): number {
    this.#fill();
    const entry = code[this.#buffered & (code.length - 1)] ?? 0;
    if (entry === 0) {
      throw damaged();
    }
    this.#buffered >>>= entry & 15;
    this.#count -= entry & 15;
    return entry >>> 4;
  }

  /** Goes on to the next whole byte, and returns the input from there. */
  takeRest(): Uint8Array {
    this.#at -= this.#count >>> 3;
    this.#buffered = 0;
    this.#count = 0;
    if (this.#at > this.#input.length) {
      throw damaged();
    }
    return this.#input.subarray(this.#at);
  }

  /** Skips bytes of the input. May be called only right after {@link takeRest}. */
  skip(bytes: number): void {
    this.#at += bytes;
  }

  /** The reader looks up to three bytes ahead, so it pads the end of the input with zeros. */
  #fill(): void {
    while (this.#count < 16) {
      if (this.#at > this.#input.length + 3) {
        throw damaged();
      }
      this.#buffered |= (this.#input[this.#at] ?? 0) << this.#count;
      this.#at += 1;
      this.#count += 8;
    }
  }
}

function buildCode(lengths: Uint8Array): Code {
  const longest = Math.max(1, ...lengths);
  const table = new Uint16Array(1 << longest);
  let next = 0;
  for (let length = 1; length <= longest; length += 1, next *= 2) {
    for (let symbol = lengths.indexOf(length); symbol >= 0; symbol = lengths.indexOf(length, symbol + 1)) {
      if (next >= 1 << length) {
        throw damaged();
      }
      for (let at = reverseBits(next, length); at < table.length; at += 1 << length) {
        table[at] = symbol * 16 + length;
      }
      next += 1;
    }
  }
  return table;
}

function reverseBits(value: number, count: number): number {
  let reversed = 0;
  for (let bit = 0; bit < count; bit += 1) {
    reversed = (reversed << 1) | ((value >>> bit) & 1);
  }
  return reversed;
}

const FIXED_CODES: Codes = {
  letters: buildCode(new Uint8Array(288).fill(8).fill(9, 144, 256).fill(7, 256, 280)),
  distances: buildCode(new Uint8Array(30).fill(5)),
};
const LENGTH_ORDER = [16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15];

function readCodes(bits: BitReader): Codes {
  const [letters, distances, given] = [bits.take(5) + 257, bits.take(5) + 1, bits.take(4) + 4];
  const ofLengths = new Uint8Array(LENGTH_ORDER.length);
  for (const symbol of LENGTH_ORDER.slice(0, given)) {
    ofLengths[symbol] = bits.take(3);
  }
  const code = buildCode(ofLengths);
  const lengths = new Uint8Array(letters + distances);
  for (let at = 0; at < lengths.length;) {
    const symbol = bits.takeSymbol(code);
    const count = countRepeats(bits, symbol);
    const length = symbol === 16 ? lengths[at - 1] : symbol < 16 ? symbol : 0;
    if (length === undefined || at + count > lengths.length) {
      throw damaged();
    }
    lengths.fill(length, at, at + count);
    at += count;
  }
  return { letters: buildCode(lengths.subarray(0, letters)), distances: buildCode(lengths.subarray(letters)) };
}

function countRepeats(bits: BitReader, symbol: number): number {
  if (symbol < 16) {
    return 1;
  }
  return symbol === 18 ? 11 + bits.take(7) : 3 + bits.take(symbol - 14);
}

function copyStored(bits: BitReader, target: Uint8Array, at: number): number {
  bits.takeRest();
  const [bytes, inverse] = [bits.take(16), bits.take(16)];
  const rest = bits.takeRest();
  if ((bytes ^ inverse) !== 0xffff || bytes > rest.length || at + bytes > target.length) {
    throw damaged();
  }
  target.set(rest.subarray(0, bytes), at);
  bits.skip(bytes);
  return at + bytes;
}

const END_OF_BLOCK = 256;

function unpackBlock(bits: BitReader, { letters, distances }: Codes, target: Uint8Array, from: number): number {
  let at = from;
  for (let symbol = bits.takeSymbol(letters); symbol !== END_OF_BLOCK; symbol = bits.takeSymbol(letters)) {
    if (symbol < END_OF_BLOCK && at < target.length) {
      target[at] = symbol;
      at += 1;
      continue;
    }
    const end = at + readLength(bits, symbol - 257);
    const distance = readDistance(bits, bits.takeSymbol(distances));
    if (end > target.length || distance > at) {
      throw damaged();
    }
    for (; at < end; at += 1) {
      target[at] = target[at - distance] ?? 0;
    }
  }
  return at;
}

function readLength(bits: BitReader, index: number): number {
  if (index < 0 || index > 28) {
    throw damaged();
  }
  if (index < 8 || index === 28) {
    return index === 28 ? 258 : index + 3;
  }
  const extra = (index >>> 2) - 1;
  return 3 + ((4 + (index & 3)) << extra) + bits.take(extra);
}

function readDistance(bits: BitReader, index: number): number {
  if (index > 29) {
    throw damaged();
  }
  const extra = (index >>> 1) - 1;
  return index < 4 ? index + 1 : 1 + ((2 + (index & 1)) << extra) + bits.take(extra);
}
