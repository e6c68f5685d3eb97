import { describe, expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { failureWith } from "../../../test/fixtures/messages.ts";
import {
  decodeOnDefineDomainParams,
  encodeInfoResult,
  encodeDomainResponse,
  HookMessageFailure,
} from "./hook-messages.ts";

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(" ", ""), "hex");

describe("encoding", () => {
  test("Info is written as the format says, a negative priority as 64 bits", () => {
    const info = { name: "n", hookPoints: [{ name: "A", priority: -1 }], versions: ["v", "w"] };
    expect(encodeInfoResult(info)).toEqual(hex("0a01 6e  1a0e 0a0141 10ffffffffffffffffff01  220176 220177"));
    expect(encodeInfoResult({ name: "", hookPoints: [{ name: "B", priority: 0 }], versions: [] })).toEqual(
      hex("1a03 0a0142"),
    );
  });

  test("a long field has a length of several bytes", () => {
    expect(encodeDomainResponse("x".repeat(300)).subarray(0, 4)).toEqual(hex("0aac02 78"));
  });
});

describe("decoding", () => {
  const domain = hex("0a03 3c612f");
  const vmi = hex("1202 7b7d");

  test("fields come in any order, the last of two counts, unknown ones are skipped", () => {
    const unknown = hex("18ff01  21 0102030405060708  2d 01020304  3a00");
    expect(decodeOnDefineDomainParams(Buffer.concat([unknown, vmi, hex("0a01 3c"), domain]))).toEqual({
      domainXml: "<a/",
      vmi: "{}",
    });
  });

  test.each([
    ["a missing field", domain, ["MessageMalformed", "vmi"]],
    ["an empty message", Buffer.alloc(0), ["MessageMalformed", "domainXML"]],
    ["a field that goes beyond the end", hex("0a05 3c"), ["MessageMalformed", "4"]],
    ["a key that does not end", hex("ff"), "MessageMalformed/TruncatedVarint"],
    ["a number of eleven bytes", hex("18 ffffffffffffffffffffff01"), "MessageMalformed/TruncatedVarint"],
    ["a group", hex("0b"), ["MessageMalformed", "3"]],
    ["the field 0", hex("0200"), ["MessageMalformed", "field 0"]],
    ["what is not UTF-8", Buffer.concat([hex("0a01 ff"), vmi]), ["MessageMalformed", "domainXML", "UTF-8"]],
  ])("%s is refused", (_, bytes, message) => {
    expect(() => decodeOnDefineDomainParams(bytes)).toThrow(failureWith(message));
  });

  test("messages round-trip, and garbage causes only a MessageFailure", async () => {
    const filled = fc.string({ minLength: 1, unit: "grapheme" });
    await fc.assert(
      fc.property(filled, (text) => {
        const bytes = Buffer.concat([encodeDomainResponse(text), vmi]);
        expect(decodeOnDefineDomainParams(bytes).domainXml).toBe(text);
      }),
    );
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
        try {
          decodeOnDefineDomainParams(Buffer.from(bytes));
        } catch (error) {
          expect(error).toBeInstanceOf(HookMessageFailure);
        }
      }),
    );
  });
});
