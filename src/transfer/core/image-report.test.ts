import { expect, test } from "@jest/globals";
import { failureWith, type Names } from "../../../test/fixtures/messages.ts";
import { parseManifest } from "./ova-manifest.ts";
import type { ImageHeader } from "./image-header.ts";
import { formatImageBytes } from "./image-limits.ts";
import { assertReport, parseContentBytes } from "./image-report.ts";

const header: ImageHeader = { format: "qcow2", virtualBytes: 2 ** 30 };
const info = {
  format: "qcow2",
  "virtual-size": 2 ** 30,
  "format-specific": { type: "qcow2", data: { corrupt: false } },
};

test("a report that matches the header is accepted", () => {
  expect(() => {
    assertReport(info, header);
  }).not.toThrow();
});

test.each<{ what: string; change: object; message: Names }>([
  { what: "another format", change: { format: "raw" }, message: ["Damaged/FormatMismatch", "raw"] },
  { what: "another size", change: { "virtual-size": 2 ** 40 }, message: ["Damaged", "1 GiB", "qemu-img", "1 TiB"] },
  { what: "a backing file", change: { "backing-filename": "/etc/passwd" }, message: "RefersToFiles/HiddenFile" },
  {
    what: "a data file",
    change: { "format-specific": { data: { "data-file": "/etc/passwd" } } },
    message: "RefersToFiles/HiddenFile",
  },
  { what: "parts", change: { "format-specific": { data: { extents: [{}, {}] } } }, message: "RefersToFiles/Extents" },
  { what: "damage", change: { "format-specific": { data: { corrupt: true } } }, message: ["Damaged", /damaged/] },
  { what: "encryption", change: { encrypted: true }, message: ["FormatRefused/Encrypted", /encrypted/] },
])("refused: $what", ({ change, message }) => {
  expect(() => {
    assertReport({ ...info, ...change }, header);
  }).toThrow(failureWith(message));
});

test("a decompression bomb is refused", () => {
  expect(parseContentBytes({ required: 2 ** 30 }, 1000)).toBe(2 ** 30);
  expect(() => parseContentBytes({ required: 2 ** 40 }, 400_000)).toThrow(failureWith("TooLarge", "1 TiB", "391 KiB"));
  expect(() => parseContentBytes({}, 1)).toThrow(failureWith("Damaged/UnknownSize"));
});

test("a manifest", () => {
  const hex = "AB".repeat(32);
  const text = `SHA256(web.ovf)= ${hex}\r\nSHA1(web-disk1.vmdk)=${"0".repeat(40)}\n`;
  expect(parseManifest(text)).toEqual([
    { name: "web.ovf", digest: { algorithm: "sha256", hex: hex.toLowerCase() } },
    { name: "web-disk1.vmdk", digest: { algorithm: "sha1", hex: "0".repeat(40) } },
  ]);
  expect(() => parseManifest(`SHA256(web.ovf)= ${hex.slice(2)}`)).toThrow(failureWith("Damaged/BadManifest"));
  expect(() => parseManifest("MD5(web.ovf)= 00")).toThrow(failureWith("Damaged/BadManifest"));
  expect(() => parseManifest(`SHA512(web.ovf)= ${hex}`)).toThrow(failureWith("Damaged/BadManifest"));
});

test.each([
  { by: "OpenSSL 3", line: `SHA2-256(web (1).ovf)= ${"a".repeat(64)}`, algorithm: "sha256" },
  { by: "OpenSSL 3 with SHA-512", line: `SHA2-512(web (1).ovf)= ${"a".repeat(128)}`, algorithm: "sha512" },
  { by: "a BSD", line: `SHA256 (web (1).ovf) = ${"a".repeat(64)}`, algorithm: "sha256" },
  { by: "sha256sum", line: `${"a".repeat(64)}  web (1).ovf`, algorithm: "sha256" },
  { by: "sha1sum --binary", line: `${"a".repeat(40)} *web (1).ovf`, algorithm: "sha1" },
])("a line of a manifest as $by writes it", ({ line, algorithm }) => {
  expect(parseManifest(line)).toMatchObject([{ name: "web (1).ovf", digest: { algorithm } }]);
});

test("human-readable sizes", () => {
  expect([0, 1000, 1536, 2 ** 20, 1.5 * 2 ** 30, 2 ** 41, 2 ** 63].map(formatImageBytes)).toEqual([
    ...["0 B", "1000 B", "1.5 KiB", "1 MiB", "1.5 GiB", "2 TiB", "8 EiB"],
  ]);
});
