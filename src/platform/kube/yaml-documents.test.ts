/** The expected values are those that Helm 3.19 reads. */
import { expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { parseConfigYaml } from "./config-yaml.ts";
import { encodeOutput } from "./object-text.ts";
import { parseYamlDocuments } from "./yaml-documents.ts";

const SCALARS = [
  ...Object.entries({ "0440": 288, "-0440": -288, "+0440": 288, "0o440": 288, "0O440": 288, "0_7": 7, "00": 0 }),
  ...Object.entries({ "0X1f": 31, "-0x1F": -31, "0b101": 5, "1_000": 1_000, "089": 89, "010.5": 10.5, "1_0.5": 10.5 }),
  ...Object.entries({ "1e3": 1_000, "1.": 1, "-.5": -0.5, y: true, Off: false, "~": null }),
  ...["_1", "0x", "0o8", "1e999", "1.2.3", "1:30", "2020-01-01", "yEs", "0xFFFFFFFFFFFFFFFFF"].map((text) => [
    text,
    text,
  ]),
] as readonly (readonly [string, unknown])[];

test.each(SCALARS)("%s is read as %j, and stays a string in the output", async (text, value) => {
  expect(await parseYamlDocuments(`a: ${text}`)).toEqual([{ a: value }]);
  expect(await parseYamlDocuments(encodeOutput({ a: text }, "yaml"))).toEqual([{ a: text }]);
});

test.each([
  ["b: &b {x: 1}\na: {<<: *b, x: 2}", { x: 2 }],
  ["b: &b {x: 1}\na: {x: 2, <<: *b}", { x: 1 }],
  ["b: &b {x: 1}\nc: &c {x: 2, z: 2}\na: {<<: [*b, *c]}", { x: 1, z: 2 }],
  ["b: &b {x: 1}\nc: &c {x: 2}\na: {<<: *b, <<: *c}", { x: 2 }],
  ["a: [!!str 0440, !!int '0440', !!float 1, !!binary aGk=]", ["0440", 288, 1, "hi"]],
  ["a: !!timestamp 2020-01-01", "2020-01-01"],
  ["%YAML 1.1\n---\na: [1:30, 2020-01-01]", ["1:30", "2020-01-01"]],
  ["# saved on a mainframe\u0085a: 1\u0085", 1],
])("%j is read as Helm reads it", async (text, value) => {
  expect(await parseYamlDocuments(text)).toEqual([expect.objectContaining({ a: value })]);
});

const lines = ["# values", "a: 1", "b:", "  c: |", "    two", "    lines", ""];

test("lines may end as on Windows, also in a configuration file", async () => {
  const expected = { a: 1, b: { c: "two\nlines\n" } };
  expect(await parseYamlDocuments(lines.join("\r\n"))).toEqual([expected]);
  expect(parseConfigYaml(lines.join("\r\n"))).toEqual(expected);
});

test.each(["\r", "\r\r\n"])("lines that end with %j are refused, and not taken for one comment", async (end) => {
  await expect(parseYamlDocuments(lines.join(end))).rejects.toThrow(
    failureWith("BadText", "line 1", "carriage return"),
  );
  expect(() => parseConfigYaml(lines.join(end))).toThrow(failureWith("BadText", "line 1", "carriage return"));
});
