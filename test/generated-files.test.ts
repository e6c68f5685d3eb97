import { expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { root, texts } from "./repository.ts";

test(".gitattributes marks exactly the files whose head names make generate", () => {
  const marked = execFileSync("git", ["ls-files", ":(attr:linguist-generated)"], { cwd: root, encoding: "utf8" });
  const generated = texts.filter(({ text }) => /^(# .*\n\n<!-- |# ).* by make generate\b/.test(text));
  expect(generated.length).toBeGreaterThan(0);
  expect(marked.trimEnd().split("\n").sort()).toEqual(generated.map(({ path }) => path).sort());
});
