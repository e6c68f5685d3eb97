/**
 * Looks up a function of the running kernel in the kernel's description of itself (BTF, /sys/kernel/btf/vmlinux), by whose
 * numbers BPF programs name what they attach to.
 *
 * The format: a header of u32 words (magic and version, header bytes, types offset, types bytes, strings offset, strings bytes;
 * offsets count from the header's end), types of three words each (name offset, kind and count, size or type) with more words
 * behind some kinds, and names as C strings. Types are numbered from 1 in the order in which they come.
 */
import { readFile } from "node:fs/promises";

const MAGIC = 0xeb9f;
const FUNCTION = 12;
/** Words behind the three of a type, by kind; -n stands for n words for each member. */
const MORE_WORDS = [0, 1, 0, 3, -3, -3, -2, 0, 0, 0, 0, 0, 0, -2, 1, -3, 0, 1, 0, -3];

/** How many types are searched in one turn of the event loop. A kernel has 100,000 or more. */
const TYPES_AT_ONCE = 20_000;

/** Throws when the kernel does not describe itself, or has no such function. */
export async function findKernelFunction(name: string, path = "/sys/kernel/btf/vmlinux"): Promise<number> {
  const bytes = await readFile(path);
  const words = new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2); // So large a file has a buffer of its own.
  const [magic = 0, headerBytes = 0, typesOffset = 0, typesBytes = 0, stringsOffset = 0] = words;
  if ((magic & 0xffff) !== MAGIC) {
    throw new Error(`${path} is no description of a kernel`);
  }
  const strings = headerBytes + stringsOffset;
  const nameOffset = bytes.indexOf(`\0${name}\0`, strings, "latin1") + 1 - strings;
  const types = words.subarray((headerBytes + typesOffset) / 4, (headerBytes + typesOffset + typesBytes) / 4);
  const place = { id: 1, at: 0 };
  while (place.at < types.length) {
    if (findFunction(types, nameOffset, place)) {
      return place.id;
    }
    await new Promise((resolve) => setImmediate(resolve));
  }
  throw new Error(`${path} has no function ${name}`);
}

/** Advances `place` by up to TYPES_AT_ONCE types. Returns true, with `place` at the function, if it is among them. */
function findFunction(types: Uint32Array, nameOffset: number, place: { id: number; at: number }): boolean {
  for (const end = place.id + TYPES_AT_ONCE; place.id < end && place.at < types.length; place.id += 1) {
    const info = types[place.at + 1] as number;
    const kind = (info >>> 24) & 31;
    if (kind === FUNCTION && types[place.at] === nameOffset) {
      return true;
    }
    const more = MORE_WORDS[kind];
    if (more === undefined) {
      throw new Error(`the kernel describes itself with a kind of type (${kind}) that is not known here`);
    }
    place.at += 3 + (more < 0 ? -more * (info & 0xffff) : more);
  }
  return false;
}
