/**
 * Parses tar headers: V7, ustar, GNU long names and sizes, and pax (POSIX.1-2001). Entry names are never used as output
 * paths, and cannot escape the archive.
 */
import { ImageFailure } from "./image-failure.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

export const TAR_BLOCK_BYTES = 512;
const SIZE_MAX = Number.MAX_SAFE_INTEGER;
const NAME_LENGTH_MAX = 255;
/** One part of a path: no slash, no backslash, no control character; not `.` or `..`. */
const PLAIN_PART = /^(?!\.{1,2}$)[^/\\\0-\x1f\x7f]+$/;
/** macOS metadata: AppleDouble files and .DS_Store. */
const MACOS_METADATA = /(^|\/)([.]_[^/]*|[.]DS_Store)$|^__MACOSX\//;

export type TarEntry =
  | { readonly tag: "file"; readonly name: string; readonly bytes: number }
  /** An extended header for the next entry. */
  | { readonly tag: "pax" | "longName"; readonly bytes: number }
  /** A skipped entry: a directory, or something irrelevant to an OVA. */
  | { readonly tag: "skipped"; readonly bytes: number }
  | { readonly tag: "end" };

/** Overrides from an extended header. */
export type TarExtension = { readonly name?: string; readonly bytes?: number };

const FILE_TYPES = ["0", "\0", "7"];
const EXTENSION_TYPES: Readonly<Record<string, "pax" | "longName">> = { x: "pax", L: "longName" };
/** Directories, pax global headers, and GNU long link names. */
const SKIPPED_TYPES = ["5", "g", "K"];

/** Detects a tar archive. The V7 format has no magic, only a checksum. */
export const isTar = (head: Uint8Array): boolean =>
  head.length >= TAR_BLOCK_BYTES &&
  (readLatin(head, 257, 5) === "ustar" || hasValidChecksum(head.subarray(0, TAR_BLOCK_BYTES)));

/** Throws an {@link ImageFailure}. */
export function parseTarHeader(block: Uint8Array, extension: TarExtension = {}): TarEntry {
  if (block.length < TAR_BLOCK_BYTES) {
    throw new ImageFailure("Damaged", "the archive is truncated; fetch it again").withSubcode("Truncated");
  }
  if (block.every((byte) => byte === 0)) {
    return { tag: "end" };
  }
  if (!hasValidChecksum(block)) {
    throw new ImageFailure("FormatRefused", "it is not a tar archive, as an OVA has to be").withSubcode("NotTar");
  }
  const bytes = extension.bytes ?? readSize(block);
  const type = String.fromCharCode(block[156] ?? 0);
  const tag = EXTENSION_TYPES[type];
  return tag === undefined ? describeEntry(type, extension.name ?? readName(block), bytes) : { tag, bytes };
}

function describeEntry(type: string, path: string, bytes: number): TarEntry {
  const name = path.replace(/^([.]\/+)+/, "");
  // In the V7 format only a trailing slash marks a directory.
  if (SKIPPED_TYPES.includes(type) || /\/$|^[.]?$/.test(name) || MACOS_METADATA.test(name)) {
    return { tag: "skipped", bytes };
  }
  if (!FILE_TYPES.includes(type)) {
    throw new ImageFailure(
      "FormatRefused",
      `the archive holds something that is not a file (type ${JSON.stringify(type)})`,
    ).withSubcode("EntryType");
  }
  if (name.includes("\ufffd")) {
    throw new ImageFailure(
      "FormatRefused",
      `the archive holds ${JSON.stringify(name.slice(0, 80))}, whose name is not UTF-8, as when it is in Windows-1252: ` +
        "unpack the archive, and import its OVF",
    );
  }
  if (name.length > NAME_LENGTH_MAX || !name.split("/").every((part) => PLAIN_PART.test(part))) {
    throw new ImageFailure(
      "FormatRefused",
      `the archive holds ${JSON.stringify(name)}, which is not a plain file name`,
    ).withSubcode("UnsafePath");
  }
  return { tag: "file", name, bytes };
}

/** The distance from this header to the next. */
export const tarStride = (bytes: number): number =>
  TAR_BLOCK_BYTES + Math.ceil(bytes / TAR_BLOCK_BYTES) * TAR_BLOCK_BYTES;

/** Parses an extended header. Throws an {@link ImageFailure}. */
export function parseTarExtension(tag: "pax" | "longName", content: Uint8Array): TarExtension {
  if (tag === "longName") {
    return { name: decodeName(content) };
  }
  const records = new Map(listPaxRecords(content));
  if ([...records.keys()].some((key) => key.startsWith("GNU.sparse."))) {
    throw new ImageFailure("FormatRefused", "the archive holds a file with holes; pack it again without --sparse");
  }
  const [name, size] = [records.get("path"), records.get("size")];
  return {
    ...omitUndefined({ name }),
    ...(size === undefined ? {} : { bytes: assertSize(/^[0-9]{1,15}$/.test(size) ? Number(size) : -1) }),
  };
}

/** `LENGTH KEY=VALUE\n`, where LENGTH counts the whole record in bytes. */
function listPaxRecords(content: Uint8Array): readonly (readonly [string, string])[] {
  const records: (readonly [string, string])[] = [];
  for (let at = 0; at < content.length;) {
    const spaceAt = content.indexOf(0x20, at);
    const length = Number(readLatin(content, at, Math.max(0, spaceAt - at)));
    const record = new TextDecoder().decode(content.subarray(spaceAt + 1, at + length - 1));
    const [, key = "", value = ""] = /^([^=]+)=([^]*)$/.exec(record) ?? [];
    if (spaceAt < 0 || !(length > spaceAt - at) || key === "") {
      throw new ImageFailure("Damaged", "the archive has an invalid header; fetch it again").withSubcode(
        "BadPaxHeader",
      );
    }
    records.push([key, value]);
    at += length;
  }
  return records;
}

function hasValidChecksum(block: Uint8Array): boolean {
  const sum = block.reduce((total, byte, at) => total + (at >= 148 && at < 156 ? 0x20 : byte), 0);
  const stated = /^[ \0]*([0-7]{1,7})/.exec(readLatin(block, 148, 8))?.[1] ?? "";
  return stated !== "" && Number.parseInt(stated, 8) === sum;
}

function readName(block: Uint8Array): string {
  const isPosix = readLatin(block, 257, 6) === "ustar\0";
  const parts = [isPosix ? block.subarray(345, 500) : new Uint8Array(0), block.subarray(0, 100)].map(decodeName);
  return parts.filter((part) => part !== "").join("/");
}

function decodeName(field: Uint8Array): string {
  const end = field.indexOf(0);
  return new TextDecoder().decode(end < 0 ? field : field.subarray(0, end));
}

function readSize(block: Uint8Array): number {
  const field = block.subarray(124, 136);
  if (((field[0] ?? 0) & 0x80) !== 0) {
    const size = field.subarray(1).reduce((total, byte) => total * 256 + byte, (field[0] ?? 0) & 0x7f);
    return assertSize(size);
  }
  const digits = /^[ \0]*([0-7]{1,12})[ \0]*$/.exec(readLatin(block, 124, 12))?.[1];
  return assertSize(digits === undefined ? -1 : Number.parseInt(digits, 8));
}

function assertSize(bytes: number): number {
  if (!(bytes >= 0 && bytes <= SIZE_MAX)) {
    throw new ImageFailure("Damaged", "the archive gives a file an invalid size").withSubcode("BadSize");
  }
  return bytes;
}

const readLatin = (block: Uint8Array, at: number, length: number): string =>
  String.fromCharCode(...block.subarray(at, at + length));
