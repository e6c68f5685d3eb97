import { expect, test } from "@jest/globals";
import { encodeRequestBody } from "./request-body.ts";

test("characters that YAML refuses are escaped, and keep their meaning", () => {
  const body = { error: "a\u007f\u009b\u2028\uffff\u0000 ü😀 \\ud83d" };
  expect(encodeRequestBody(body)).toBe(String.raw`{"error":"a\u007f\u009b\u2028\uffff\u0000 ü😀 \\ud83d"}`);
  expect(JSON.parse(encodeRequestBody(body))).toEqual(body);
});

test("a text that was cut in the middle of a character stays readable", () => {
  expect(encodeRequestBody({ message: ["a😀".slice(0, 2)] })).toBe('{"message":["a\ufffd"]}');
});
