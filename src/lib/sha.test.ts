import { createHash } from "node:crypto";
import { expect, test } from "@jest/globals";
import { sha1, sha256, startHash } from "./sha.ts";

const expected = (name: string, data: string | Uint8Array): string => createHash(name).update(data).digest("hex");

test.each(["", "shop/web", "größe"])("the digests of %j match Node's", (text) => {
  expect(sha256(text)).toBe(expected("sha256", text));
  expect(sha1(new TextEncoder().encode(text))).toBe(expected("sha1", text));
});

test.each(["sha1", "sha256", "sha384", "sha512"] as const)("an incremental %s matches Node's", (name) => {
  const content = Uint8Array.from({ length: 1_000 }, (_, index) => index);
  const hash = startHash(name);
  hash.update(content.subarray(0, 333));
  hash.update(content.subarray(333));
  expect(hash.digest("hex")).toBe(expected(name, content));
});
