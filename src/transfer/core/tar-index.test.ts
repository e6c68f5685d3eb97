import { describe, expect, test } from "@jest/globals";
import { failureWith, type Names } from "../../../test/fixtures/messages.ts";
import { isTar, parseTarExtension, parseTarHeader, tarStride } from "./tar-index.ts";
import { encodeTarHeader } from "./tar-writer.ts";

/** Patches a valid header and recomputes its checksum. */
function header(name: string, bytes: number, changes: readonly (readonly [number, string])[] = []): Buffer {
  const block = Buffer.from(encodeTarHeader(name, bytes, 0));
  for (const [at, text] of changes) {
    block.write(text, at, "latin1");
  }
  block.write("        ", 148);
  const sum = block.reduce((total, byte) => total + byte, 0);
  block.write(`${sum.toString(8).padStart(6, "0")}\0 `, 148);
  return block;
}

test.each([
  { bytes: 0, stride: 512 },
  { bytes: 1, stride: 1024 },
  { bytes: 512, stride: 1024 },
  { bytes: 8 ** 11 - 1, stride: 8 ** 11 + 512 },
  { bytes: 2 ** 40, stride: 2 ** 40 + 512 },
])("a file of $bytes bytes", ({ bytes, stride }) => {
  const block = encodeTarHeader("web-disk1.vmdk", bytes, 0);
  expect(parseTarHeader(block)).toEqual({ tag: "file", name: "web-disk1.vmdk", bytes });
  expect(tarStride(bytes)).toBe(stride);
});

test("a pax header gives the file after it its size", () => {
  expect(parseTarHeader(header("a", 30, [[156, "x"]]))).toEqual({ tag: "pax", bytes: 30 });
  const extension = parseTarExtension("pax", Buffer.from("19 size=9000000000\n14 mtime=1.25\n"));
  expect(parseTarHeader(header("big.vmdk", 0), extension)).toEqual({ tag: "file", name: "big.vmdk", bytes: 9e9 });
});

test.each<{ what: string; block: Uint8Array; name: string }>([
  { what: "in UTF-8", block: header("Prüfstand.ovf", 1), name: "Prüfstand.ovf" },
  { what: "in a directory", block: header("./exported/web.ovf", 1), name: "exported/web.ovf" },
  {
    what: "with its directory in the prefix",
    block: header("web.ovf", 1, [[345, "exported"]]),
    name: "exported/web.ovf",
  },
])("a name $what", ({ block, name }) => {
  expect(parseTarHeader(block)).toEqual({ tag: "file", name, bytes: 1 });
});

test("a name in a code page is refused with the cause", () => {
  expect(() => parseTarHeader(header("Prxfstand.ovf", 1, [[2, "ü"]]))).toThrow("not UTF-8");
});

test("names that do not fit into the header: of pax, as a Mac and Python write them, and of GNU", () => {
  const name = `${"Prüfstand ".repeat(12)}disk1.vmdk`;
  const record = ` path=${name}\n`;
  const bytes = Buffer.byteLength(record) + 3;
  expect(parseTarExtension("pax", Buffer.from(`${bytes}${record}`))).toEqual({ name });
  expect(parseTarExtension("longName", Buffer.from(`${name}\0`))).toEqual({ name });
  expect(parseTarHeader(header("cut", 1), { name })).toEqual({ tag: "file", name, bytes: 1 });
  expect(parseTarHeader(header("a", 9, [[156, "L"]]))).toEqual({ tag: "longName", bytes: 9 });
});

test.each([
  { what: "[tar-directory] the directory itself", block: header("./", 0, [[156, "5"]]) },
  { what: "a directory", block: header("exported/", 0, [[156, "5"]]) },
  { what: "a directory of the oldest form", block: header("exported/", 0, [[156, "\0"]]) },
  { what: "a Mac's attributes", block: header("./._web.ovf", 0) },
  { what: "a Mac's view of a directory", block: header("exported/.DS_Store", 0) },
  { what: "what pax says of all files", block: header("pax_global_header", 0, [[156, "g"]]) },
])("skipped: $what", ({ block }) => {
  expect(parseTarHeader(block)).toEqual({ tag: "skipped", bytes: 0 });
});

