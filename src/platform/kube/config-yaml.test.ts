import { afterAll, expect, test } from "@jest/globals";
import { createPrivateKey, generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { readPemFile } from "../linux/config-text.ts";
import { parseConfigYaml, readConfigYaml } from "./config-yaml.ts";
import { parseYamlDocuments } from "./yaml-documents.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-config-"));

afterAll(() => {
  rmSync(directory, { recursive: true });
});

test("a thousand VMs share their settings through an alias and a merge key", () => {
  const others = Array.from({ length: 999 }, (_, index) => `- { <<: *vm, name: vm${index}, links: *links }`);
  const vms = parseConfigYaml(["- &vm { name: no, port: 1, links: &links [a, b] }", ...others, "---"].join("\n"));
  expect(vms).toHaveLength(1_000);
  expect(vms).toEqual(
    expect.arrayContaining([
      { name: "no", port: 1, links: ["a", "b"] },
      { name: "vm998", port: 1, links: ["a", "b"] },
    ]),
  );
});

const nest = (level: (previous: string) => string): string =>
  [
    "a0: &a0 { x: 1 }",
    ...Array.from({ length: 40 }, (_, index) => `a${index + 1}: &a${index + 1} ${level(`*a${index}`)}`),
  ].join("\n");

test.each([
  ["aliases that double forty times", nest((alias) => `[${alias}, ${alias}]`), "expands to"],
  ["merges that double forty times", nest((alias) => `{ <<: [${alias}, ${alias}] }`), "expands to"],
  ["an alias inside its anchor", "a: &a [*a]", "expands to"],
  ["an alias without an anchor", "a: *b", "Unresolved alias"],
  ["a merge of a text", "<<: text", "Merge sources"],
])("%s: refused, also in a template", async (_, text, message) => {
  expect(() => parseConfigYaml(text)).toThrow(message);
  await expect(parseYamlDocuments(text)).rejects.toThrow(message);
});

test.each([
  ["a: 1\na: 2", /unique at line 2, column 1$/],
  ["a: 1\n---\nb: 2", /2 documents/],
])("%j is refused", (text, message) => {
  expect(() => parseConfigYaml(text)).toThrow(message);
});

test("a key may have the line ends of Windows, but not lone carriage returns", () => {
  const { privateKey } = generateKeyPairSync("ed25519");
  const path = join(directory, "key.pem");
  const pem = privateKey.export({ type: "pkcs8", format: "pem" });
  writeFileSync(path, pem.replaceAll("\n", "\r\n"));
  expect(createPrivateKey(readPemFile(path)).equals(privateKey)).toBe(true);
  writeFileSync(path, pem.replaceAll("\n", "\r"));
  expect(() => readPemFile(path)).toThrow(failureWith("BadText", "carriage return"));
});

test("a disk image is refused", () => {
  const path = join(directory, "disk.qcow2");
  writeFileSync(path, "QFI\0\0\0");
  expect(() => readConfigYaml(path, "agent")).toThrow("binary");
});

test("a large file is refused without reading all of it", () => {
  const path = join(directory, "disk.img");
  writeFileSync(path, "");
  truncateSync(path, 3 * 2 ** 30);
  expect(() => readConfigYaml(path, "agent")).toThrow("8 MiB");
});
