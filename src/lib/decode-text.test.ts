import { describe, expect, test } from "@jest/globals";
import { failureWith } from "../../test/fixtures/messages.ts";
import { decodePem, decodeText } from "./decode-text.ts";

const text = "# Test\r\nname: Prüfstand\r\n";
const swapped = (utf16: Buffer): Buffer => Buffer.from(utf16).swap16();

describe.each([
  ["text", decodeText],
  ["PEM", decodePem],
])("%s", (_, decode) => {
  test.each<{ what: string; bytes: Buffer }>([
    { what: "UTF-8", bytes: Buffer.from(text) },
    { what: "UTF-8 with a mark", bytes: Buffer.from(`\ufeff${text}`) },
    { what: "UTF-16 as Windows writes it", bytes: Buffer.from(`\ufeff${text}`, "utf16le") },
    { what: "UTF-16 in network order", bytes: swapped(Buffer.from(`\ufeff${text}`, "utf16le")) },
  ])("is read in $what", ({ bytes }) => {
    expect(decode(bytes)).toBe(text);
  });

  test("is refused in UTF-16 without a mark", () => {
    const bytes = Buffer.from(text, "utf16le");
    expect(() => decode(bytes)).toThrow(failureWith("BadText", "UTF-16"));
    expect(() => decode(swapped(bytes))).toThrow(failureWith("BadText", "UTF-16"));
  });

  test("may be empty, or have one byte", () => {
    expect([decode(Buffer.alloc(0)), decode(Buffer.from("a"))]).toEqual(["", "a"]);
  });
});

test("a letter in Windows-1252 is refused with its line, except between the blocks of PEM", () => {
  const bytes = Buffer.from(text, "latin1");
  expect(() => decodeText(bytes)).toThrow(failureWith("BadText", "line 2", "Windows-1252"));
  expect(decodePem(bytes)).toContain("fstand");
});

test("PEM may have a lone carriage return only at its end, where a shell's $(cat FILE) leaves one", () => {
  expect(decodePem(Buffer.from("a\r\nb\r"))).toBe("a\r\nb\r");
  expect(() => decodePem(Buffer.from("a\rb\r"))).toThrow(failureWith("BadText", "line 1", "carriage return"));
});
