/** The files of this repository, for the tests that check the repository itself. */
import { expect } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

export type TextFile = { readonly path: string; readonly text: string };

export const root = join(import.meta.dirname, "..");

/** Tracked and untracked files, so that a new file is checked before it is committed. */
export const paths = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], {
  cwd: root,
})
  .toString()
  .split("\0")
  .filter((path) => path !== "" && existsSync(join(root, path)));

export const read = (path: string): TextFile => ({ path, text: readFileSync(join(root, path), "utf8") });
const isGenerated = (path: string): boolean => path.endsWith("package-lock.json") || path === "LICENSE";
const isBinary = ({ text }: TextFile): boolean => text.includes("\0");

export const texts = paths
  .filter((path) => !isGenerated(path))
  .map(read)
  .filter((file) => !isBinary(file));
export const sources = texts.filter(({ path }) => /[.]tsx?$/.test(path));
export const markdown = texts.filter(({ path }) => path.endsWith(".md"));

/** Fails with the whole list, one a line. */
export const expectNone = (found: readonly string[]): void => {
  expect(found.join("\n")).toBe("");
};