test("an archive is recognized by its magic, or else by its checksum", () => {
  const oldest = header("web.ovf", 1, [[257, "\0".repeat(8)]]);
  const disk = Buffer.alloc(512);
  disk.write("\x55\xaa", 510, "latin1");
  expect([header("web.ovf", 1), oldest, disk, Buffer.alloc(512), Buffer.alloc(3)].map(isTar)).toEqual([
    ...[true, true, false, false, false],
  ]);
});

test("a leading ./ is dropped, and an empty block is the end", () => {
  expect(parseTarHeader(header("./web.ovf", 1))).toEqual({ tag: "file", name: "web.ovf", bytes: 1 });
  expect(parseTarHeader(new Uint8Array(512))).toEqual({ tag: "end" });
});

describe("refused", () => {
  test.each<{ what: string; block: Uint8Array; message: Names }>([
    { what: "a path up", block: header("../web.ovf", 1), message: "FormatRefused/UnsafePath" },
    { what: "a path up behind ./", block: header("./../web.ovf", 1), message: "FormatRefused/UnsafePath" },
    { what: "an absolute path", block: header("/etc/passwd", 1), message: "FormatRefused/UnsafePath" },
    {
      what: "a path up in the prefix",
      block: header("passwd", 1, [[345, "../etc"]]),
      message: "FormatRefused/UnsafePath",
    },
    { what: "a backslash", block: header("..\\web.ovf", 1), message: "FormatRefused/UnsafePath" },
    { what: "a line break", block: header("web\n.ovf", 1), message: "FormatRefused/UnsafePath" },
    { what: "..", block: header("..", 1), message: "FormatRefused/UnsafePath" },
    { what: "a symbolic link", block: header("web.ovf", 0, [[156, "2"]]), message: "FormatRefused/EntryType" },
    { what: "a device", block: header("web.ovf", 0, [[156, "3"]]), message: "FormatRefused/EntryType" },
    { what: "a sparse file", block: header("web.ovf", 0, [[156, "S"]]), message: "FormatRefused/EntryType" },
    { what: "a size below zero", block: header("web.ovf", 0, [[124, "\xff".repeat(12)]]), message: "Damaged/BadSize" },
    {
      what: "a size that is no number",
      block: header("web.ovf", 0, [[124, "12345678901x"]]),
      message: "Damaged/BadSize",
    },
    { what: "half a block", block: header("web.ovf", 0).subarray(0, 300), message: "Damaged/Truncated" },
    {
      what: "a wrong sum",
      block: Buffer.from(encodeTarHeader("web.ovf", 1, 0).fill(1, 0, 1)),
      message: "FormatRefused/NotTar",
    },
  ])("$what", ({ block, message }) => {
    expect(() => parseTarHeader(block)).toThrow(failureWith(message));
  });

  test("path traversal in a pax header", () => {
    const extension = parseTarExtension("pax", Buffer.from("28 path=../../../etc/passwd\n"));
    expect(() => parseTarHeader(header("a", 1), extension)).toThrow(failureWith("FormatRefused/UnsafePath"));
  });

  test.each([
    ["a file with holes", "22 GNU.sparse.major=1\n", ["FormatRefused", "--sparse"]],
    ["a length that is none", "x path=a\n", "Damaged/BadPaxHeader"],
    ["a record without a value", "8 path\n", "Damaged/BadPaxHeader"],
    ["a size that is none", "11 size=-1\n", "Damaged/BadSize"],
  ])("a pax header with %s", (_what, content, message) => {
    expect(() => parseTarExtension("pax", Buffer.from(content))).toThrow(failureWith(message));
  });
});
